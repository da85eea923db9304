"""One look at all databases, as it adds up from its parts."""

from collections import Counter
from dataclasses import replace

from dockyard.audit.evidence import MOVING_PAYMENT, UNFINISHED, Sums, gather
from dockyard.audit.records import Records
from dockyard.audit.remarks import Remark, remarks
from dockyard.audit.rules import FOLLOWING, ONE_BY_ONE, SUMMED, Violation, violations


class Reading:
    """Judges each part when it comes and keeps what is wrong with it, sums and counts.

    `moving` is how much is on its way: checkouts, payments between two answers, and copies that have not caught up with
    their owners. A naive order that is pending never moves by itself: it is judged as it stands.
    """

    def __init__(self) -> None:
        self.moving = 0
        self.checked = Counter(_counts(Records()))
        self.remarks: list[Remark] = []
        self._violations: list[Violation] = []
        self._sums = Sums()
        # What the sums are compared with: products and days, of which there are few.
        self._totals = Records()

    def add(self, part: Records) -> None:
        evidence = gather(part)
        following = violations(FOLLOWING, part, evidence)
        self._violations += [*violations(ONE_BY_ONE, part, evidence), *following]
        self._sums.add(evidence.sums)
        self._totals = replace(
            self._totals,
            products=[*self._totals.products, *part.products],
            capacities=[*self._totals.capacities, *part.capacities],
        )
        self.moving += _moving(part) + len(following)
        self.checked.update(_counts(part))
        self.remarks += remarks(part)

    def found(self) -> list[Violation]:
        """Every violation, sorted, once the last part has been added."""
        evidence = replace(gather(Records()), sums=self._sums)
        return sorted([*self._violations, *violations(SUMMED, self._totals, evidence)])


def _moving(part: Records) -> int:
    running = sum(saga.status == "running" for saga in part.sagas)
    dancing = sum(one.status in UNFINISHED for one in part.choreographies)
    return running + dancing + sum(payment.status in MOVING_PAYMENT for payment in part.payments)


def _counts(part: Records) -> dict[str, int]:
    return {
        "orders": len(part.orders),
        "sagas": len(part.sagas),
        "choreographies": len(part.choreographies),
        "parked": sum(saga.status == "parked" for saga in part.sagas)
        + sum(one.status == "parked" for one in part.choreographies),
        "payments": len(part.payments),
        "charges": len(part.charges),
        "ledger_entries": len(part.entries),
        "deductions": len(part.deductions),
        "products": len(part.products),
        "shipments": len(part.shipments),
        "prepared": len(part.prepared),
        "dead_letters": sum(one.count for one in part.parked),
        "forced_actions": len(part.forced),
    }
