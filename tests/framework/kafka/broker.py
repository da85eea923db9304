"""A temporary Kafka broker with three listeners: without security, with mutual TLS, and with TLS and SASL."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import trustme
from cryptography.hazmat.primitives import serialization

from dockyard_cli.local.child_process import ChildProcessSpec, start_child
from dockyard_cli.local.ports import PortReservations
from dockyard_cli.system import HOST
from tests.support.server_processes import wait_ready

JARS = Path(sys.prefix) / "servers" / "kafka"
JAVA = ("java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{JARS}/*")
USER, PASSWORD = "bridge", "a-password"
START_TIMEOUT_SECONDS = 180.0


class Broker:
    """One node, which keeps its data and its ports when it is killed and started again."""

    def __init__(self, directory: Path) -> None:
        self.ca = trustme.CA()
        # Without a reservation, another test run can take a port while the broker starts or is down.
        self.ports = PortReservations()
        listeners = ("PLAINTEXT", "SSL", "SASL_SSL", "CONTROLLER")
        self.addresses = {name: f"{HOST}:{self.ports.reserve_or_pick(0)}" for name in listeners}
        self.address = self.addresses["PLAINTEXT"]
        self._directory = directory
        self._config = directory / "server.properties"
        self._process: subprocess.Popen[bytes] | None = None
        self._write_config()
        users = [
            f"--add-scram=SCRAM-SHA-{bits}=[name={USER},password={PASSWORD}]" for bits in (256, 512)
        ]
        arguments = [
            "format",
            "--cluster-id=dockyard-test-cluster0",
            f"--config={self._config}",
            *users,
        ]
        subprocess.run(
            [*JAVA, "kafka.tools.StorageTool", *arguments], check=True, capture_output=True
        )

    def start(self) -> None:
        log = self._directory / "kafka.log"
        log.write_text("")
        command = ChildProcessSpec(
            [*JAVA, "kafka.Kafka", str(self._config)], log, signal.SIGKILL, os.environ
        )
        self._process = start_child(command)

        def has_started() -> bool:
            return "Kafka Server started" in log.read_text()

        wait_ready(self._process, has_started, "Kafka", log, timeout_seconds=START_TIMEOUT_SECONDS)

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def _write_config(self) -> None:
        certificate = self.ca.issue_cert(HOST)
        key = serialization.load_pem_private_key(
            certificate.private_key_pem.bytes(), None
        ).private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        (self._directory / "server.pem").write_bytes(key + certificate.cert_chain_pems[0].bytes())
        (self._directory / "ca.pem").write_bytes(self.ca.cert_pem.bytes())
        scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        plain = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_{USER}="{PASSWORD}";'
        settings = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "listeners": ",".join(
                f"{name}://{address}" for name, address in self.addresses.items()
            ),
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{self.addresses['CONTROLLER']}",
            "log.dirs": self._directory / "data",
            "auto.create.topics.enable": "false",
            "group.initial.rebalance.delay.ms": 0,
            # A killed broker can register again after this time.
            "broker.session.timeout.ms": 4000,
            "broker.heartbeat.interval.ms": 500,
            "offsets.topic.replication.factor": 1,
            "offsets.topic.num.partitions": 1,
            "transaction.state.log.replication.factor": 1,
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.min.isr": 1,
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self._directory / "server.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self._directory / "ca.pem",
            "listener.name.ssl.ssl.client.auth": "required",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "listener.name.sasl_ssl.plain.sasl.jaas.config": plain,
            "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": scram,
            "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": scram,
        }
        self._config.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
