"""A kubectl and Helm client for tests, and a real single-node Kubernetes cluster, isolated in Linux namespaces."""

import json
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.repository.deploy.compose_helpers import DockerCli
from tests.repository.deploy.external_tools import eventually

NODE_SCRIPT = Path(__file__).with_name("kubernetes_node.sh")
NODE_PROGRAMS = (
    "kubelet",
    "kubectl",
    "etcd",
    "coredns",
    "host-local",
    "containerd",
    "ctr",
    "runc",
    "iptables",
    "ip",
)
NAMESPACES = ("--net", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc")
# The tag of the images that the tests build and run.
VERSION = os.environ.get("DOCKYARD_VERSION", "local")
PAUSE_IMAGE = "dockyard-pause:local"
START_TIMEOUT_SECONDS = 300.0
COMMAND_TIMEOUT_SECONDS = 900.0

Manifest = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Cluster:
    """A client for one namespace. Each command has the options that select the cluster."""

    command: tuple[str, ...]
    helm_command: tuple[str, ...]
    namespace: str = "dockyard"

    def run(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        command = [*self.command, f"--namespace={self.namespace}", *arguments]
        return subprocess.run(
            command, capture_output=True, text=True, check=False, timeout=COMMAND_TIMEOUT_SECONDS
        )

    def kubectl(self, *arguments: str | Path) -> str:
        """Run kubectl and return its output. Fail on an error or a warning."""
        result = self.run(*arguments)
        assert result.returncode == 0 and not result.stderr, (
            f"{arguments}\n{result.stdout}{result.stderr}\n{self.describe()}"
        )
        return result.stdout

    def run_script(self, script: str, cwd: Path) -> None:
        """Run shell commands in which `kubectl` and `helm` use this cluster. Fail on an error."""
        commands = {"kubectl": self.command, "helm": self.helm_command}
        functions = "".join(
            f'{name}() {{ command {shlex.join(words)} "$@"; }}\n'
            for name, words in commands.items()
        )
        script = f'PATH="$PWD/.venv/bin:$PATH"\n{functions}{script}'
        result = subprocess.run(
            ["sh", "-ec", script], cwd=cwd, capture_output=True, text=True, check=False
        )
        assert result.returncode == 0, (
            f"{script}\n{result.stdout}{result.stderr}\n{self.describe()}"
        )

    def describe(self) -> str:
        return self.run("get", "pods").stdout + self.run("events", "--types=Warning").stdout

    def get_all(self, *arguments: str) -> list[Manifest]:
        return list(json.loads(self.kubectl("get", *arguments, "--output=json"))["items"])


def find_missing_for_node() -> list[str]:
    """Return what `run_node` needs and this machine does not have."""
    return [name for name in NODE_PROGRAMS if not shutil.which(name)] + (
        [] if os.geteuid() == 0 else ["root"]
    )


@contextmanager
def run_node(
    docker: DockerCli, server_images: Collection[str], system: str = "dockyard"
) -> Iterator[Cluster]:
    """Run a Kubernetes node for the duration of a `with` block, with images of the Docker engine.

    Args:
        docker: The client of that engine.
        server_images: The third-party images.
        system: The name of the system's own images, and of its namespace.
    """
    images = [f"{system}:{VERSION}", f"{system}-tools:{VERSION}", *server_images]
    # Every pod needs a sandbox container that only waits. The node cannot pull the usual one.
    dockerfile = f'FROM {system}:{VERSION}\nENTRYPOINT ["sleep", "infinity"]\n'.encode()
    subprocess.run(
        [docker.client, "build", "--quiet", f"--tag={PAUSE_IMAGE}", "-"],
        input=dockerfile,
        check=True,
    )
    with tempfile.TemporaryDirectory(prefix="dockyard-node-") as name:
        directory = Path(name)
        process = subprocess.Popen(
            ["unshare", *NAMESPACES, NODE_SCRIPT, directory.name], cwd=directory
        )
        try:
            enter = ("nsenter", f"--target={process.pid}", "--net")
            config = f"--kubeconfig={directory}/kubeconfig"
            cluster = Cluster((*enter, "kubectl", config), (*enter, "helm", config), system)

            def is_ready() -> bool:
                assert process.poll() is None, f"the node has stopped\n{_read_logs(directory)}"
                return cluster.run("wait", "--for=condition=Ready", "node/node").returncode == 0

            assert eventually(is_ready, START_TIMEOUT_SECONDS), (
                f"the node is not ready\n{_read_logs(directory)}"
            )
            archive = directory / "images.tar"
            docker.run("save", f"--output={archive}", PAUSE_IMAGE, *images)
            ctr = ["ctr", f"--address={directory}/containerd.sock", "--namespace=k8s.io"]
            subprocess.run([*ctr, "images", "import", archive], check=True)
            yield cluster
        finally:
            process.kill()
            process.wait()
            assert eventually(lambda: _remove_cgroups(directory.name)), (
                "the node's processes are still running"
            )


def _read_logs(directory: Path) -> str:
    return "\n".join(f"{log.name}:\n{log.read_text()[-2000:]}" for log in directory.glob("logs/*"))


def _remove_cgroups(name: str) -> bool:
    """Remove a control group and its children from every hierarchy. Return false if one still has a process."""
    root = Path("/sys/fs/cgroup")
    try:
        for group in (root / name, *root.glob(f"*/{name}")):
            for path, _, _ in os.walk(group, topdown=False):
                Path(path).rmdir()
    except OSError:
        return False
    return True
