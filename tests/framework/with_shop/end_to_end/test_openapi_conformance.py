"""Schemathesis tests that every service conforms to its OpenAPI document, for valid and invalid requests."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from dockyard.http.app import MAX_WAIT_SECONDS
from dockyard_cli.local.platform import LocalPlatform
from shop.service_names import API_SERVICES
from tests.support.platform_client import full_access_headers

# The number of random requests per operation, which the stage `fuzz` sets. By default only the coverage phase runs,
# which tests the boundary values of each schema.
EXAMPLES = int(os.environ.get("DOCKYARD_FUZZ_EXAMPLES", "0"))
GENERATION_OPTIONS = [f"--max-examples={EXAMPLES}"] if EXAMPLES else ["--phases=coverage"]
SEED = os.environ.get("DOCKYARD_SEED", "0")
CHECKS = ["--checks=all", "--exclude-checks=positive_data_acceptance"]
# A request with `Prefer: wait` may take as long as it asks for.
REQUEST_TIMEOUT_SECONDS = MAX_WAIT_SECONDS + 10
HOOKS = Path(__file__).with_name("schemathesis_hooks.py")


@pytest.mark.sweep
@pytest.mark.xdist_group("documents")
@pytest.mark.parametrize("urls_attribute", ["urls", "admin_urls"])
@pytest.mark.parametrize("service", API_SERVICES)
def test_a_service_conforms_to_its_openapi_document(
    fuzz_platform: LocalPlatform, service: str, urls_attribute: str, tmp_path: Path
) -> None:
    url = getattr(fuzz_platform, urls_attribute)[service]
    credentials = full_access_headers(fuzz_platform, service)
    # Schemathesis also sends requests without credentials, but removes the header only if it has this spelling.
    credentials["Authorization"] = credentials.pop("authorization")
    headers = [f"--header={name}: {value}" for name, value in credentials.items()]
    run = subprocess.run(
        [
            Path(sys.executable).with_name("schemathesis"),
            *(
                "run",
                f"{url}/openapi.json",
                *headers,
                *CHECKS,
                *GENERATION_OPTIONS,
                f"--seed={SEED}",
                f"--request-timeout={REQUEST_TIMEOUT_SECONDS}",
            ),
            *(
                "--generation-database=none",
                "--continue-on-failure",
                "--warnings=off",
                "--no-color",
            ),
        ],
        cwd=tmp_path,
        env={**os.environ, "SCHEMATHESIS_HOOKS": str(HOOKS)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert run.returncode == 0, run.stdout + run.stderr
