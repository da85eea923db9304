"""Deliberate bugs in tracing, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

CLIENT_SPANS = "tests/framework/telemetry/unit/test_client_spans.py"
TRACING = "tests/framework/telemetry/unit/test_tracing.py"
BACKGROUND = (
    "tests/framework/telemetry/test_background_traces.py"
    "::test_a_background_task_starts_traces_and_polling_does_not"
)

MUTANTS = (
    Mutant(
        "a failed call is not a failed span",
        "libs/dockyard/request/client_spans.py",
        "if not is_in_outside_call():",
        "if False:",
        (f"{CLIENT_SPANS}::test_a_retry_that_succeeds_fails_only_the_earlier_attempts",),
    ),
    Mutant(
        "a refused call has no span",
        "libs/dockyard/request/client_spans.py",
        "and not self.attempt_count:",
        "and False:",
        (f"{CLIENT_SPANS}::test_a_call_that_the_breaker_refuses_is_a_failed_span",),
    ),
    Mutant(
        "a call without a parent has no span",
        "libs/dockyard/telemetry/tracing.py",
        "if parent.is_valid:",
        "if True:",
        (f"{CLIENT_SPANS}::test_a_call_without_a_parent_starts_a_trace",),
    ),
    Mutant(
        "polling sends its placeholder",
        "libs/dockyard/telemetry/tracing.py",
        "return _new_unsampled_span()",
        "return NonRecordingSpan(parent)",
        (f"{CLIENT_SPANS}::test_polling_sends_no_placeholder_and_has_no_span",),
    ),
    Mutant(
        "an unsampled batch runs under the placeholder",
        "libs/dockyard/telemetry/tracing.py",
        "return trace.set_span_in_context(first, Context())",
        "return UNTRACED",
        (f"{TRACING}::test_a_batch_without_a_sampled_item_keeps_a_real_trace",),
    ),
    Mutant(
        "a background task runs under the placeholder",
        "libs/dockyard/service/service.py",
        "context.add_task(task)",
        "context.add_poller(task)",
        (BACKGROUND,),
    ),
    Mutant(
        "a hook without a transaction runs under the placeholder",
        "libs/dockyard/handlers/watchdog.py",
        ", leave_polling():\n                return",
        ":\n                return",
        (BACKGROUND,),
    ),
    Mutant(
        "a hook runs under the placeholder",
        "libs/dockyard/handlers/watchdog.py",
        ", leave_polling():\n                    result",
        ":\n                    result",
        (BACKGROUND,),
    ),
)
