"""The shop's guarantees as invariants for `dockyard audit`.

The rules read the databases through their own connections and SQL, so they share no code with the services.
"""

from collections.abc import AsyncIterator
from contextlib import aclosing
from functools import partial

from dockyard.audit import AuditWarning, Checked, Databases, Finding, InFlight, Violation, invariant
from shop_cli.audit.rules import RULES, FindingsAccumulator
from shop_cli.audit.sales_checks import reports_match_orders
from shop_cli.audit.snapshot_reader import read_records
from shop_cli.audit.transaction_index import NAIVE

__all__ = ["guarantees", "reports_match_orders"]

NAIVE_WARNING = AuditWarning(
    NAIVE,
    (),
    "all violations come from naive orders and are permanent: use another --home to start clean",
)

RULE_DESCRIPTIONS = {
    rule.__name__.removeprefix("check_"): (rule.__doc__ or "").partition("\n")[0] for rule in RULES
}


@partial(invariant, rules=RULE_DESCRIPTIONS)
async def guarantees(db: Databases) -> AsyncIterator[Finding]:
    """Check all rules of `shop_cli.audit.rules` against the services' databases."""
    findings = FindingsAccumulator()
    async with aclosing(read_records(db)) as chunks:
        async for chunk in chunks:
            findings.add(chunk)

    violations = findings.collect_violations()
    for item in violations:
        labels = {"guarantee": item.guarantee, "coordination": item.coordination}
        yield Violation(
            item.ids[0], item.message, related_ids=item.ids[1:], rule=item.rule, labels=labels
        )
    if {item.coordination for item in violations} == {NAIVE}:
        yield NAIVE_WARNING

    yield InFlight("checkouts, payments and replicated records", findings.in_flight)
    yield Checked(findings.counts)
