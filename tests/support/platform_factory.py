"""The type of the fixture `start_platform`."""

from contextlib import AbstractContextManager
from typing import Protocol

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform


class PlatformFactory(Protocol):
    """The type of the `start_platform` fixture: a function that runs all services locally within a `with` block.

    By default the processes are forked from a preloaded interpreter, which is much faster. With `spawn=True` each one
    starts a new interpreter, as it does outside of tests.
    """

    def __call__(
        self, options: PlatformOptions, *, spawn: bool = False
    ) -> AbstractContextManager[LocalPlatform]: ...
