"""An audit from beginning to end: wait until what was begun has settled, read, judge, count."""

from collections import Counter
from collections.abc import AsyncGenerator, Callable, Collection, Mapping
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial

from dockyard.audit.accumulator import FindingsAccumulator
from dockyard.audit.records import AuditRecords
from dockyard.audit.rules import RULES, Violation
from dockyard.audit.snapshot_reader import read_records
from dockyard.audit.warnings import AuditWarning
from libs.runtime.clock import Clock

POLL_INTERVAL_SECONDS = 0.5
# What is found in none of so many readings twice in a row is a system at work.
SCANS_MAX = 4

ViolationKey = tuple[str, tuple[str, ...]]
RecordReader = Callable[[], AsyncGenerator[AuditRecords, None]]


@dataclass(frozen=True, slots=True)
class AuditReport:
    """What was looked at, what is wrong with it, and what is to be seen besides. `settled` is false when orders were
    still running."""

    settled: bool
    counts: Mapping[str, int]
    violations: tuple[Violation, ...]
    warnings: tuple[AuditWarning, ...] = ()

    def count_by_coordination(self) -> Mapping[str, int]:
        """How many violations concern orders of each style; "" for those that concern no order in particular."""
        return dict(Counter(violation.coordination for violation in self.violations).most_common())


async def audit_databases(
    database_urls: Mapping[str, str], clock: Clock, settle_timeout_seconds: float, on_progress: Callable[[str], None]
) -> AuditReport:
    """Audits once nothing moves any more, or after `settle_seconds` whatever moves. Raises Unavailable.

    Between two services an order in flight rightly looks half-done, so rules about orders are judged at rest.
    """
    return await run_audit(partial(read_records, database_urls), clock, settle_timeout_seconds, on_progress)


async def run_audit(
    read: RecordReader, clock: Clock, settle_timeout_seconds: float, on_progress: Callable[[str], None]
) -> AuditReport:
    """Reports what is wrong in two readings, one after the other.

    Each database is read at an instant of its own. What became true between two of these instants looks like a
    violation, and is none when all are read again.
    """
    deadline = clock.monotonic() + settle_timeout_seconds
    previous_keys: Collection[ViolationKey] = ()
    scans = 0
    while True:
        findings = await _scan_until_settled(read, clock, deadline, on_progress)
        scans += 1
        violations = findings.collect_violations()
        confirmed = tuple(violation for violation in violations if _violation_key(violation) in previous_keys)
        if len(confirmed) == len(violations) or scans == SCANS_MAX:
            counts = {**findings.counts, "rules": len(RULES)}
            return AuditReport(not findings.in_flight, counts, confirmed, tuple(sorted(findings.warnings)))
        previous_keys = {_violation_key(violation) for violation in violations}


async def _scan_until_settled(
    read: RecordReader, clock: Clock, deadline: float, on_progress: Callable[[str], None]
) -> FindingsAccumulator:
    """What was read when nothing moved any more, or when the time was up."""
    while True:
        findings = FindingsAccumulator()
        async with aclosing(read()) as chunks:
            async for chunk in chunks:
                findings.add(chunk)
        if not findings.in_flight or clock.monotonic() >= deadline:
            return findings
        on_progress(f"waiting for {findings.in_flight} things still moving")
        await clock.sleep(POLL_INTERVAL_SECONDS)


def _violation_key(violation: Violation) -> ViolationKey:
    """What a violation is, whatever its message says of amounts and times."""
    return violation.rule, violation.ids
