"""A real Kafka broker from KAFKA_HOME, and a stand-in that replays its recorded answers.

An answer is stored under a digest of its request, so a replay accepts only the very bytes that the real broker has accepted.
"""

import asyncio
import contextlib
import hashlib
import os
import socket
import subprocess
import time
from functools import partial

from kafka.protocol.api_key import ApiKey

LISTENERS = ("PLAINTEXT", "SASL", "CONTROLLER")
BROKER_ID = 7
PASSWORD = "test-password"
START_TIMEOUT_S = 180


def _build_settings(ports):
    security = "org.apache.kafka.common.security"
    users = f'user_owner="{PASSWORD}" user_guest="{PASSWORD}"'
    return {
        "node.id": BROKER_ID,
        "process.roles": "broker,controller",
        "controller.quorum.voters": f"{BROKER_ID}@127.0.0.1:{ports['CONTROLLER']}",
        "controller.listener.names": "CONTROLLER",
        "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items()),
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        "listener.name.sasl.plain.sasl.jaas.config": f"{security}.plain.PlainLoginModule required {users};",
        "listener.name.sasl.scram-sha-256.sasl.jaas.config": f"{security}.scram.ScramLoginModule required;",
        "listener.name.sasl.scram-sha-512.sasl.jaas.config": f"{security}.scram.ScramLoginModule required;",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS;User:owner",
        "log.dirs": "data",
        "log.cleaner.dedupe.buffer.size": 1 << 22,
        "log.cleanup.policy": "compact",  # the client must cope with such defaults
        "compression.type": "lz4",
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.num.partitions": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
        "group.initial.rebalance.delay.ms": 0,
    }


@contextlib.contextmanager
def run_broker(folder):
    """Start one broker on loopback, and yield the port of each listener."""
    with contextlib.ExitStack() as stack:
        ports = {name: stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for name in LISTENERS}
    (folder / "server.properties").write_text("".join(f"{name}={value}\n" for name, value in _build_settings(ports).items()))
    libraries = os.path.abspath(os.environ["KAFKA_HOME"]) + "/libs/*"
    java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", libraries]
    logins = [f"--add-scram=SCRAM-SHA-{bits}=[name=owner,password={PASSWORD}]" for bits in (256, 512)]
    formatting = ["kafka.tools.StorageTool", "format", "-t", "c3BsaXRicmFpbi1rYWZrYQ", "-c", "server.properties", *logins]
    subprocess.run([*java, *formatting], cwd=folder, check=True)
    with subprocess.Popen([*java, "kafka.Kafka", "server.properties"], cwd=folder) as process:
        try:
            deadline = time.monotonic() + START_TIMEOUT_S
            while not all(map(_is_listening, ports.values())):
                assert process.poll() is None and time.monotonic() < deadline, "the broker did not start"
                time.sleep(0.2)
            yield ports
        finally:
            process.kill()


def _is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


async def _read_frame(reader):
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))


def _write_frame(writer, body):
    writer.write(len(body).to_bytes(4) + body)


class Recording:
    """With a broker's ports, it passes requests on and notes the answers. Without, it gives them in order, and repeats the last."""

    def __init__(self, answers, broker_ports=None):
        self.answers, self._broker_ports = answers, broker_ports
        self.unknown_requests = []

    @contextlib.asynccontextmanager
    async def listen(self):
        async with contextlib.AsyncExitStack() as stack:
            ports = {}
            for name in LISTENERS:
                server = await asyncio.start_server(partial(self._serve, name), "127.0.0.1", 0)
                stack.callback(server.close)
                ports[name] = server.sockets[0].getsockname()[1]
            yield ports

    async def _serve(self, listener, reader, writer):
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError, EOFError, asyncio.CancelledError):
            stack.callback(writer.close)
            if self._broker_ports:
                broker = await asyncio.open_connection("127.0.0.1", self._broker_ports[listener])
                stack.callback(broker[1].close)
            while True:
                request = await _read_frame(reader)
                correlation_id = request[4:8]
                digest = hashlib.sha256(request[:4] + request[8:]).hexdigest()[:8]
                key = f"{listener} {ApiKey(int.from_bytes(request[:2])).name} {digest}"
                answer = await self._record(key, request, *broker) if self._broker_ports else self._replay(key)
                if not answer:  # the broker closed the connection
                    return
                _write_frame(writer, correlation_id + answer)

    async def _record(self, key, request, reader, writer):
        _write_frame(writer, request)
        try:
            answer = (await _read_frame(reader))[4:]
        except (OSError, EOFError):
            answer = b""
        self.answers.setdefault(key, []).append(answer.hex())
        return answer

    def _replay(self, key):
        if key not in self.answers:
            self.unknown_requests.append(key)
            return b""
        answers = self.answers[key]
        return bytes.fromhex(answers.pop(0) if len(answers) > 1 else answers[0])
