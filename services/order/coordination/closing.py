"""The last step of a checkout: confirms or rejects the order in the transaction that ends its saga's log."""

from collections.abc import Collection, Sequence

from libs.saga.closing import Closing
from libs.saga.log import LogConflictError, Tail
from services.order.coordination.own_steps import OrderParticipant
from services.order.handlers import Written, change_orders
from services.order.ports import UnitsOfWork


class OrderCloser:
    """Ends many checkouts in one transaction. The executor ends those that are left out step by step."""

    participant = "order"

    def __init__(self, units: UnitsOfWork, steps: OrderParticipant) -> None:
        self._units = units
        self._steps = steps

    async def close(self, closings: Sequence[Closing], tails: Sequence[Tail]) -> Collection[str] | None:
        wanted = [
            (one.tail, change)
            for one in closings
            if (change := self._steps.change(one.command, one.context, one.traceparent)) is not None
        ]
        try:
            async with self._units.open() as unit:
                outcomes = await change_orders(unit, [change for _, change in wanted])
                closed = [
                    tail
                    for (tail, _), outcome in zip(wanted, outcomes, strict=True)
                    if isinstance(outcome, Written) and outcome.changed
                ]
                await unit.sagas.write([*closed, *tails])
        except LogConflictError:
            return None
        return [tail.saga_id for tail in closed]
