"""The claims of a verified token, and the record of which of them a request has read. Pure modules import it."""

from collections.abc import Callable, Iterator, Mapping
from copy import deepcopy
from functools import cached_property
from typing import Any, NoReturn, Self


class ClaimSource:
    """The claims of one credential. They are loaded at their first use, because most requests read none."""

    def __init__(self, load: Callable[[], Mapping[str, Any]]) -> None:
        self._load = load

    @cached_property
    def values(self) -> Mapping[str, Any]:
        """The claims by name. Never pass them to the application without a copy."""
        return self._load()


class ClaimReads:
    """The claims that one request has, and those that it has read. Several access rules may each add a source.

    Attributes:
        sources: The claims of the request's credentials. If two have the same name, the later one counts.
        names: The names that the request has looked up, even if it has no such claim.
        has_listed_names: True if the request has iterated over the claims, and so knows which are missing.
    """

    def __init__(self, source: ClaimSource) -> None:
        self.sources = [source]
        self.names: set[str] = set()
        self.has_listed_names = False

    def load_values(self) -> dict[str, Any]:
        """Return all of the request's claims. This does not count as a read."""
        return {name: value for source in self.sources for name, value in source.values.items()}

    def list_read_values(self) -> list[Any]:
        """Return the values that the request has read."""
        return [value for name, value in self.load_values().items() if name in self.names]


class Claims(Mapping[str, Any]):
    """A read-only mapping of claims that records each read. Its `repr` shows no claim, and it cannot be pickled."""

    __slots__ = ("_source", "reads")

    def __init__(self, source: ClaimSource, reads: ClaimReads | None = None) -> None:
        self._source = source
        self.reads = reads or ClaimReads(source)

    @classmethod
    def of(cls, values: Mapping[str, Any]) -> Claims:
        """Return a mapping as `Claims`. Later changes to the mapping have no effect on the result."""
        if isinstance(values, Claims):
            return values

        copied = deepcopy(dict(values))
        return cls(ClaimSource(lambda: copied))

    def for_request(self, reads: ClaimReads | None) -> Claims:
        """Return these claims with one request's record of reads: the record that it already has, or a new one.

        The earlier reads of this object count too, because they were made by the access rule that returned it.
        """
        if reads is None:
            reads = ClaimReads(self._source)
        else:
            reads.sources.append(self._source)

        reads.names |= self.reads.names
        reads.has_listed_names |= self.reads.has_listed_names
        return Claims(self._source, reads)

    def __getitem__(self, name: str) -> Any:
        self.reads.names.add(name)
        # A copy, so that a nested claim is an ordinary list or dictionary, and still cannot be changed here.
        return deepcopy(self._source.values[name])

    def __iter__(self) -> Iterator[str]:
        self.reads.has_listed_names = True
        return iter(self._source.values)

    def __len__(self) -> int:
        return len(self._source.values)

    def __repr__(self) -> str:
        return "<claims>"

    def __copy__(self) -> Self:
        return self

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        return self

    def __reduce__(self) -> NoReturn:
        raise TypeError("a token's claims cannot be pickled; pass only the values that you need")
