"""The scenarios of the tour in Docker Compose. The stage `compose` runs this file."""

from lab.tour.registry import SCENARIOS
from tests.repository.deploy.compose_helpers import (
    DockerCli,
    compose_project,
)
from tests.repository.deploy.console_visit import sign_in, wait_for_text


def test_the_scenarios_pass_and_leave_a_clean_audit(docker: DockerCli) -> None:
    with compose_project(docker, "dockyard-scenarios", (82, 92)) as project:
        verdicts = project.run_cli("tour", *SCENARIOS)["stops"]
        # The CLI's container cannot stop Redis.
        expected = dict.fromkeys(SCENARIOS, "passed") | {"outbox": "skipped", "tracing": "skipped"}
        assert {item["stop"]: item["verdict"] for item in verdicts} == expected
        with sign_in(
            project.compose("run", "--rm", "-T", "dockyard", "console", "link")
        ) as console:
            console.post(
                "/playground/scenarios", data={"name": "crash-recovery"}
            ).raise_for_status()
            wait_for_text(console, "/playground", "takeovers in the saga log")
            assert " expected " not in console.get("/playground").text
            wait_for_text(console, "/", "All services are healthy.")
        assert project.run_cli("audit", "--settle-seconds", "60")["violations"] == 0
