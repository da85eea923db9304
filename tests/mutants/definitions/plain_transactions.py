"""Deliberate bugs in the plain examples of idempotency, sagas and TCC, for mutation testing."""

from tests.mutants.mutant import Mutant

IDEMPOTENCY = "examples/plain/idempotency.py"
IDEMPOTENCY_TESTS = "tests/examples/plain/test_idempotency.py"

MUTANTS = (
    Mutant(
        "plain: the action commits before its response is stored",
        IDEMPOTENCY,
        "        response = await action()\n",
        "        response = await action()\n        await session.commit()\n        return response\n",
        (f"{IDEMPOTENCY_TESTS}::test_a_kill_at_any_commit_neither_loses_nor_repeats_an_entry",),
    ),
    Mutant(
        "plain: a compensated request gets its old response",
        IDEMPOTENCY,
        "if first.compensated:",
        "if False:",
        (f"{IDEMPOTENCY_TESTS}::test_a_retry_of_a_refunded_charge_is_rejected",),
    ),
    Mutant(
        "plain: a key is accepted for another request",
        IDEMPOTENCY,
        "if first.request != request:",
        "if False:",
        (f"{IDEMPOTENCY_TESTS}::test_a_key_is_refused_for_another_request",),
    ),
    Mutant(
        "plain: a repeated compensation undoes its action twice",
        IDEMPOTENCY,
        ", where=~barrier.c.compensated",
        "",
        (f"{IDEMPOTENCY_TESTS}::test_a_kill_at_any_commit_neither_loses_nor_repeats_an_entry",),
    ),
    Mutant(
        "plain: a compensation that arrives first leaves no row",
        IDEMPOTENCY,
        "insert(barrier).values(key=key, compensated=True)",
        "insert(barrier).from_select(['key'], select(barrier.c.key).where(barrier.c.key == key))",
        (f"{IDEMPOTENCY_TESTS}::test_demonstration",),
    ),
)
