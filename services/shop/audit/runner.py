"""Audit runner, which waits for work in flight to settle, scans the databases and reports violations."""

from collections import Counter
from collections.abc import AsyncGenerator, Callable, Collection, Mapping
from contextlib import aclosing
from dataclasses import dataclass
from functools import partial

from dockyard.runtime.clock import Clock
from shop.audit.findings_accumulator import FindingsAccumulator
from shop.audit.records import AuditRecords
from shop.audit.rules import RULES, GuaranteeViolation
from shop.audit.snapshot_reader import read_records
from shop.audit.warnings import AuditWarning

POLL_INTERVAL_SECONDS = 0.5
# After this many scans, a violation that did not appear in both of the last two is considered transient.
SCANS_MAX = 4

ViolationKey = tuple[str, tuple[str, ...]]
RecordReader = Callable[[], AsyncGenerator[AuditRecords, None]]


@dataclass(frozen=True, slots=True)
class AuditReport:
    """Result of an audit: record counts, violations and warnings.

    `settled` is False if work was still in flight during the last scan.
    """

    settled: bool
    counts: Mapping[str, int]
    violations: tuple[GuaranteeViolation, ...]
    warnings: tuple[AuditWarning, ...] = ()

    def count_by_coordination(self) -> Mapping[str, int]:
        """Count the violations by coordination mode. The key "" counts those that concern no specific order."""
        return dict(Counter(violation.coordination for violation in self.violations).most_common())


async def audit_databases(
    database_urls: Mapping[str, str], clock: Clock, settle_timeout_seconds: float, on_progress: Callable[[str], None]
) -> AuditReport:
    """Audit the services' databases once no work is in flight, or after `settle_timeout_seconds`.

    The audit waits because an order in flight is legitimately inconsistent across services.

    Raises:
        UnavailableError: If a database cannot be read.
    """
    return await run_audit(partial(read_records, database_urls), clock, settle_timeout_seconds, on_progress)


async def run_audit(
    read: RecordReader, clock: Clock, settle_timeout_seconds: float, on_progress: Callable[[str], None]
) -> AuditReport:
    """Scan the databases' records repeatedly, and report the guarantee violations found twice in a row.

    Scanning first repeats until no work is in flight or the settle timeout expires. The databases' snapshots are taken
    at slightly different times. A change between two snapshots can cause a false violation, which disappears in the
    next scan.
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
    """Repeat the audit scan until no work is in flight or the deadline passes, and return the last findings."""
    while True:
        findings = FindingsAccumulator()
        async with aclosing(read()) as chunks:
            async for chunk in chunks:
                findings.add(chunk)
        if not findings.in_flight or clock.monotonic() >= deadline:
            return findings
        on_progress(f"waiting for work in flight to finish ({findings.in_flight} left)")
        await clock.sleep(POLL_INTERVAL_SECONDS)


def _violation_key(violation: GuaranteeViolation) -> ViolationKey:
    """Return the rule and ids that identify an audit violation across scans, since its message can change."""
    return violation.rule, violation.ids
