"""The spans of one saga run: one for the saga, and a child for each step and each compensation.

A step's span covers all its attempts, and retries are events on it. The saga's log entries end the spans, so a span is
marked as failed only when the saga has given the step up.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from opentelemetry import trace
from opentelemetry.trace import INVALID_SPAN, Span, SpanKind

from libs.participant.barrier import Operation
from libs.saga import entries
from libs.saga.definition import Step
from libs.saga.log import PARKED, Instance
from libs.saga.machine import COMPLETED
from libs.telemetry import names
from libs.telemetry.tracing import add_error_event, mark_failed, restore_context, start_child, use_context, use_span


class SagaTrace:
    """Records one process's run of a saga in the trace of the request that started it."""

    def __init__(self, instance: Instance) -> None:
        self._instance = instance
        self._saga: Span = INVALID_SPAN
        self._steps: dict[str, Span] = {}

    @contextmanager
    def running(self, *, resumed: bool) -> Iterator[None]:
        """Open the saga's span for a block. `resumed` means that the saga continues from its log."""
        instance = self._instance
        name = f"saga {instance.saga} (resumed)" if resumed else f"saga {instance.saga}"
        with use_context(instance.trace_context or restore_context(instance.traceparent)):
            self._saga = start_child(name, attributes={names.SAGA_ID: instance.saga_id})
            if resumed:
                self._saga.add_event(names.TAKEOVER)
            try:
                with use_span(self._saga):
                    yield
            finally:
                self._end_steps()
                self._saga.end()

    @contextmanager
    def attempt(self, step: Step, operation: Operation, number: int, *, is_remote: bool) -> Iterator[None]:
        """Make the step's span current for one attempt. The first attempt starts the span."""
        if step.name in self._steps:
            if number > 1:
                self._steps[step.name].add_event(names.RETRY, {names.ATTEMPT: number})
        else:
            verb = step.do_verb if operation is Operation.DO else step.undo_verb
            self._steps[step.name] = start_child(
                f"{verb} {step.name}".lstrip(),
                trace.set_span_in_context(self._saga),
                kind=SpanKind.CLIENT if is_remote else SpanKind.INTERNAL,
                attributes={names.SAGA_ID: self._instance.saga_id, names.SAGA_STEP: step.name},
            )
        with use_span(self._steps[step.name]):
            yield

    def record(self, entry: entries.AnyEntry) -> None:
        """Update the spans for a new entry of the saga's log."""
        match entry:
            case entries.StepDone() | entries.UndoDone() | entries.StepRefused():
                self._steps.pop(entry.step, INVALID_SPAN).end()
            case entries.CancelRequested():
                add_error_event(self._saga, names.CANCEL_REQUESTED, entry.code, entry.reason)
            case entries.UndoDecided():
                add_error_event(self._saga, names.COMPENSATION_STARTED, entry.code, entry.message)
                mark_failed(self._steps.get(entry.step, INVALID_SPAN), entry.code, entry.message)
                mark_failed(self._saga, entry.code, entry.message)
                self._end_steps()
            case entries.Parked():
                self._saga.set_attribute(names.SAGA_OUTCOME, PARKED)
                for span in (self._saga, *self._steps.values()):
                    mark_failed(span, PARKED, entry.reason)
            case entries.Ended():
                self._saga.set_attribute(
                    names.SAGA_OUTCOME, "completed" if entry.outcome == COMPLETED else "compensated"
                )

    def _end_steps(self) -> None:
        while self._steps:
            self._steps.popitem()[1].end()
