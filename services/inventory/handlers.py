"""Inventory commands and their batch handler, which locks rows, decides each command and writes in bulk."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import msgspec
from msgspec.structs import replace

from dockyard.errors import DockyardError, LockTimeoutError, NotFoundError, RejectedError
from dockyard.participant.barrier import BarrierClaimRequest, BarrierKey, ExecutionMode, Operation
from dockyard.participant.commands import ParticipantCommand, build_claim_request, get_transaction_id
from dockyard.participant.stored_results import StoredResult, rejection_result
from inventory.domain import (
    INITIAL_MOVEMENTS,
    INITIAL_STATUS,
    TRANSITION_MOVEMENTS,
    DeductionLine,
    DeductionStatus,
    Product,
    receive,
    status_after,
    update_listing,
    validate_lines,
)
from inventory.ports import Deduction, NewDeduction, ProductListing, UnitOfWork

DEDUCT_STOCK = "deduct-stock"


class DeductStock(msgspec.Struct, frozen=True):
    """Command payload that deducts or holds stock for a transaction.

    `lease_ms` is how long stock is held before the service queries the transaction's outcome.
    """

    lines: tuple[DeductionLine, ...]
    lease_ms: int = 0


class ConfirmOrUndoDeduction(msgspec.Struct, frozen=True):
    """Command payload that confirms or undoes a stock deduction. The command's key says which of the two."""


class CreateProducts(msgspec.Struct, frozen=True):
    products: tuple[Product, ...]
    traceparent: str = ""


class ReceiveStock(msgspec.Struct, frozen=True):
    sku: str
    quantity: int


InventoryAction = DeductStock | ConfirmOrUndoDeduction | CreateProducts | ReceiveStock


class InventoryCommandResult(msgspec.Struct, frozen=True):
    """Result of an inventory command: the quantities deducted, confirmed or restocked, or the SKUs it wrote."""

    lines: tuple[DeductionLine, ...] = ()
    skus: tuple[str, ...] = ()


CommandOutcome = StoredResult[InventoryCommandResult] | DockyardError


def build_deduct_command(
    transaction_id: str,
    lines: Sequence[DeductionLine],
    mode: ExecutionMode = ExecutionMode.IMMEDIATE,
    lease_ms: int = 0,
) -> ParticipantCommand[InventoryAction]:
    """Build the command to deduct stock. Raise `InvalidRequestError` if the lines are invalid."""
    validated = validate_lines(lines)
    return build_command(
        BarrierKey(transaction_id, DEDUCT_STOCK, Operation.DO), validated, DeductStock(validated, lease_ms), mode
    )


def build_completion_command(
    transaction_id: str, operation: Operation, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> ParticipantCommand[InventoryAction]:
    """Build the command that confirms or compensates a transaction's stock deduction."""
    return build_command(BarrierKey(transaction_id, DEDUCT_STOCK, operation), None, ConfirmOrUndoDeduction(), mode)


def build_command(
    key: BarrierKey, payload: Any, effect: InventoryAction, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> ParticipantCommand[InventoryAction]:
    """Wrap an inventory change, such as a stock deduction, in a command that runs at most once per key.

    The fingerprint of `payload` distinguishes a retry from a different request with the same key.
    """
    return ParticipantCommand(build_claim_request(key, msgspec.json.encode(payload), mode), effect)


def build_prepared_result(command: ParticipantCommand[InventoryAction]) -> InventoryCommandResult:
    """Build the result for a retried stock deduction that is already prepared for two-phase commit."""
    assert isinstance(command.effect, DeductStock), "only deductions are prepared"
    return InventoryCommandResult(lines=command.effect.lines)


@dataclass(slots=True)
class _BatchState:
    """In-memory state of a batch of inventory commands: the stock after those so far, and the changes to write.

    `contended` holds the SKUs and transaction ids whose rows another transaction has locked.
    """

    stock: dict[str, Product]
    deductions: Mapping[str, Deduction]
    contended: Collection[str]
    listings: dict[str, ProductListing] = field(default_factory=dict)
    new_deductions: list[NewDeduction] = field(default_factory=list)
    changed_deductions: list[Deduction] = field(default_factory=list)

    def update_stock(self, products: Sequence[Product]) -> None:
        self.stock.update((product.sku, product) for product in products)


async def handle_batch(
    unit: UnitOfWork, commands: Sequence[ParticipantCommand[InventoryAction]]
) -> list[CommandOutcome]:
    """Apply a batch of inventory commands to the stock in order, then write all changes in bulk.

    To prevent deadlocks, every transaction locks deductions first and products second.
    """
    deductions, contended = await unit.deductions.lock(
        [get_transaction_id(command) for command in commands if isinstance(command.effect, ConfirmOrUndoDeduction)]
    )
    original_stock, contended_skus = await unit.products.lock(
        {sku for command in commands for sku in _affected_skus(command, deductions)}
    )
    batch = _BatchState(dict(original_stock), deductions, {*contended, *contended_skus})
    outcomes = [_handle_command(batch, command) for command in commands]
    changed = [
        product for sku, product in batch.stock.items() if sku in original_stock and product is not original_stock[sku]
    ]
    await unit.products.save_stock(changed)
    await unit.products.save_listings([product for product in changed if product.sku in batch.listings])
    await unit.products.add([product for sku, product in batch.stock.items() if sku not in original_stock])
    await unit.deductions.add(batch.new_deductions)
    await unit.deductions.save_statuses(batch.changed_deductions)
    await unit.catalogue.publish(list(batch.listings.values()))
    return outcomes


def _handle_command(batch: _BatchState, command: ParticipantCommand[InventoryAction]) -> CommandOutcome:
    for row in (get_transaction_id(command), *_affected_skus(command, batch.deductions)):
        if row in batch.contended:
            return LockTimeoutError.for_row(row)
    try:
        return StoredResult(_apply_action(batch, command.claim_request, command.effect))
    except RejectedError as error:
        return rejection_result(error)
    except DockyardError as error:
        return error


def _apply_action(
    batch: _BatchState, claim_request: BarrierClaimRequest, effect: InventoryAction
) -> InventoryCommandResult:
    """Apply one inventory command to the batch's in-memory state, or raise and leave the state unchanged."""
    match effect:
        case DeductStock():
            return _deduct(batch, claim_request, effect)
        case ConfirmOrUndoDeduction():
            return _confirm_or_undo(
                batch, batch.deductions.get(claim_request.key.transaction_id), claim_request.key.operation
            )
        case CreateProducts(products=products, traceparent=traceparent):
            for requested in products:
                _upsert_product(batch, requested, traceparent)
            return InventoryCommandResult(skus=tuple(product.sku for product in products))
        case ReceiveStock(sku=sku, quantity=quantity):
            batch.update_stock([receive(_get_product(batch.stock, sku), quantity)])
            return InventoryCommandResult(skus=(sku,))


def _deduct(batch: _BatchState, claim_request: BarrierClaimRequest, effect: DeductStock) -> InventoryCommandResult:
    status = INITIAL_STATUS[claim_request.mode]
    batch.update_stock(INITIAL_MOVEMENTS[status](batch.stock, effect.lines))
    deduction = Deduction(claim_request.key.transaction_id, effect.lines, status)
    batch.new_deductions.append(NewDeduction(deduction, effect.lease_ms if status is DeductionStatus.HELD else None))
    return InventoryCommandResult(lines=effect.lines)


def _confirm_or_undo(batch: _BatchState, deduction: Deduction | None, operation: Operation) -> InventoryCommandResult:
    """Confirm or undo a stock deduction in memory. The result is empty if it is missing or already restocked."""
    status = status_after(deduction.status if deduction else None, operation)
    if deduction is None or deduction.status is DeductionStatus.RESTOCKED:
        return InventoryCommandResult()
    if status is not deduction.status:
        batch.update_stock(TRANSITION_MOVEMENTS[deduction.status, status](batch.stock, deduction.lines))
        batch.changed_deductions.append(replace(deduction, status=status))
    return InventoryCommandResult(lines=deduction.lines)


def _upsert_product(batch: _BatchState, requested: Product, traceparent: str) -> None:
    """Add a product to the batch or update its name and price, and queue a catalogue event if it changed."""
    existing = batch.stock.get(requested.sku)
    product = requested if existing is None else update_listing(existing, requested)
    if product is not existing:
        batch.stock[product.sku] = product
        batch.listings[product.sku] = ProductListing(product, traceparent)


def _affected_skus(command: ParticipantCommand[InventoryAction], deductions: Mapping[str, Deduction]) -> Sequence[str]:
    """Return the SKUs of the products that an inventory command must lock, which may be none."""
    match command.effect:
        case DeductStock(lines=lines):
            return [line.sku for line in lines]
        case ConfirmOrUndoDeduction():
            deduction = deductions.get(get_transaction_id(command))
            moves_stock = (
                deduction is not None
                and status_after(deduction.status, command.claim_request.key.operation) is not deduction.status
            )
            return [line.sku for line in deduction.lines] if deduction is not None and moves_stock else []
        case CreateProducts(products=products):
            return [product.sku for product in products]
        case ReceiveStock(sku=sku):
            return [sku]


def _get_product(stock: Mapping[str, Product], sku: str) -> Product:
    if sku not in stock:
        raise NotFoundError(f"there is no product {sku}")
    return stock[sku]
