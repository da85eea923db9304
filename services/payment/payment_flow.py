"""The end-to-end payment flow: record a command, call the payment provider, then record the provider's result.

The first and last step, called begin and settle, are separate database transactions.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from datetime import timedelta
from typing import TypeVar

from msgspec.structs import replace
from opentelemetry.trace import Span, SpanKind

from dockyard.errors import DockyardError, InDoubtError, RejectedError, UnavailableError
from dockyard.participant.barrier import Operation
from dockyard.participant.command_options import DEFAULT_OPTIONS, CommandOptions
from dockyard.participant.commands import batch_key
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import Clock
from dockyard.runtime.failpoints import declare, failpoint
from dockyard.runtime.request_context import current_request, use_request_context
from dockyard.runtime.single_flight import SingleFlight
from dockyard.telemetry import names
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import child_span
from payment.commands import (
    BeginCapture,
    BeginCharge,
    BeginCommand,
    BeginRefundOrVoid,
    OpenAccount,
    SettleCapture,
    SettleCharge,
    SettleCommand,
    SettleRefund,
    SettleVoid,
    build_capture_command,
    build_charge_command,
    build_refund_command,
    settle_key,
)
from payment.domain import ChargeDecline, Payment, PaymentStatus, ProviderVerdict, pending_operation
from payment.handlers import NeedsProviderCallOutcome, PaymentCommandHandlers, PaymentCommandResult
from payment.ports import ManualActionRequiredError, PaymentProvider, UnfinishedPaymentQueries

# The deadline for one call to the provider, with its retries. A repeated command joins the call in flight.
PROVIDER_CALL_TIMEOUT_SECONDS = 8.0
# The number of unfinished payments that recovery resumes concurrently.
RECOVERY_PAGE_SIZE = 32

BEFORE_PROVIDER_CALL, AFTER_PROVIDER_CALL = "payment.call.before", "payment.call.after"
declare(BEFORE_PROVIDER_CALL, AFTER_PROVIDER_CALL)

# The retry delay for a payment when the provider or the database is unavailable and gives no delay itself.
DEFAULT_RETRY_AFTER_SECONDS = 1.0
# Exponential backoff for recovery after the provider rejects a request that must succeed: first and longest delay.
REJECTION_BACKOFF_SECONDS, REJECTION_BACKOFF_SECONDS_MAX = 30.0, 3600.0

# Provider responses arrive one by one. While other calls are in flight, a settle batch waits up to this long for more
# results, so that they share one commit.
SETTLE_LINGER_SECONDS = 0.008

log = get_logger(__name__)

R = TypeVar("R")


class PaymentCommandExecutor:
    """Executor of charges, captures and refunds that applies each at most once, despite retries and crashes."""

    def __init__(self, handlers: PaymentCommandHandlers, provider: PaymentProvider, clock: Clock) -> None:
        self._begin_batcher: Batcher[BeginCommand, PaymentCommandResult | NeedsProviderCallOutcome] = Batcher(
            "begin payments",
            handlers.begin_no_wait,
            key=batch_key,
            blocked_handler=handlers.begin,
            monotonic=clock.monotonic,
        )
        self._settle_batcher: Batcher[SettleCommand, PaymentCommandResult] = Batcher(
            "settle payments",
            handlers.settle_no_wait,
            key=settle_key,
            blocked_handler=handlers.settle,
            linger=lambda _, waited_seconds: SETTLE_LINGER_SECONDS - waited_seconds if self._calls_in_flight else 0.0,
        )
        # Calls to the provider that have not returned yet.
        self._calls_in_flight = 0
        self._provider = provider
        self._clock = clock
        self._single_flight: SingleFlight[PaymentCommandResult] = SingleFlight("payment provider")
        # Backoff of rejected payments, by payment id: (delay in seconds, monotonic time of the next attempt).
        self._backoffs: dict[str, tuple[float, float]] = {}

    async def execute(self, command: BeginCommand, options: CommandOptions = DEFAULT_OPTIONS) -> PaymentCommandResult:
        """Execute a payment command, calling the payment provider if necessary, and return its result.

        The deadline in `options` applies only to charges. Captures and refunds run however late they are.

        Raises:
            RejectedError: If the provider declines the card (with the provider's code), or there is nothing to capture.
            InDoubtError: If the command has begun and its result is not known yet.
            UnavailableError: If the command has not begun. The card is not charged unless the caller retries.
        """
        match command:
            case BeginCharge():
                timeout_seconds = self._remaining_seconds(options.deadline_at)
                return await self._run_single_flight(
                    command, lambda: self._charge(command, timeout_seconds, deadline_at=options.deadline_at)
                )
            case BeginCapture():
                return await self._run_single_flight(command, lambda: self._capture(command))
            case BeginRefundOrVoid():
                return await self._run_single_flight(command, lambda: self._refund_or_void(command))
            case OpenAccount():
                result = await self._begin_batcher.submit(command)
                assert isinstance(result, PaymentCommandResult), "opening an account needs no provider call"
                return result

    async def drain(self) -> None:
        """Wait for the provider calls and database batches in flight to finish."""
        for component in (self._single_flight, self._begin_batcher, self._settle_batcher):
            await component.drain()

    async def run_recovery(
        self, queries: UnfinishedPaymentQueries, min_age_seconds: float, interval_seconds: float
    ) -> None:
        """Periodically resume unfinished payments, such as those of a crashed process, until cancelled."""
        while True:
            try:
                await self.recover_once(queries, min_age_seconds)
            except (UnavailableError, InDoubtError) as error:
                log.warning("payment recovery failed; will retry", extra={"error": error.message})
            await self._clock.sleep(interval_seconds)

    async def recover_once(self, queries: UnfinishedPaymentQueries, min_age_seconds: float) -> None:
        """Resume every unfinished payment older than `min_age_seconds`, except those that are in backoff."""
        before = self._clock.now() - timedelta(seconds=min_age_seconds)
        page = await queries.list_unfinished(before, None, RECOVERY_PAGE_SIZE)
        while page:
            async with asyncio.TaskGroup() as group:
                for payment in page:
                    if self._backoffs.get(payment.payment_id, (0.0, 0.0))[1] <= self._clock.monotonic():
                        group.create_task(self.resume(payment, is_retry=True))
            page = await queries.list_unfinished(before, page[-1], RECOVERY_PAGE_SIZE)

    async def resume(self, payment: Payment, *, is_retry: bool = False) -> None:
        """Resume an unfinished charge, capture or refund for a background task, logging errors instead of raising them.

        Set `is_retry` if the charge may already have been sent to the provider.
        """
        try:
            await self._resume_operation(payment, pending_operation(payment), is_retry=is_retry)
            self._backoffs.pop(payment.payment_id, None)
        except ManualActionRequiredError as error:
            delay_seconds = min(
                2 * self._backoffs.get(payment.payment_id, (REJECTION_BACKOFF_SECONDS / 2, 0))[0],
                REJECTION_BACKOFF_SECONDS_MAX,
            )
            self._backoffs[payment.payment_id] = delay_seconds, self._clock.monotonic() + delay_seconds
            log.warning(
                "payment rejected by the provider; manual action required",
                extra={"payment_id": payment.payment_id, "error": error.message},
            )
        except RejectedError:
            log.info("payment declined", extra={"payment_id": payment.payment_id})
        except DockyardError as error:
            log.warning("payment still in doubt", extra={"payment_id": payment.payment_id, "error": error.message})
        except Exception:  # Outermost handler of background work: one broken payment must not stop the others.
            log.exception("payment could not be resumed", extra={"payment_id": payment.payment_id})

    async def _resume_operation(
        self, payment: Payment, operation: Operation, *, is_retry: bool
    ) -> PaymentCommandResult:
        match operation:
            case Operation.DO:
                command = build_charge_command(payment)
                return await self._run_single_flight(command, lambda: self._charge(command, is_retry=is_retry))
            case Operation.CONFIRM:
                return await self.execute(build_capture_command(payment.transaction_id, payment.step))
            case Operation.UNDO:
                return await self.execute(build_refund_command(payment.transaction_id, payment.step))

    async def _run_single_flight(
        self, command: BeginCommand, work: Callable[[], Awaitable[PaymentCommandResult]]
    ) -> PaymentCommandResult:
        """Run the work for a payment command, or share the result of an identical command that is already in flight.

        The shared work covers the provider call and the database transactions before and after it. Otherwise a
        duplicate could read the payment as pending and call the provider after the result has been recorded.
        """
        return await self._single_flight.run((command.claim_request.key, command.claim_request.fingerprint), work)

    async def _charge(
        self,
        command: BeginCharge,
        timeout_seconds: float = PROVIDER_CALL_TIMEOUT_SECONDS,
        *,
        deadline_at: float = math.inf,
        is_retry: bool | None = None,
    ) -> PaymentCommandResult:
        result = await self._begin_batcher.submit(command, deadline=deadline_at)
        if isinstance(result, PaymentCommandResult):
            return result
        payment = result.payment
        # `begin` returns a different object if the payment already existed, so the provider may have been called.
        in_doubt = is_retry if is_retry is not None else payment is not command.payment
        operation = "authorise" if payment.status is PaymentStatus.AUTHORISING else "charge"
        with _unavailable_as_in_doubt(), _provider_span(operation, payment):
            verdict = await self._request_verdict(payment, timeout_seconds, in_doubt=in_doubt)
            return await self._settle_batcher.submit(SettleCharge(command.claim_request.key, payment, verdict))

    async def _request_verdict(self, payment: Payment, timeout_seconds: float, *, in_doubt: bool) -> ProviderVerdict:
        """Send a charge or authorisation to the payment provider and return its verdict, such as a decline.

        If the provider rejects the request itself, that also counts as a decline, unless an earlier call may have
        charged the card (`in_doubt`).

        Raises:
            ManualActionRequiredError: If the provider rejects the request and the card may already have been charged.
        """
        call = self._provider.authorise if payment.status is PaymentStatus.AUTHORISING else self._provider.charge
        try:
            return await self._call_provider(payment, call, timeout_seconds)
        except RejectedError as rejection:
            if in_doubt:
                raise _manual_action_error(rejection) from rejection
            return ChargeDecline(rejection.code, rejection.message)

    async def _capture(self, command: BeginCapture) -> PaymentCommandResult:
        result = await self._begin_batcher.submit(command)
        if isinstance(result, PaymentCommandResult):
            return result
        if result.payment.status in {PaymentStatus.CHARGING, PaymentStatus.AUTHORISING}:
            with _unavailable_as_in_doubt():
                await self._resolve_in_doubt(result.payment)
                return await self._capture(command)
        return await self._capture_and_settle(command, result.payment)

    async def _capture_and_settle(self, command: BeginCapture, payment: Payment) -> PaymentCommandResult:
        with _unavailable_as_in_doubt(), _provider_span("capture", payment):
            await self._call_required(payment, self._provider.capture)
            return await self._settle_batcher.submit(SettleCapture(command.claim_request.key, payment))

    async def _refund_or_void(self, command: BeginRefundOrVoid) -> PaymentCommandResult:
        result = await self._begin_batcher.submit(command)
        if isinstance(result, PaymentCommandResult):
            return result
        payment, key = result.payment, command.claim_request.key
        if payment.status in {PaymentStatus.CHARGING, PaymentStatus.CAPTURING}:
            with _unavailable_as_in_doubt():
                await self._resolve_in_doubt(payment)
                return await self._refund_or_void(command)
        is_void = payment.status is PaymentStatus.VOIDING
        with _unavailable_as_in_doubt(), _provider_span("void" if is_void else "refund", payment):
            await self._call_required(payment, self._provider.void if is_void else self._provider.refund)
            return await self._settle_batcher.submit(
                SettleVoid(key, payment) if is_void else SettleRefund(key, payment)
            )

    async def _resolve_in_doubt(self, payment: Payment) -> None:
        """Find out the result of an unfinished charge or capture by repeating it with the same idempotency key.

        A repeated capture writes no new idempotency record, so a confirm that arrives after the refund has begun finds
        nothing left to confirm.
        """
        if payment.status is PaymentStatus.CAPTURING:
            command = build_capture_command(payment.transaction_id, payment.step)
            await self._run_single_flight(command, lambda: self._capture_and_settle(command, payment))
            return
        # A decline also resolves the doubt: the caller then finds nothing to capture or refund.
        with suppress(RejectedError):
            await self._resume_operation(payment, Operation.DO, is_retry=True)

    async def _call_required(self, payment: Payment, call: Callable[[Payment], Awaitable[None]]) -> None:
        """Send a capture, void or refund to the payment provider, treating a rejection as a case for an operator.

        Raises:
            ManualActionRequiredError: If the provider rejects the call. The payment stays unfinished.
        """
        try:
            await self._call_provider(payment, call, PROVIDER_CALL_TIMEOUT_SECONDS)
        except RejectedError as rejection:
            raise _manual_action_error(rejection) from rejection

    async def _call_provider(
        self, payment: Payment, call: Callable[[Payment], Awaitable[R]], timeout_seconds: float
    ) -> R:
        failpoint(BEFORE_PROVIDER_CALL)
        self._calls_in_flight += 1
        try:
            with use_request_context(replace(current_request(), deadline=self._clock.monotonic() + timeout_seconds)):
                result = await call(payment)
        finally:
            self._calls_in_flight -= 1
        failpoint(AFTER_PROVIDER_CALL)
        return result

    def _remaining_seconds(self, deadline_at: float) -> float:
        """Return the timeout for a provider call in seconds. Raise `UnavailableError` if the deadline has passed."""
        seconds = deadline_at - self._clock.monotonic()
        if seconds <= 0:
            raise UnavailableError("the deadline passed before the charge started", code="deadline-exceeded")
        return min(seconds, PROVIDER_CALL_TIMEOUT_SECONDS)


def _provider_span(operation: str, payment: Payment) -> AbstractContextManager[Span]:
    """Open one tracing span for a call to the payment provider, including its retries."""
    return child_span(
        f"psp {operation}", kind=SpanKind.CLIENT, attributes={names.TRANSACTION_ID: payment.transaction_id}
    )


@contextmanager
def _unavailable_as_in_doubt() -> Iterator[None]:
    """Convert `UnavailableError` to `InDoubtError` for a payment that has already begun.

    `UnavailableError` means that nothing happened, but recovery will complete the payment later.
    """
    try:
        yield
    except UnavailableError as error:
        # Always set a retry delay: it shows the caller that a dependency is failing, not this payment.
        seconds = error.retry_after_seconds or DEFAULT_RETRY_AFTER_SECONDS
        raise InDoubtError(error.message, code=error.code, retry_after_seconds=seconds) from error


def _manual_action_error(rejection: RejectedError) -> ManualActionRequiredError:
    return ManualActionRequiredError(rejection.message, code=rejection.code)
