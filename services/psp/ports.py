"""Query port of the simulated payment provider, which keeps its REST API independent of the database."""

from typing import Protocol

from psp.domain import Charge


class Queries(Protocol):
    async def list_charges(self, reference: str, after: str, limit: int) -> tuple[list[Charge], str]:
        """Return one page of charges, ordered by id, and the next cursor ("" on the last page).

        A non-empty `reference` selects only the charges with that merchant reference.
        """
        ...

    async def find_by_key(self, key: str) -> list[Charge]:
        """Look up a card charge by its idempotency key, and return it in a list, which is empty if there is none."""
        ...
