"""A local Kubernetes control plane for tests: etcd, the API server and the controllers, without nodes."""

import json
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from dockyard_cli import HOST
from dockyard_cli.local.ports import free_port
from tests.deploy.external_tools import cache_directory, listening_probe, run_go, run_process

# Matches the kubectl version in requirements/deploy.in.
VERSION = "1.37.2"
PACKAGES = (
    "go.etcd.io/etcd/server/v3",
    "k8s.io/kubernetes/cmd/kube-apiserver",
    "k8s.io/kubernetes/cmd/kube-controller-manager",
)

Manifest = dict[str, Any]


def build_binaries() -> Path:
    """Return the directory with the Kubernetes control plane binaries. The first call builds them, in up to an hour."""
    module = cache_directory(f"kubernetes-{VERSION}")
    bin_dir = module / "bin"
    if not bin_dir.exists():
        _write_module(module)
        _, minor, _ = VERSION.split(".")
        version_info = {"gitVersion": f"v{VERSION}", "gitMajor": "1", "gitMinor": minor}
        flags = " ".join(f"-X k8s.io/component-base/version.{name}={value}" for name, value in version_info.items())
        (module / "new").mkdir(exist_ok=True)
        run_go(module, "build", "-mod=mod", f"-ldflags=-s -w {flags}", "-o", "new/", *PACKAGES)
        (module / "new").rename(bin_dir)
    return bin_dir


def _write_module(directory: Path) -> None:
    """Write a go.mod file that can build Kubernetes as a dependency.

    Kubernetes replaces its staging modules with local paths, so a dependent module must map them to released versions.
    """
    (directory / "go.mod").write_text("module scratch\n")
    go_mod = json.loads(run_go(directory, "mod", "download", "-json", f"k8s.io/kubernetes@v{VERSION}"))["GoMod"]
    parts = [entry["Old"]["Path"] for entry in json.loads(run_go(directory, "mod", "edit", "-json", go_mod))["Replace"]]
    replaced = [f"-replace={part}={part}@v{VERSION.replace('1', '0', 1)}" for part in parts]
    run_go(directory, "mod", "edit", f"-require=k8s.io/kubernetes@v{VERSION}", *replaced)


@dataclass(frozen=True, slots=True)
class KubectlClient:
    """A kubectl client for a test cluster that has no nodes.

    No pod ever runs. `mark_pods_ready` and `complete_job` set the status that a kubelet would report.
    """

    kubeconfig: Path

    def kubectl(self, *command: str | Path, warning: str = "") -> str:
        """Run kubectl and return its output. Fail on any warning, unless `warning` names the expected one."""
        argv = ["kubectl", f"--kubeconfig={self.kubeconfig}", "--namespace=dockyard", *command]
        result = subprocess.run(argv, capture_output=True, text=True, check=False)
        warned_as_expected = warning in result.stderr if warning else not result.stderr
        assert result.returncode == 0 and warned_as_expected, f"{command}\n{result.stdout}{result.stderr}"
        return result.stdout

    def get_all(self, kinds: str) -> list[Manifest]:
        return list(json.loads(self.kubectl("get", kinds, "--output=json"))["items"])

    def mark_pods_ready(self) -> None:
        """Mark all pending pods as ready since long ago, so that `minReadySeconds` has already passed."""
        ready = {"type": "Ready", "status": "True", "lastTransitionTime": "2000-01-01T00:00:00Z"}
        self._patch_pod_status({"phase": "Running", "conditions": [ready]}, "status.phase=Pending")

    def complete_job(self, job: str) -> None:
        """Mark the pods of a Kubernetes Job as succeeded."""
        self._patch_pod_status({"phase": "Succeeded"}, "status.phase!=Succeeded", f"batch.kubernetes.io/job-name={job}")

    def _patch_pod_status(self, status: Manifest, field_selector: str, labels: str = "") -> None:
        pods = self.kubectl(
            "get", "pods", f"--field-selector={field_selector}", f"--selector={labels}", "--output=name"
        )
        for pod in pods.split():
            self.kubectl("patch", pod, "--subresource=status", f"--patch={json.dumps({'status': status})}")


@contextmanager
def run_cluster(bin_dir: Path, directory: Path) -> Iterator[KubectlClient]:
    """Run an empty Kubernetes control plane for the duration of a `with` block."""
    database, peers, api, controllers = (free_port() for _ in range(4))
    kubeconfig = _write_credentials(directory, f"https://{HOST}:{api}")
    etcd = [
        f"{bin_dir}/server",
        f"--data-dir={directory}/etcd",
        f"--listen-client-urls=http://{HOST}:{database}",
        f"--advertise-client-urls=http://{HOST}:{database}",
        f"--listen-peer-urls=http://{HOST}:{peers}",
    ]
    apiserver = [
        f"{bin_dir}/kube-apiserver",
        f"--bind-address={HOST}",
        f"--secure-port={api}",
        f"--cert-dir={directory}",
        f"--etcd-servers=http://{HOST}:{database}",
        f"--token-auth-file={directory}/tokens",
        "--anonymous-auth=false",
        "--authorization-mode=RBAC",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-account-key-file={directory}/key.pem",
        f"--service-account-signing-key-file={directory}/key.pem",
        "--service-cluster-ip-range=10.0.0.0/24",
        # Do not publish the API server's endpoint: pods could not use a loopback address.
        "--endpoint-reconciler-type=none",
    ]
    manager = [
        f"{bin_dir}/kube-controller-manager",
        f"--bind-address={HOST}",
        f"--secure-port={controllers}",
        f"--cert-dir={directory}",
        f"--kubeconfig={kubeconfig}",
        f"--service-account-private-key-file={directory}/key.pem",
        "--leader-elect=false",
    ]
    with (
        run_process(etcd, directory / "etcd.log", listening_probe(database)),
        run_process(apiserver, directory / "apiserver.log", lambda: _is_ready(kubeconfig)),
        run_process(manager, directory / "manager.log", listening_probe(controllers)),
    ):
        yield KubectlClient(kubeconfig)


def _write_credentials(directory: Path, server: str) -> Path:
    """Write the service account signing key, an admin token and a kubeconfig, and return the kubeconfig's path."""
    key = ec.generate_private_key(ec.SECP256R1())
    (directory / "key.pem").write_bytes(
        key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    )
    token = secrets.token_urlsafe()
    (directory / "tokens").write_text(f"{token},administrator,administrator,system:masters\n")
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        # The API server generates a self-signed certificate.
        "clusters": [
            {"name": "test", "cluster": {"server": server, "certificate-authority": f"{directory}/apiserver.crt"}}
        ],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    (directory / "kubeconfig").write_text(yaml.safe_dump(config))
    return directory / "kubeconfig"


def _is_ready(kubeconfig: Path) -> bool:
    command = ["kubectl", f"--kubeconfig={kubeconfig}", "get", "--raw=/readyz"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0
