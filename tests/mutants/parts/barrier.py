"""Mutants of the participant barrier."""

from tests.mutants.mutant import Mutant

MUTANTS = (
    Mutant(
        "the barrier checks before it inserts",
        "libs/participant/postgres_barrier.py",
        "        inserted = await self._insert(wanted)\n",
        "\n"
        "        known = await self._existing([entry.key for entry, _ in wanted])\n"
        "        inserted = dict.fromkeys({entry.key for entry, _ in wanted} - known.keys(), False)\n"
        "        await self._insert([(entry, by) for entry, by in wanted if entry.key in inserted])\n",
        ("tests/conformance/test_barrier.py::test_concurrent_duplicate_waits_and_replays_the_result",),
    ),
    Mutant(
        "a compensation does not block its late action",
        "libs/participant/postgres_barrier.py",
        "        inserted = await self._insert(wanted)\n",
        "\n"
        "        undone = [entry.key for entry, _ in wanted[len(entries) :]]\n"
        "        inserted = await self._insert(wanted[: len(entries)])\n"
        "        inserted |= dict.fromkeys(set(undone) - (await self._existing(undone)).keys(), False)\n",
        ("tests/conformance/test_barrier.py::test_empty_compensation_suspends_its_action",),
    ),
    Mutant(
        "an action runs after its compensation",
        "libs/participant/barrier.py",
        "        return Expired() if own.is_old else Suspended()\n",
        "        return Unfinished()\n",
        ("tests/conformance/test_barrier.py::test_empty_compensation_suspends_its_action",),
    ),
    Mutant(
        "a result is replayed for a different request",
        "libs/participant/barrier.py",
        "    if own.fingerprint != entry.fingerprint:\n        return Mismatch()\n    return Unfinished()",
        "    if own.answer is None and own.fingerprint != entry.fingerprint:\n"
        "        return Mismatch()\n"
        "    return Unfinished()",
        ("tests/conformance/test_barrier.py::test_same_key_with_another_fingerprint_is_a_mismatch",),
    ),
    Mutant(
        "the result is not stored",
        "libs/participant/postgres_barrier.py",
        "SET result = given.result",
        "SET result = barrier.result",
        ("tests/conformance/test_barrier.py::test_duplicate_claim_replays_the_stored_result",),
    ),
    Mutant(
        "a compensation does not get the result of its action",
        "libs/participant/barrier.py",
        "return First(do.answer) if inserted and do.answer is not None else Unfinished(do.answer)",
        "return First()",
        ("tests/conformance/test_barrier.py::test_undo_claim_carries_the_result_of_its_do",),
    ),
    Mutant(
        "an unused claim is not released",
        "libs/participant/postgres_barrier.py",
        "            await self._connection.execute(FORGET, _key_columns(keys))",
        "            await self._existing(keys)",
        ("tests/conformance/test_barrier.py::test_released_claim_leaves_no_record",),
    ),
    Mutant(
        "a purged action runs again",
        "libs/participant/barrier.py",
        "return Expired() if is_old and entry.key.operation is Operation.DO else First()",
        "return First()",
        ("tests/integration/participant/test_retention.py::test_action_after_the_purge_is_rejected_as_expired",),
    ),
    Mutant(
        "a purged action cannot be compensated",
        "libs/participant/barrier.py",
        "return Unfinished() if is_old else Empty()",
        "return Empty()",
        ("tests/integration/participant/test_retention.py::test_effect_can_be_compensated_once_after_the_purge",),
    ),
)
