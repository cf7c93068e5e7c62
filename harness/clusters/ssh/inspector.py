"""Read-only access to ssh hosts: facts about the services that run there, and connections for a target's queries.

`splitbrain look` must show what runs on machines as it does for containers, and change nothing. One script, which takes no input, lists the
listening processes. It runs as root if `sudo -n` allows, because other users cannot see who owns a port. Queries go through the ssh
connection, so services that listen only locally are reached too.
"""

from __future__ import annotations

import contextlib
import json
import os.path
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.clusters.ssh.connection import Connection
from splitbrain.harness.clusters.ssh.forward import PortForward
from splitbrain.harness.clusters.ssh.hosts import parse_hosts
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.detection import instance_for_node
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import ExcludedContainer, Ssh
from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.site import Node

LIST_SERVICES_SCRIPT = r"""
import glob, json, os, re, socket
def address(text):
    packed = b"".join(bytes.fromhex(text[i:i + 8])[::-1] for i in range(0, len(text), 8))
    return socket.inet_ntop(socket.AF_INET if len(packed) == 4 else socket.AF_INET6, packed) if any(packed) else "127.0.0.1"
def read(pid, name):
    try:
        return open("/proc/%d/%s" % (pid, name), "rb").read().decode(errors="replace")
    except OSError:
        return ""
listening, owners = {}, {}
for table in "tcp", "tcp6":
    for line in read(os.getpid(), "net/" + table).splitlines()[1:]:
        fields = line.split()
        if fields[3] == "0A":
            at, port = fields[1].split(":")
            listening[fields[9]] = int(port, 16), address(at)
for link in glob.glob("/proc/[0-9]*/fd/*"):
    try:
        found = re.fullmatch(r"socket:\[(\d+)\]", os.readlink(link))
    except OSError:
        continue
    if found and found[1] in listening:
        port, at = listening[found[1]]
        owners.setdefault(int(link.split("/")[2]), {}).setdefault(port, at)
print("splitbrain-found", json.dumps([
    {"argv": read(pid, "cmdline").rstrip("\0").split("\0"), "env": read(pid, "environ").split("\0"), "ports": ports}
    for pid, ports in sorted(owners.items()) if int((read(pid, "stat").rpartition(")")[2].split() or "00")[1]) not in owners
]))
"""
OUTPUT_PREFIX = "splitbrain-found "
AS_ROOT = 'if [ "$(id -u)" = 0 ] || ! sudo -n true 2>/dev/null; then exec python3 -I -; else exec sudo -n python3 -I -; fi'
SYSTEM_DAEMONS = ("sshd", "systemd", "systemd-resolve", "rpcbind", "dockerd", "containerd")


class ListeningService(NamedTuple):
    """A service: its facts, in the form used for containers, and port -> the address on which it listens."""

    facts: Container
    listens: Mapping[int, str]


class HostServices:
    """The services that listen on the hosts, as `nodes`, with each one's facts in `seen`. `left_out` is always empty."""

    def __init__(self, ssh: Ssh) -> None:
        self.left_out: Sequence[ExcludedContainer] = ()
        self._connections: list[Connection] = []
        self._forwards: dict[tuple[str, int], PortForward] = {}
        try:
            with ThreadPoolExecutor() as pool:
                self._connect([pool.submit(Connection, host, ssh) for host in parse_hosts(ssh.hosts)])
                services_by_host = list(pool.map(list_services, self._connections))
        except BaseException:
            self.close()
            raise
        located = [(host, each) for host, on_host in zip(self._connections, services_by_host, strict=True) for each in on_host]
        self.nodes = [Node(f"n{i + 1}", i, label=each.facts.name, also=(host.host.name,)) for i, (host, each) in enumerate(located)]
        self.seen = {node.name: each.facts for node, (_, each) in zip(self.nodes, located, strict=True)}
        self._services = {node.name: each for node, each in zip(self.nodes, located, strict=True)}

    def _connect(self, opening: Sequence[Future[Connection]]) -> None:
        """Keep every connection that opened, so that it can be closed, and then raise the first error."""
        errors = [error for each in opening if (error := each.exception()) is not None]
        self._connections += [each.result() for each in opening if each.exception() is None]
        if errors:
            raise errors[0]

    async def site(self, instances: Mapping[str, Instance], ports: Mapping[str, int], options: Mapping[str, Any]) -> ClientSite:
        """Return a site on which these instances are reached through ssh."""
        by_name = {name: instance_for_node(instance, self.seen[name]) for name, instance in instances.items()}
        nodes = [msgspec.structs.replace(node, instance=by_name[node.name]) for node in self.nodes if node.name in by_name]
        return ClientSite(nodes, options, self._forwarded_endpoint)

    def _forwarded_endpoint(self, node: Node, port: int) -> tuple[str, int]:
        key = (node.name, port)
        if key not in self._forwards:
            host, service = self._services[node.name]
            self._forwards[key] = PortForward(host.transport, service.listens.get(port, "127.0.0.1"), port)
        return self._forwards[key].listens

    def close(self) -> None:
        """Close the connections."""
        opened: Sequence[Any] = [*self._forwards.values(), *self._connections]
        for each in opened:
            each.close()


@contextlib.contextmanager
def open_hosts(ssh: Ssh) -> Iterator[HostServices]:
    """Open the hosts for a `with` block. Raise SetupError or UsageError if that fails."""
    hosts = HostServices(ssh)
    try:
        yield hosts
    finally:
        hosts.close()


def list_services(connection: Connection) -> list[ListeningService]:
    """Return the services that listen on the host, except standard system daemons. Raise SetupError if the script fails."""
    result = connection.run(["sh", "-c", AS_ROOT], LIST_SERVICES_SCRIPT.encode())
    lines = [line.removeprefix(OUTPUT_PREFIX) for line in result.stdout.splitlines() if line.startswith(OUTPUT_PREFIX)]
    if not lines:
        why = result.stderr.strip().rpartition("\n")[2] or f"python3 exited with code {result.code}"
        raise SetupError(f"cannot list the processes on {connection.host}: {why}", "nothing was touched", "install python3 there")
    services = [_service(connection.host.name, each) for each in json.loads(lines[-1]) if each["argv"][0]]
    return [each for each in services if os.path.basename(each.facts.command[0]).rstrip(":") not in SYSTEM_DAEMONS]


def _service(host: str, process: Mapping[str, Any]) -> ListeningService:
    argv = tuple(
        process["argv"] if len(process["argv"]) > 1 else process["argv"][0].split()
    )  # some processes overwrite their argv with a title
    listens = {int(port): str(address) for port, address in process["ports"].items()}
    env = dict(text.partition("=")[::2] for text in process["env"] if "=" in text)
    return ListeningService(
        Container(name=f"{host}:{min(listens)}", command=argv, processes=(argv,), ports=tuple(sorted(listens)), env=env), listens
    )
