"""A runner of `dockyard tx` commands against a coordinator in the test's own process."""

import asyncio
import json
import subprocess
from typing import Any

from tests.support import forked_module_runner
from tests.support.cli_processes import clean_environ

COMMAND_TIMEOUT_SECONDS = 60


class TransactionCliRunner:
    """Test helper that runs the operator's `dockyard tx` commands in a subprocess, against one admin API."""

    def __init__(self, url: str, token: str) -> None:
        self.url = url
        self._environ = clean_environ(DOCKYARD_ADMIN_URL=url, DOCKYARD_TOKEN=token, COLUMNS="200")

    async def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return await asyncio.to_thread(
            forked_module_runner.run,
            "dockyard_cli",
            "tx",
            *arguments,
            environ=self._environ,
            timeout_seconds=COMMAND_TIMEOUT_SECONDS,
        )

    async def run_json(self, *arguments: str) -> dict[str, Any]:
        result = await self.run(*arguments, "--json")
        assert result.returncode == 0, result.stderr
        value: dict[str, Any] = json.loads(result.stdout)
        return value

    async def run_failing(self, code: int, *arguments: str) -> str:
        """Assert that a `dockyard tx` command fails with exit code `code` and one message, with and without `--json`.

        Returns:
            The human-readable error output.
        """
        result = await self.run(*arguments)
        assert (result.returncode, result.stdout) == (code, ""), result.stderr
        json_result = await self.run(*arguments, "--json")
        assert (json_result.returncode, json_result.stdout) == (code, ""), json_result.stderr
        assert json.loads(json_result.stderr)["error"]["detail"] in result.stderr
        return result.stderr.strip()
