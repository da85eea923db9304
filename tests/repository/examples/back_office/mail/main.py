"""A subscriber that stores the events of the guides' services in the table `mails`."""

from typing import Any

from pydantic import BaseModel
from sqlalchemy import text

from dockyard import Service, Transaction
from examples.how_to.payouts import BATCHES, BatchFinished
from examples.how_to.timers import LOANS, MEMBERS, FeeDue, LoanOverdue, NewsletterDue

INSERT_MAIL = text("INSERT INTO mails VALUES (:kind, :body)")

service: Service[Any] = Service("mail")


async def store(tx: Transaction, event: BaseModel) -> None:
    await tx.session.execute(
        INSERT_MAIL, {"kind": type(event).__name__, "body": event.model_dump_json()}
    )


service.subscribe(BATCHES, BatchFinished)(store)
service.subscribe(LOANS, LoanOverdue)(store)
service.subscribe(MEMBERS, FeeDue)(store)
service.subscribe(MEMBERS, NewsletterDue)(store)
