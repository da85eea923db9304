"""The contracts of the sales and wallets services. A test derives the next release from these files."""

from pydantic import BaseModel, ConfigDict

from dockyard import Action, Topic


class Contract(BaseModel):
    model_config = ConfigDict(extra="forbid")


class Debit(Contract):
    cents: int


class Sold(Contract):
    cents: int


DEBIT = Action("wallets", "debit", request=Debit, result=Debit)
SALES = Topic("sales", events=[Sold], publishers=["sales"], subscribers=["wallets"])
