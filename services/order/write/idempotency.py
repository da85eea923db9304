"""Idempotency: a client that repeats its request, as after a timeout, gets its first order and not a second one.

The client creates one key for each purchase, and sends it with every attempt, in the header `Idempotency-Key` or in the
gRPC request. The key and the command's result become a row of the table `dockyard.barrier`, in the same transaction
as the order. So after a crash, either both exist or neither does. Each caller has its own keys.

    The key                           `place_order`    The client gets
    is new                            runs             The new order
    is stored, for the same request   does not run     That order as it is now, with `Idempotent-Replayed: true`
    is stored, for another request    does not run     422 `idempotency-key-reused`, with the first order's id
    is in a request that still runs   runs only once   409 `request-in-progress`. Another replica returns the order

The same table protects the steps of a checkout in each participant. Their key is the order's id and the step's name.
"""

from collections.abc import Sequence

from sqlalchemy import select

from dockyard import IdempotencyKeyReusedError, Transaction
from dockyard.commands import CommandResult
from order.domain import OrderStatus
from order.models import OrderRow
from order.write.commands import NewOrder, OrderVersion, place_order


async def place_order_once(new: NewOrder, card_token: str, key: str) -> CommandResult[OrderVersion]:
    """Run the command `place_order`, or return the key's stored result, with `replayed` set.

    Raises:
        IdempotencyKeyReusedError: If the key was used for another order. `details` has its id once it is stored.
    """
    # A retry is recognised by what the client has sent. `new` differs in each attempt, because it has a generated
    # order id and a newly encrypted card token.
    fingerprint = (new.request, card_token)

    try:
        return await place_order.execute(new, key=key, fingerprint=fingerprint)
    except IdempotencyKeyReusedError as error:
        original = await find_placed_order(key)
        if original is None:
            raise

        details = {"order_id": original.value.order_id}
        raise IdempotencyKeyReusedError(error.message, details=details) from error


async def find_placed_order(key: str) -> CommandResult[OrderVersion] | None:
    """Return the key's stored result, if any. The limits on new orders use this to let a retry pass."""
    return await place_order.find_result(key)


@place_order.keep_keys
async def are_pending(tx: Transaction, placed: Sequence[OrderVersion]) -> list[bool]:
    """Keep a key beyond the usual seven days while its order is pending, so a late retry places no second order."""
    order_ids = [order.order_id for order in placed]
    query = select(OrderRow.order_id).where(
        OrderRow.order_id.in_(order_ids), OrderRow.status != OrderStatus.PENDING.value
    )

    decided = set(await tx.session.scalars(query))
    return [order_id not in decided for order_id in order_ids]
