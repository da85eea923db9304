"""Access to the secrets, commands and workflows with which a checkout is deployed."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import yaml

ROOT = Path(__file__).parents[3]


def create_secrets(directory: Path, *options: str, cwd: Path = ROOT) -> Path:
    """Run `dockyard secrets create` for the system in `cwd`, and return the directory."""
    command = [sys.executable, "-m", "dockyard_cli", "secrets", "create", str(directory), *options]
    subprocess.run(command, cwd=cwd, stdout=subprocess.DEVNULL, check=True)
    return directory


def copy_checkout(directory: Path) -> Path:
    """Copy to a directory what the documented Kubernetes commands need, and return it."""
    shutil.copytree(ROOT / "k8s", directory / "k8s", ignore=shutil.ignore_patterns("secrets"))
    shutil.copy(ROOT / "dockyard.toml", directory)
    for name in (".venv", "libs", "services", "lab"):
        (directory / name).symlink_to(ROOT / name)
    return directory


def readme_commands(containing: str, root: Path = ROOT) -> str:
    """Return the one block of shell commands in k8s/README.md that contains a text."""
    blocks = re.findall(r"```sh\n(.*?)```", (root / "k8s/README.md").read_text(), re.DOTALL)
    (block,) = (block for block in blocks if containing in block)
    return str(block)


def workflow_scripts(job: str) -> list[str]:
    """Return the scripts of a job of the GitHub workflow, without those that run only after a failure."""
    steps = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"][job]["steps"]
    return [step["run"] for step in steps if "run" in step and "if" not in step]
