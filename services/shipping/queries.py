"""The reads of the shipping service, which its REST and gRPC APIs share."""

from collections.abc import Sequence
from datetime import date

from sqlalchemy import literal, select, tuple_

from dockyard import NotFoundError
from dockyard.http import decode_page_token, encode_page_token
from shipping.domain import ShipmentStatus
from shipping.models import Carrier, Shipment
from shipping.service import service
from shop.fields import ID

# The status is part of the SQL. If it were a parameter, a cached plan could not use the index `shipments_waiting`.
IS_WAITING = Shipment.status == literal(ShipmentStatus.RELEASED.value, literal_execute=True)


async def get_shipment(shipment_id: str) -> Shipment:
    async with service.session() as session:
        shipment = await session.get(Shipment, shipment_id)

    if shipment is None:
        raise NotFoundError(f"there is no shipment {shipment_id}")
    return shipment


async def get_transaction_shipment(transaction_id: str) -> Shipment:
    query = select(Shipment).where(Shipment.transaction_id == transaction_id)
    async with service.session() as session:
        shipment = await session.scalar(query)

    if shipment is None:
        raise NotFoundError(f"there is no shipment for the transaction {transaction_id}")
    return shipment


async def list_waiting_shipments(page_token: str, limit: int) -> tuple[Sequence[Shipment], str]:
    """Return one page of the shipments that wait for dispatch, earliest ship date first, and the next page's token."""
    sort_key = (Shipment.ship_date, Shipment.shipment_id)
    query = select(Shipment).where(IS_WAITING).order_by(*sort_key).limit(limit + 1)
    if after := decode_page_token(page_token, "waiting-shipments", is_key=_is_shipment_key):
        query = query.where(tuple_(*sort_key) > _parse_shipment_key(after))

    async with service.session() as session:
        shipments = list(await session.scalars(query))

    last_key = _format_shipment_key(shipments[limit - 1]) if len(shipments) > limit else ""
    return shipments[:limit], encode_page_token(last_key, "waiting-shipments")


async def list_carriers(page_token: str, limit: int) -> tuple[Sequence[Carrier], str]:
    """Return one page of carriers, ordered by id, and the token of the next page."""
    after = decode_page_token(page_token, "carriers")
    query = (
        select(Carrier)
        .where(Carrier.carrier_id > after)
        .order_by(Carrier.carrier_id)
        .limit(limit + 1)
    )
    async with service.session() as session:
        carriers = list(await session.scalars(query))

    last_id = carriers[limit - 1].carrier_id if len(carriers) > limit else ""
    return carriers[:limit], encode_page_token(last_id, "carriers")


def _format_shipment_key(shipment: Shipment) -> str:
    return f"{shipment.ship_date}/{shipment.shipment_id}"


def _parse_shipment_key(key: str) -> tuple[date, str]:
    ship_date, _, shipment_id = key.partition("/")
    return date.fromisoformat(ship_date), shipment_id


def _is_shipment_key(key: str) -> bool:
    try:
        _, shipment_id = _parse_shipment_key(key)
    except ValueError:
        return False
    return ID.is_valid(shipment_id)
