"""What inventory's commands do to its stock: load many, decide each, record many."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import DockyardError, Locked, NotFound, Refused
from libs.participant.answers import Answer, refusal
from libs.participant.barrier import Entry, ExecutionMode, Key, Operation
from libs.participant.commands import Command, entry_of, transaction_of
from services.inventory.domain import (
    BEGINNING,
    BEGINNINGS,
    ENDING,
    Line,
    Product,
    Status,
    checked,
    ended,
    receive,
    relist,
)
from services.inventory.ports import Deduction, Listing, NewDeduction, UnitOfWork

DEDUCT_STOCK = "deduct-stock"


class Deduct(msgspec.Struct, frozen=True):
    """Stock that is only held asks after `lease_ms` what became of its transaction."""

    lines: tuple[Line, ...]
    lease_ms: int = 0


class End(msgspec.Struct, frozen=True):
    """Makes a deduction final, or puts it back: its key's operation says which."""


class CreateProducts(msgspec.Struct, frozen=True):
    products: tuple[Product, ...]
    traceparent: str = ""


class ReceiveStock(msgspec.Struct, frozen=True):
    sku: str
    quantity: int


Effect = Deduct | End | CreateProducts | ReceiveStock


class Done(msgspec.Struct, frozen=True):
    """The answer: the lines taken, confirmed or put back, or the skus created or stocked."""

    lines: tuple[Line, ...] = ()
    skus: tuple[str, ...] = ()


Answered = Answer[Done] | DockyardError


def deduction(
    transaction_id: str, lines: Sequence[Line], mode: ExecutionMode = ExecutionMode.IMMEDIATE, lease_ms: int = 0
) -> Command[Effect]:
    """The command to take stock: all lines or none. Raises Invalid."""
    wanted = checked(lines)
    return command(Key(transaction_id, DEDUCT_STOCK, Operation.DO), wanted, Deduct(wanted, lease_ms), mode)


def ending(transaction_id: str, operation: Operation, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Command[Effect]:
    """The command to make final what is held or prepared, or to put stock back, however it was taken."""
    return command(Key(transaction_id, DEDUCT_STOCK, operation), None, End(), mode)


def command(key: Key, asked: Any, effect: Effect, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Command[Effect]:
    """The effect under its key; `asked` is what tells a repeat from another request."""
    return Command(entry_of(key, msgspec.json.encode(asked), mode), effect)


def prepared_before(command: Command[Effect]) -> Done:
    """The answer to a deduction that an earlier try has prepared."""
    assert isinstance(command.effect, Deduct), "only deductions are prepared"
    return Done(lines=command.effect.lines)


@dataclass(slots=True)
class _Batch:
    """The stock as the commands so far left it, what was taken before, and what is to be recorded of them.

    `kept`: skus, and transactions, whose rows somebody else keeps.
    """

    stock: dict[str, Product]
    taken: Mapping[str, Deduction]
    kept: Collection[str]
    listings: dict[str, Listing] = field(default_factory=dict)
    new: list[NewDeduction] = field(default_factory=list)
    ended: list[Deduction] = field(default_factory=list)

    def keep(self, products: Sequence[Product]) -> None:
        self.stock.update((product.sku, product) for product in products)


async def work(unit: UnitOfWork, commands: Sequence[Command[Effect]]) -> list[Answered]:
    """Decides each command on the stock that the ones before it left, then records all of it.

    In this order everybody locks: deductions, then products.
    """
    taken, kept = await unit.deductions.lock([transaction_of(one) for one in commands if isinstance(one.effect, End)])
    before, kept_products = await unit.products.lock({sku for command in commands for sku in _skus(command, taken)})
    batch = _Batch(dict(before), taken, {*kept, *kept_products})
    answers = [_answer(batch, command) for command in commands]
    known = [product for sku, product in batch.stock.items() if sku in before and product is not before[sku]]
    await unit.products.save_stock(known)
    await unit.products.relist([product for product in known if product.sku in batch.listings])
    await unit.products.add([product for sku, product in batch.stock.items() if sku not in before])
    await unit.deductions.add(batch.new)
    await unit.deductions.save_statuses(batch.ended)
    await unit.catalogue.announce(list(batch.listings.values()))
    return answers


def _answer(batch: _Batch, command: Command[Effect]) -> Answered:
    for row in (transaction_of(command), *_skus(command, batch.taken)):
        if row in batch.kept:
            return Locked.by(row)
    try:
        return Answer(_decide(batch, command.entry, command.effect))
    except Refused as error:
        return refusal(error)
    except DockyardError as error:
        return error


def _decide(batch: _Batch, entry: Entry, effect: Effect) -> Done:
    """Has the effect; one that raises has changed nothing."""
    match effect:
        case Deduct():
            return _begin(batch, entry, effect)
        case End():
            return _end(batch, batch.taken.get(entry.key.transaction_id), entry.key.operation)
        case CreateProducts(products=products, traceparent=traceparent):
            for wanted in products:
                _list(batch, wanted, traceparent)
            return Done(skus=tuple(product.sku for product in products))
        case ReceiveStock(sku=sku, quantity=quantity):
            batch.keep([receive(_existing(batch.stock, sku), quantity)])
            return Done(skus=(sku,))


def _begin(batch: _Batch, entry: Entry, effect: Deduct) -> Done:
    status = BEGINNINGS[entry.mode]
    batch.keep(BEGINNING[status](batch.stock, effect.lines))
    begun = Deduction(entry.key.transaction_id, effect.lines, status)
    batch.new.append(NewDeduction(begun, effect.lease_ms if status is Status.HELD else None))
    return Done(lines=effect.lines)


def _end(batch: _Batch, before: Deduction | None, operation: Operation) -> Done:
    """Makes final, or puts back, what was taken; the lines are empty where nothing is left to do that with."""
    status = ended(before.status if before else None, operation)
    if before is None or before.status is Status.RESTOCKED:
        return Done()
    if status is not before.status:
        batch.keep(ENDING[before.status, status](batch.stock, before.lines))
        batch.ended.append(replace(before, status=status))
    return Done(lines=before.lines)


def _list(batch: _Batch, wanted: Product, traceparent: str) -> None:
    """Adds the product, or gives the one that exists its new name and price."""
    known = batch.stock.get(wanted.sku)
    product = wanted if known is None else relist(known, wanted)
    if product is not known:
        batch.stock[product.sku] = product
        batch.listings[product.sku] = Listing(product, traceparent)


def _skus(command: Command[Effect], taken: Mapping[str, Deduction]) -> Sequence[str]:
    """The products a command may change; an end that changes nothing waits for no product."""
    match command.effect:
        case Deduct(lines=lines):
            return [line.sku for line in lines]
        case End():
            before = taken.get(transaction_of(command))
            moves = before is not None and ended(before.status, command.entry.key.operation) is not before.status
            return [line.sku for line in before.lines] if before is not None and moves else []
        case CreateProducts(products=products):
            return [product.sku for product in products]
        case ReceiveStock(sku=sku):
            return [sku]


def _existing(stock: Mapping[str, Product], sku: str) -> Product:
    if sku not in stock:
        raise NotFound(f"there is no product {sku}")
    return stock[sku]
