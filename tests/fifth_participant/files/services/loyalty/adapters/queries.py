"""What is read from loyalty's database outside of its transactions."""

from collections.abc import Mapping

from sqlalchemy import text

from libs.participant.barrier import ExecutionMode, Operation
from libs.participant.prepared import Prepared
from libs.participant.queries import Holds, ParticipantQueries
from libs.participant.trail import Words
from libs.runtime.database import Database
from services.loyalty.handlers import AWARD_POINTS

WORDS: Mapping[str, Words] = {
    AWARD_POINTS: Words(
        effects={
            (Operation.DO, ExecutionMode.IMMEDIATE): "points awarded",
            (Operation.DO, ExecutionMode.RESERVE): "points held",
            (Operation.DO, ExecutionMode.PREPARE): "points prepared",
            (Operation.CONFIRM, ExecutionMode.IMMEDIATE): "award confirmed",
            (Operation.UNDO, ExecutionMode.IMMEDIATE): "points taken back",
        },
        kept={ExecutionMode.RESERVE: "points held", ExecutionMode.PREPARE: "rows locked by a prepared transaction"},
    )
}
BALANCE = text(
    "SELECT coalesce(sum(points), 0)::bigint FROM awards WHERE customer_id = :customer_id AND status = 'awarded'"
)
HOLDS = Holds("awards")


class LoyaltyQueries(ParticipantQueries):
    def __init__(self, database: Database, prepared: Prepared) -> None:
        super().__init__(database, WORDS, HOLDS, prepared)

    async def balance(self, customer_id: str) -> int:
        async with self._database.read() as connection:
            return int(await connection.scalar(BALANCE, {"customer_id": customer_id}) or 0)
