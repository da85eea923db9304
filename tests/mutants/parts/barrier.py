"""Mutants of the participant barrier."""

from tests.mutants.bug import Bug

BUGS = (
    Bug(
        "the barrier checks before it inserts",
        "libs/participant/postgres_barrier.py",
        "        inserted = await self._insert(wanted)\n",
        "\n"
        "        known = await self._existing([entry.key for entry, _ in wanted])\n"
        "        inserted = dict.fromkeys({entry.key for entry, _ in wanted} - known.keys(), False)\n"
        "        await self._insert([(entry, by) for entry, by in wanted if entry.key in inserted])\n",
        (
            "tests/conformance/test_barrier.py::test_of_two_transactions_at_once_one_has_the_effect_and_the_other_its_answer",
        ),
    ),
    Bug(
        "a compensation does not block its late action",
        "libs/participant/postgres_barrier.py",
        "        inserted = await self._insert(wanted)\n",
        "\n"
        "        undone = [entry.key for entry, _ in wanted[len(entries) :]]\n"
        "        inserted = await self._insert(wanted[: len(entries)])\n"
        "        inserted |= dict.fromkeys(set(undone) - (await self._existing(undone)).keys(), False)\n",
        ("tests/conformance/test_barrier.py::test_an_undo_that_comes_first_is_empty_and_its_do_never_runs",),
    ),
    Bug(
        "an action runs after its compensation",
        "libs/participant/barrier.py",
        "        return Expired() if own.is_old else Suspended()\n",
        "        return Unfinished()\n",
        ("tests/conformance/test_barrier.py::test_an_undo_that_comes_first_is_empty_and_its_do_never_runs",),
    ),
    Bug(
        "a result is replayed for a different request",
        "libs/participant/barrier.py",
        "    if own.fingerprint != entry.fingerprint:\n        return Mismatch()\n    return Unfinished()",
        "    if own.answer is None and own.fingerprint != entry.fingerprint:\n"
        "        return Mismatch()\n"
        "    return Unfinished()",
        ("tests/conformance/test_barrier.py::test_the_key_of_another_request_is_a_mismatch",),
    ),
    Bug(
        "the result is not stored",
        "libs/participant/postgres_barrier.py",
        "SET result = given.result",
        "SET result = barrier.result",
        ("tests/conformance/test_barrier.py::test_the_first_has_the_effect_and_a_repeat_gets_its_answer",),
    ),
    Bug(
        "a compensation does not get the result of its action",
        "libs/participant/barrier.py",
        "return First(do.answer) if inserted and do.answer is not None else Unfinished(do.answer)",
        "return First()",
        ("tests/conformance/test_barrier.py::test_an_undo_is_told_what_its_do_answered",),
    ),
    Bug(
        "an unused claim is not released",
        "libs/participant/postgres_barrier.py",
        "            await self._connection.execute(FORGET, _key_columns(keys))",
        "            await self._existing(keys)",
        ("tests/conformance/test_barrier.py::test_a_claim_that_was_forgotten_was_never_made",),
    ),
    Bug(
        "a purged action runs again",
        "libs/participant/barrier.py",
        "return Expired() if is_old and entry.key.operation is Operation.DO else First()",
        "return First()",
        (
            "tests/integration/participant/test_forgetting.py::test_nothing_is_done_for_who_comes_after_all_is_forgotten",
        ),
    ),
    Bug(
        "a purged action cannot be compensated",
        "libs/participant/barrier.py",
        "return Unfinished() if is_old else Empty()",
        "return Empty()",
        (
            "tests/integration/participant/test_forgetting.py::test_what_stands_can_be_taken_back_once_when_all_is_forgotten",
        ),
    ),
)
