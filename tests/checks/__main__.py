"""Run the stages of `make check-all` or `.ci/run`, go on after a failure, and end with a table of results and times.

Exit codes: 0 if no stage failed, 1 if one did, 2 for a usage error, and 130 after an interrupt.
"""

import argparse
import secrets
import shlex
import signal
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from tests.checks.runner import FAILED, PASSED, Report, run_stages
from tests.checks.stages import CI_STAGES, SETUP, STAGES, Stage

CI_SEED = 0
SEED_MAX = 1_000_000_000
CI_NAMES = [stage.name for stage in (SETUP, *CI_STAGES)]


def create_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.checks",
        description=__doc__,
        epilog="Arguments after `--` go to the command of a single stage, as in `drills -- -k breaker`.",
    )
    parser.add_argument("stages", nargs="*", metavar="STAGE", help="run only these stages")
    parser.add_argument("--ci", action="store_true", help="run the stages of .ci/run, with a fixed seed")
    parser.add_argument("--resume", action="store_true", help="keep the last seed, and omit the stages that passed")
    parser.add_argument("--seed", type=int, help="the seed of the simulation, the fuzzers and the property tests")
    parser.add_argument("--list", action="store_true", help="describe the stages and exit")
    parser.add_argument("--json", action="store_true", help="print the results as JSON, and all else to stderr")
    return parser


def main(arguments: Sequence[str], stages: Mapping[str, Stage] = STAGES, directory: Path = Path("build")) -> int:
    split_at = arguments.index("--") if "--" in arguments else len(arguments)
    parser, stage_arguments = create_parser(), arguments[split_at + 1 :]
    options = parser.parse_intermixed_args(arguments[:split_at])
    if unknown := [name for name in options.stages if name not in stages]:
        parser.error(f"there is no stage named {unknown[0]}: choose from {', '.join(stages)}")
    if stage_arguments and len(options.stages) != 1:
        parser.error("arguments after `--` need exactly one stage")
    names = options.stages or (CI_NAMES if options.ci else [*stages])
    if options.list:
        for name in names:
            print(f"{name:16} {'CI' if name in CI_NAMES else '':3} {stages[name].description}")
        return 0

    # A part of a stage must not count as the whole stage when a run resumes.
    report = open_report(directory / ("ci" if options.ci else "partial" if stage_arguments else "check-all"), options)
    selected = [stages[name] for name in names if not (options.resume and report.verdict(name) == PASSED)]
    if stage_arguments:
        selected = [replace(stage, command=f"{stage.command} {shlex.join(stage_arguments)}") for stage in selected]
    return run_and_print(selected, names, report, as_json=options.json)


def open_report(directory: Path, options: argparse.Namespace) -> Report:
    """Return the report to add results to. Only a new run of all stages discards the earlier results."""
    earlier = Report.load(directory) if options.resume or options.stages else None
    if options.seed is not None:
        seed = options.seed
    elif options.resume and earlier:
        seed = earlier.seed
    else:
        seed = CI_SEED if options.ci else secrets.randbelow(SEED_MAX)
    return Report(directory, seed, earlier.results if earlier else {})


def run_and_print(stages: Sequence[Stage], names: Sequence[str], report: Report, *, as_json: bool) -> int:
    print(f"The seed is {report.seed}.\n", file=sys.stderr)
    try:
        run_stages(stages, report, (sys.stderr if as_json else sys.stdout).buffer)
    except KeyboardInterrupt:
        return 130
    finally:
        print(report.to_json() if as_json else f"{report.to_table(names)}\n\nThe seed was {report.seed}.", flush=True)
    failed = " ".join(name for name in names if report.verdict(name) == FAILED)
    if failed:
        print(f'To repeat the failures: make check-all STAGES="{failed}" ARGS=--seed={report.seed}', file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
