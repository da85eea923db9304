"""Mutation test runner (`make mutants`): apply each mutant in turn and check that one of its tests fails.

Only the tests that CI runs count. Exits with 0 if all mutants were caught, 1 if some were not, and 2 if a mutant is
stale or the tests fail on the unmutated code.
"""

import argparse
import json
import os
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import asdict, dataclass
from queue import SimpleQueue

from dockyard.clock import SystemClock
from tests.repository.architecture.source_files import ROOT
from tests.repository.mutants.all_mutants import MUTANTS
from tests.repository.mutants.mutant import Mutant, StaleMutantError
from tests.repository.mutants.worktrees import MutationWorktree, create_worktrees, list_ci_tests

CAUGHT, SURVIVED, HUNG, ERRORED = "caught", "SURVIVED", "HUNG", "ERROR"
# Verdicts by pytest's exit code, which is None after a timeout. Any other code means that the run itself failed.
VERDICTS = {0: SURVIVED, 1: CAUGHT, None: HUNG}
# More than there are cores, because many tests wait, and some catch their mutant by a timeout.
JOBS = (os.cpu_count() or 1) + 1


@dataclass(frozen=True, slots=True)
class MutantResult:
    """The result of one mutation test: whether the tests caught a deliberately introduced bug.

    `output` is the id of the failed test if the mutant was caught, and is the end of pytest's output otherwise.
    """

    name: str
    verdict: str
    seconds: float
    output: str


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.repository.mutants", description=__doc__)
    parser.add_argument(
        "only", nargs="*", help="run only mutants whose name or path contains one of these terms"
    )
    parser.add_argument(
        "--jobs", type=int, default=JOBS, help="number of mutants to run in parallel"
    )
    parser.add_argument("--json", action="store_true", help="print only one JSON object per mutant")
    parser.add_argument("--check", action="store_true", help="only check that no mutant is stale")
    options = parser.parse_args(arguments)
    mutants = [
        mutant
        for mutant in MUTANTS
        if not options.only or any(term in f"{mutant.name} {mutant.path}" for term in options.only)
    ]
    if not mutants:
        parser.error(f"no mutant's name or path contains {' or '.join(options.only)}")
    try:
        ci_tests = list_ci_tests(
            {test.partition("::")[0] for mutant in mutants for test in mutant.tests}
        )
        for mutant in mutants:
            mutant.check(ROOT, ci_tests)
    except StaleMutantError as error:
        sys.stderr.write(f"{error}\n")
        return 2
    if options.check:
        print(f"{len(mutants)} mutants fit the source and name tests that CI runs")
        return 0
    with create_worktrees(min(options.jobs, len(mutants))) as worktrees:
        if not _passes_unmutated(worktrees, mutants):
            return 2
        results = _run_all(worktrees, mutants, as_json=options.json)
    return _print_summary(results, as_json=options.json)


def _passes_unmutated(worktrees: Sequence[MutationWorktree], mutants: Sequence[Mutant]) -> bool:
    """Return whether the mutants' tests pass on the unchanged code. Each worker runs those of some files."""
    tests = sorted({test for mutant in mutants for test in mutant.tests})
    files = sorted({test.partition("::")[0] for test in tests})
    shares = [
        [test for test in tests if test.partition("::")[0] in files[first :: len(worktrees)]]
        for first in range(min(len(worktrees), len(files)))
    ]
    with ThreadPoolExecutor(len(worktrees)) as workers:
        failed = [
            run for run in workers.map(MutationWorktree.run_all, worktrees, shares) if run.code != 0
        ]
    for run in failed:
        sys.stderr.write(f"the tests fail on the unmutated code; fix them first:\n{run.output}\n")
    return not failed


def _run_all(
    worktrees: Sequence[MutationWorktree], mutants: Sequence[Mutant], *, as_json: bool
) -> Sequence[MutantResult]:
    free: SimpleQueue[MutationWorktree] = SimpleQueue()
    for worktree in worktrees:
        free.put(worktree)

    def run_one(mutant: Mutant) -> MutantResult:
        worktree = free.get()
        try:
            return _run_mutant(worktree, mutant)
        finally:
            free.put(worktree)

    results = []
    with ThreadPoolExecutor(len(worktrees)) as workers:
        for number, future in enumerate(
            as_completed([workers.submit(run_one, mutant) for mutant in mutants]), start=1
        ):
            result = future.result()
            results.append(result)
            if as_json:
                print(json.dumps(asdict(result)), flush=True)
            else:
                print(
                    f"{number:4}/{len(mutants)} {result.verdict:8} {result.seconds:5.1f} s  {result.name}",
                    flush=True,
                )
                if result.verdict == CAUGHT:
                    print(f"{'':27}by {result.output}", flush=True)
    return results


def _run_mutant(worktree: MutationWorktree, mutant: Mutant) -> MutantResult:
    clock = SystemClock()
    started_at = clock.monotonic()
    with worktree.mutated(mutant):
        run = worktree.run_until_one_fails(mutant.tests)
    verdict = VERDICTS.get(run.code, ERRORED)
    return MutantResult(
        mutant.name,
        verdict,
        clock.monotonic() - started_at,
        run.failed_test if verdict == CAUGHT else run.output,
    )


def _print_summary(results: Sequence[MutantResult], *, as_json: bool) -> int:
    missed = [result for result in results if result.verdict != CAUGHT]
    if not as_json:
        for result in missed:
            print(f"\n{result.verdict} {result.name}\n{result.output}")
        print(f"{len(results) - len(missed)} of {len(results)} mutants were caught")
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
