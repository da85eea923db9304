"""Run the stages of `make check-all` or `.ci/run`, go on after a failure, and end with a table of results and times.

Exit codes: 0 if no stage failed, 1 if one did, 2 for a usage error, and 130 after an interrupt.
"""

import argparse
import json
import os
import re
import secrets
import shlex
import signal
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from tests.repository.checks.runner import (
    FAILED,
    PASSED,
    Report,
    describe_commit,
    format_duration,
    run_stages,
)
from tests.repository.checks.stages import CI_STAGES, SETUP, STAGES, Stage

CI_SEED = 0
MAX_SEED = 1_000_000_000
CI_NAMES = [stage.name for stage in (SETUP, *CI_STAGES)]


def create_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.repository.checks",
        description=__doc__,
        epilog="Arguments after `--` go to the command of a single stage, as in `drills -- -k overload`.",
    )

    parser.add_argument("stages", nargs="*", metavar="STAGE", help="run only these stages")
    parser.add_argument(
        "--ci", action="store_true", help="run the stages of .ci/run, with a fixed seed"
    )
    parser.add_argument(
        "--resume",
        action="store_true",
        help="keep the seeds, and omit the stages that passed, also on an earlier commit",
    )
    parser.add_argument(
        "--seed", type=int, help="the seed of the simulation, the fuzzers and the property tests"
    )
    parser.add_argument("--list", action="store_true", help="describe the stages and exit")
    parser.add_argument(
        "--json", action="store_true", help="print the results as JSON, and all else to stderr"
    )

    return parser


def parse_options(arguments: Sequence[str], stages: Mapping[str, Stage]) -> argparse.Namespace:
    """Parse the command line, or exit with 2. `stage_arguments` has the arguments after `--`."""
    split_at = arguments.index("--") if "--" in arguments else len(arguments)
    parser = create_parser()
    options = parser.parse_intermixed_args(arguments[:split_at])
    options.stage_arguments = arguments[split_at + 1 :]

    if unknown := [name for name in options.stages if name not in stages]:
        parser.error(f"there is no stage named {unknown[0]}: choose from {', '.join(stages)}")
    if options.resume and (options.seed is not None or options.stage_arguments):
        parser.error(
            "--resume continues the last run as it was: omit it to use --seed or arguments after `--`"
        )

    if options.stage_arguments and len(options.stages) != 1:
        parser.error("arguments after `--` need exactly one stage")
    if options.stage_arguments:
        command = stages[options.stages[0]].command
        if re.fullmatch("make [^&]+", command):
            parser.error(
                f"this stage takes no arguments, because make would get them: run `{command}` directly"
            )

    return options


def main(
    arguments: Sequence[str], stages: Mapping[str, Stage] = STAGES, directory: Path = Path("build")
) -> int:
    options = parse_options(arguments, stages)
    names = options.stages or (CI_NAMES if options.ci else [*stages])
    if options.list:
        print_stages([stages[name] for name in names], as_json=options.json)
        return 0

    # A part of a stage must not count as the whole stage when a run resumes.
    if options.stage_arguments:
        kind = "partial"
    elif options.ci:
        kind = "ci"
    else:
        kind = "check-all"

    report = open_report(directory / kind, options)
    selected = [
        stages[name] for name in names if not (options.resume and report.verdict(name) == PASSED)
    ]
    if options.stage_arguments:
        command = f"{selected[0].command} {shlex.join(options.stage_arguments)}"
        selected = [replace(selected[0], command=command)]

    return run_and_print(selected, names, report, options)


def print_stages(stages: Sequence[Stage], *, as_json: bool) -> None:
    rows = [
        {"name": stage.name, "in_ci": stage.name in CI_NAMES, "description": stage.description}
        for stage in stages
    ]
    if as_json:
        print(json.dumps(rows))
        return

    for row in rows:
        print(f"{row['name']:16} {'CI' if row['in_ci'] else '':3} {row['description']}")


def open_report(directory: Path, options: argparse.Namespace) -> Report:
    """Return the report to add results to. Only a new run of all stages discards the earlier results."""
    earlier = Report.load(directory) if options.resume or options.stages else None
    if options.seed is not None:
        seed = options.seed
    elif options.resume and earlier:
        seed = earlier.seed
    else:
        seed = CI_SEED if options.ci else secrets.randbelow(MAX_SEED)

    return Report(directory, seed, earlier.results if earlier else {})


def run_and_print(
    stages: Sequence[Stage], names: Sequence[str], report: Report, options: argparse.Namespace
) -> int:
    output = (sys.stderr if options.json else sys.stdout).buffer
    started_at = time.monotonic()
    # Without the stage `setup` before them, stages could install into .venv while others use it.
    jobs = 1 if options.stages else os.cpu_count() or 1

    try:
        run_stages(stages, report, output, keep_seeds=options.resume, jobs=jobs)
    except KeyboardInterrupt:
        return 130
    finally:
        print(report.to_json(names) if options.json else report.to_table(names), flush=True)
    print(f"This run took {format_duration(time.monotonic() - started_at)}.", file=sys.stderr)

    results = {name: report.results[name] for name in names}
    outdated = " ".join(
        name for name, result in results.items() if result.commit != describe_commit()
    )
    if outdated:
        print(
            f'\nSome stages ran on other code. To repeat them: make check-all STAGES="{outdated}"',
            file=sys.stderr,
        )

    failed = {name: result for name, result in results.items() if result.verdict == FAILED}
    for name, result in failed.items():
        print(
            f"To repeat a failure: make check-all STAGES={name} ARGS=--seed={result.seed}",
            file=sys.stderr,
        )

    return 1 if failed else 0


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.exit(main(sys.argv[1:]))
