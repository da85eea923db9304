"""Kubernetes without nodes: its own database, API server and controllers, on this machine."""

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

from dockyard.local.ports import free_port
from libs.topology import HOST
from tests.deploy.external_tools import cache_directory, listening_probe, run_go, run_process

# The newest that requirements/deploy.in asks kubectl for.
VERSION = "1.37.2"
PACKAGES = (
    "go.etcd.io/etcd/server/v3",
    "k8s.io/kubernetes/cmd/kube-apiserver",
    "k8s.io/kubernetes/cmd/kube-controller-manager",
)

Manifest = dict[str, Any]


def build_binaries() -> Path:
    """The directory with the three programs. The first time they are built, which takes up to an hour."""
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
    """Kubernetes is no library: its parts are beside it in its own repository, and have to be named to others."""
    (directory / "go.mod").write_text("module scratch\n")
    go_mod = json.loads(run_go(directory, "mod", "download", "-json", f"k8s.io/kubernetes@v{VERSION}"))["GoMod"]
    parts = [entry["Old"]["Path"] for entry in json.loads(run_go(directory, "mod", "edit", "-json", go_mod))["Replace"]]
    replaced = [f"-replace={part}={part}@v{VERSION.replace('1', '0', 1)}" for part in parts]
    run_go(directory, "mod", "edit", f"-require=k8s.io/kubernetes@v{VERSION}", *replaced)


@dataclass(frozen=True, slots=True)
class KubernetesCluster:
    """What its administrator does with kubectl. Nothing runs in it: `serve` and `finish` say that pods did."""

    kubeconfig: Path

    def kubectl(self, *command: str | Path, warning: str = "") -> str:
        """What it printed. A warning is a failure, unless it is the one that is expected."""
        argv = ["kubectl", f"--kubeconfig={self.kubeconfig}", "--namespace=dockyard", *command]
        result = subprocess.run(argv, capture_output=True, text=True, check=False)
        warned_as_expected = warning in result.stderr if warning else not result.stderr
        assert result.returncode == 0 and warned_as_expected, f"{command}\n{result.stdout}{result.stderr}"
        return result.stdout

    def get_all(self, kinds: str) -> list[Manifest]:
        return list(json.loads(self.kubectl("get", kinds, "--output=json"))["items"])

    def mark_pods_ready(self) -> None:
        """The pods that wait for a node are ready, and have been for longer than anybody wants to wait."""
        ready = {"type": "Ready", "status": "True", "lastTransitionTime": "2000-01-01T00:00:00Z"}
        self._patch_pod_status({"phase": "Running", "conditions": [ready]}, "status.phase=Pending")

    def complete_job(self, job: str) -> None:
        """The pods of this Job have done their work."""
        self._patch_pod_status({"phase": "Succeeded"}, "status.phase!=Succeeded", f"batch.kubernetes.io/job-name={job}")

    def _patch_pod_status(self, status: Manifest, field_selector: str, labels: str = "") -> None:
        pods = self.kubectl(
            "get", "pods", f"--field-selector={field_selector}", f"--selector={labels}", "--output=name"
        )
        for pod in pods.split():
            self.kubectl("patch", pod, "--subresource=status", f"--patch={json.dumps({'status': status})}")


@contextmanager
def run_cluster(bin_dir: Path, directory: Path) -> Iterator[KubernetesCluster]:
    """An empty one until the block ends."""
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
        # Pods would find it here, and this machine's own address is of no use to them.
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
        yield KubernetesCluster(kubeconfig)


def _write_credentials(directory: Path, server: str) -> Path:
    """The key that signs for service accounts, and the administrator's token; returns his configuration of kubectl."""
    key = ec.generate_private_key(ec.SECP256R1())
    (directory / "key.pem").write_bytes(
        key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    )
    token = secrets.token_urlsafe()
    (directory / "tokens").write_text(f"{token},administrator,administrator,system:masters\n")
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        # The API server makes its certificate itself.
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
