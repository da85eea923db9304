"""The example's Node services as processes that a test can start and kill."""

import os
import socket
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Self

from dockyard_cli.local.ports import free_port
from dockyard_cli.system import HOST
from tests.repository.architecture.source_files import ROOT
from tests.support.waiting import eventually

EXAMPLE = ROOT / "examples/other_languages"


class NodeService:
    """The process `node server.js` in a directory. It keeps its port and its log when it restarts."""

    def __init__(self, directory: Path, environ: Mapping[str, str]) -> None:
        self.port = free_port()
        self.log = directory.with_suffix(".log")
        self._script = directory / "server.js"
        self._environ = {**os.environ, **environ, "HOST": HOST, "PORT": str(self.port)}
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def start(self) -> None:
        """Start the process, and wait until it accepts connections."""
        with self.log.open("ab") as log:
            command = ["node", str(self._script)]
            self._process = subprocess.Popen(command, env=self._environ, stdout=log, stderr=log)

        eventually(self._assert_listening)

    def kill(self) -> None:
        """End the process with SIGKILL."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def _assert_listening(self) -> None:
        with socket.socket() as probe:
            assert probe.connect_ex((HOST, self.port)) == 0, self.log.read_text()
