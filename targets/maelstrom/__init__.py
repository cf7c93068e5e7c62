"""Programs written for Maelstrom: nodes in any language that read and write messages as JSON lines.

Runs       your program, once for each node, as a real process; the harness carries its messages
Ready      the node has answered init (and topology, for broadcast)
Primary    not known
Options    bin, args, api, latency, latency_dist, loss, topology, first, names, timing, log
Log        what the program writes to stderr
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import shlex
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.errors import Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.core.message import is_client
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.protocols.private_targets import MessageTarget
from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.maelstrom import launch
from splitbrain.harness.maelstrom.caller import Caller, ClientNetwork
from splitbrain.harness.maelstrom.console import KINDS
from splitbrain.harness.maelstrom.links import DISTRIBUTIONS, LinkQuality
from splitbrain.harness.maelstrom.network import MessageNetwork
from splitbrain.harness.maelstrom.pipes import NEWLINE_HINT
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.maelstrom import client
from splitbrain.targets.maelstrom.client import MaelstromClient
from splitbrain.targets.maelstrom.partitions import sample_partitions
from splitbrain.targets.maelstrom.topology import TOPOLOGIES, neighbours


class Api(NamedTuple):
    """One of Maelstrom's workloads: the client class that speaks it, and the name of the corresponding Splitbrain workload."""

    client: type[MaelstromClient]
    workload: str


APIS: Mapping[str, Api] = {
    "echo": Api(client.Echo, "echo"),
    "unique-ids": Api(client.UniqueIds, "unique-ids"),
    "broadcast": Api(client.Broadcast, "set"),
    "g-set": Api(client.GSet, "set"),
    "g-counter": Api(client.Counter, "counter"),
    "pn-counter": Api(client.Counter, "counter"),
    "kafka": Api(client.Kafka, "log"),
    "lin-kv": Api(client.LinKv, "register"),
    "txn-list-append": Api(client.Txn, "list-append"),
    "txn-rw-register": Api(client.Txn, "rw-register"),
}
FINAL_OUTPUT_WAIT_S = 0.4
PROBE_TIMEOUT_S = 0.5  # how long a node may take to answer before it is probed, and then to answer the probe
PROBE_REQUESTS: Mapping[str, Mapping[str, Any]] = {  # requests that change no data; other workloads have a plain read
    "echo": {"type": "echo", "echo": "are you there?"},
    "unique-ids": {"type": "generate"},
    "kafka": {"type": "list_committed_offsets", "keys": ["0"]},
    "lin-kv": {"type": "read", "key": 0},
    "txn-list-append": {"type": "txn", "txn": [["r", 0, None]]},
    "txn-rw-register": {"type": "txn", "txn": [["r", 0, None]]},
}
NODE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,31}")


class Maelstrom(MessageTarget):
    """The target for nodes that speak Maelstrom's protocol."""

    name: ClassVar[str] = "maelstrom"
    title: ClassVar[str] = "programs written for Maelstrom, in any language; see `splitbrain maelstrom test --help`"
    options: ClassVar[Mapping[str, Option]] = {
        "bin": Option("", "path of the node program"),
        "args": Option("", "arguments of the program, quoted as in a shell"),
        "api": Option("lin-kv", "Maelstrom workload that the program implements", choices=tuple(APIS)),
        "latency": Option(0.0, "mean latency between nodes, in ms"),
        "latency_dist": Option("constant", "latency distribution", choices=DISTRIBUTIONS),
        "loss": Option(0.0, "fraction of messages between nodes that are dropped, from 0 to 1"),
        "topology": Option("grid", "neighbour topology sent to the nodes of the broadcast workload", choices=TOPOLOGIES),
        "first": Option(1, "number of the first node", choices=(0, 1)),
        "names": Option("", "comma-separated node names (default: n1, n2, ...)"),
        "timing": Option(
            "splitbrain",
            "fault timing. maelstrom: Maelstrom's partition durations, and no load after the time limit",
            choices=("splitbrain", "maelstrom"),
        ),
        "log": Option("", f"comma-separated logs to copy to the terminal: {', '.join(KINDS)}"),
        "order": Option(1, "random seed for latencies and message loss"),
        "replay": Option("", "message order to replay, as found by --explore"),
        "limits": Option("", "limits on metrics, such as availability=0.99,messages_per_op=30,spread_ms.max=600"),
        "settle": Option(10.0, "seconds that eventually consistent nodes get to converge after the last fault"),
        "ready_timeout": Option(10.0, "timeout for the reply to init, in seconds"),
    }
    apis: ClassVar[Mapping[str, str]] = {name: api.workload for name, api in APIS.items()}  # Maelstrom's workload -> ours
    # Maelstrom's load has no readers and few keys. The final reads of many would distort the messages per operation.
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"register": {"lasting": False}, "list-append": {"readers": False}}
    failover_s: ClassVar[float] = 1.0
    promises: ClassVar[Sequence[Promise]] = (
        Promise(
            (TRANSACTIONS, OBJECTS),
            "",
            "https://github.com/jepsen-io/maelstrom/blob/main/doc/workloads.md",
            "`maelstrom test` checks the same guarantee as Maelstrom for each workload; --consistency-models selects another model for "
            "transactions.",
        ),
    )

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        api = self.api = APIS[self.opt["api"]]
        self.workloads = (api.workload,)  # type: ignore[misc]
        self.settle_s = self.opt["settle"] if api.workload in ("set", "counter", "log") else 0.0
        quality = LinkQuality(self.opt["latency"], self.opt["latency_dist"], self.opt["loss"], self.opt["order"])
        self.fixed_load = self.opt["timing"] == "maelstrom"  # the load is what the command line says, and ends at the time limit
        logged_kinds = [kind for kind in str(self.opt["log"]).split(",") if kind]
        if unknown := [kind for kind in logged_kinds if kind not in KINDS]:
            raise UsageError(f"option log: unknown kind {unknown[0]!r}", way_out=f"choose from -o log={','.join(KINDS)}")
        self.network: MessageNetwork = MessageNetwork(quality, logged_kinds)
        self.network.on_start = self._on_node_start
        self._startup_status: dict[str, str | None] = {}  # node -> why it is not ready; None once it is
        self._all_initialised = asyncio.Event()
        self._starting: dict[str, asyncio.Task[None]] = {}
        self._was_ready: set[str] = set()
        self._first_checked_at: dict[str, float] = {}

    @classmethod
    def judges(cls, options: Mapping[str, Any]) -> list[CheckerSpec]:
        """Return the checker that examines the nodes' messages and enforces the option `limits`."""
        return [CheckerSpec("messages", {"limits": parse_limits(str(options.get("limits", "")))})]

    def node_names(self, count: int) -> list[str]:
        """Return the names from the option `names`, else n1, n2, ... (or n0, n1, ...). Raise UsageError for unusable names."""
        if not self.opt["names"]:
            return [f"n{i + self.opt['first']}" for i in range(count)]
        names = str(self.opt["names"]).split(",")
        for name in names:
            if not NODE_NAME.fullmatch(name):
                raise UsageError(f"invalid node name {name!r}", way_out="use up to 32 letters, digits, - and _, as in n1,n2,n3")
            if is_client(name) or name in self.network.services or names.count(name) > 1:
                raise UsageError(f"{name} is already the name of a client, a service or another node", way_out="use names like n1,n2,n3")
        if len(names) != count:
            raise UsageError(f"{len(names)} node names were given for {count} nodes", way_out=f"use --nodes {len(names)}")
        return names

    def draw_faults(self, plan: Plan, nodes: Sequence[str]) -> tuple[list[dict[str, Any]], list[str]]:
        """Return schedule lines for partitions with Maelstrom's timing, and the other faults, which are sampled as usual."""
        if not self.fixed_load or "partition" not in plan.nemesis or {"default", "all"} & set(plan.nemesis):
            return [], plan.nemesis
        others = [name for name in plan.nemesis if name != "partition"]
        return sample_partitions(plan.seed, plan.interval, plan.time_limit, len(nodes)), others

    def recipe(self) -> Recipe:
        """Return a recipe that only needs Python, for the launcher. Raise UsageError if the node program cannot be started."""
        self.program()
        return Recipe(python=True)

    def program(self) -> str:
        """Return the node program's full path. Raise UsageError if it is missing or not executable."""
        given = str(self.opt["bin"])
        if not given:
            raise UsageError("no node program was given", way_out="add --bin ./node")
        path = Path(given).resolve()
        if not path.is_file():
            message = f"{given} is a directory" if path.is_dir() else f"{given} does not exist"
            raise UsageError(message, way_out="--bin takes a program's path")
        if not os.access(path, os.X_OK):
            raise UsageError(f"{given} is not executable", way_out=f"chmod +x {shlex.quote(given)}")
        return str(path)

    def service(self, node: Node, site: Site) -> Service:
        """Return the command that starts the program through the launcher, which connects it to the message network."""
        launcher = [site.program("python3"), "-I", "-S", str(Path(launch.__file__))]
        return Service([*launcher, str(self.network.folder), node.name, *self.argv()])

    def argv(self) -> list[str]:
        """Return the program and its arguments."""
        return [self.program(), *shlex.split(str(self.opt["args"]))]

    def greetings(self, node: str, nodes: Sequence[str]) -> list[dict[str, Any]]:
        """Return the first requests that a node gets: init and, for broadcast, topology, which is sent once all nodes are initialised."""
        init = {"type": "init", "node_id": node, "node_ids": list(nodes)}
        if self.opt["api"] != "broadcast":
            return [init]
        return [init, {"type": "topology", "topology": neighbours(self.opt["topology"], nodes)}]

    def conduct(self, setup: Any, folder: Path) -> int | None:
        """Replay the stored message order that the option `replay` names. Return None without that option."""
        if not self.opt["replay"]:
            return None
        from splitbrain.harness.maelstrom.explore.record import record_order

        return record_order(setup, folder, self.opt["replay"])

    def client_class(self) -> type:
        """Return the client class for the workload that the nodes implement."""
        return self.api.client

    def client(self, access: Access) -> MaelstromClient:
        """Return a new client in the run's message network."""
        return self.client_in(access, self.network)

    def client_in(self, access: Access, network: ClientNetwork) -> MaelstromClient:
        """Return a new client in the given network."""
        return self.api.client(access, network)

    def _on_node_start(self, node: str) -> None:
        self._startup_status[node] = "it did not answer init"
        if (previous_task := self._starting.get(node)) is not None:
            previous_task.cancel()
        caller = Caller(self.network)
        init, *later_requests = self.greetings(node, list(self.network.nodes))
        self._starting[node] = asyncio.ensure_future(self._initialise_node(node, caller, caller.ask(node, init), later_requests))

    async def _initialise_node(self, node: str, caller: Caller, init_reply: Any, later_requests: Sequence[dict[str, Any]]) -> None:
        """Await the node's reply to init, then send it the remaining startup requests once all nodes have replied."""
        try:
            await init_reply
            for request in later_requests:
                self._startup_status[node] = "it is waiting for the other nodes"
                # The last node to answer init releases all the others.
                if len(self._startup_status) == len(self.network.nodes) and all(
                    status != "it did not answer init" for status in self._startup_status.values()
                ):
                    self._all_initialised.set()
                await self._all_initialised.wait()
                self._startup_status[node] = "it did not answer topology"
                await caller.ask(node, request)
            self._startup_status[node] = None
        except Exception as error:
            self._startup_status[node] = str(error)
        finally:
            caller.close()

    async def ready(self, access: Access) -> str | None:
        """Return None once the node has answered its startup requests, else the reason. Raise SetupError if it never will."""
        node, network = access.node.name, self.network
        status = self._startup_status.get(node, "it was not started")
        if node in self._was_ready:  # it was ready before, so this is a check after a fault
            # With a fixed load no more client requests come, so ask the node. Otherwise its unanswered requests show whether
            # it hangs.
            status = status or (await self._probe(node) if self.fixed_load else network.describe_silence(node)) or None
            return status and f"{status}{network.format_partial_line(node)}{network.format_log_tail(node)}"
        if node in network.first_problems:
            raise SetupError(
                network.first_problems[node], "nothing was run", "write messages to stdout, one JSON object per line, and logs to stderr"
            )
        if status is None:
            self._was_ready.add(node)
            return None
        self._first_checked_at.setdefault(node, time.monotonic())
        pipes = network.nodes.get(node)
        ended = pipes is not None and not pipes.open
        # Give up shortly before the harness would, so that the error can quote the node's log.
        if ended or time.monotonic() > self._first_checked_at[node] + float(self.opt["ready_timeout"]) - FINAL_OUTPUT_WAIT_S:
            await asyncio.sleep(FINAL_OUTPUT_WAIT_S / 2)  # let its last log lines arrive
            message = (
                f"{node} exited before it was ready" if ended else f"{node} was not ready within {self.opt['ready_timeout']:g} s: {status}"
            )
            partial_line = network.format_partial_line(node)
            hint = NEWLINE_HINT if partial_line else f"try it by hand: {self._format_init_command(node)}"
            raise SetupError(f"{message}{partial_line}{network.format_log_tail(node)}", "nothing was run", hint)
        return status

    async def _probe(self, node: str) -> str:
        """Return "" if the node answers clients, else the reason.

        After the load has ended, only a new request can tell a hung node from a request that was lost.
        """
        unanswered = self.network.unanswered
        if unanswered.get(node):
            await asyncio.sleep(PROBE_TIMEOUT_S)
        if unanswered.get(node):
            caller = Caller(self.network)
            try:
                with contextlib.suppress(Definite, Indefinite, TimeoutError):  # an error is an answer too
                    await asyncio.wait_for(caller.ask(node, PROBE_REQUESTS.get(self.opt["api"], {"type": "read"})), PROBE_TIMEOUT_S)
            finally:
                caller.close()
        return f"it left its last {format_count(len(waiting), 'request')} unanswered" if (waiting := unanswered.get(node)) else ""

    def _format_init_command(self, node: str) -> str:
        body = {"type": "init", "msg_id": 1, "node_id": node, "node_ids": [node]}
        line = json.dumps({"src": "c1", "dest": node, "body": body})
        return f"echo '{line}' | {shlex.quote(str(self.opt['bin']))} {self.opt['args']}".rstrip()


def parse_limits(text: str) -> dict[str, float]:
    """Parse the option `limits` (name=number,...). Raise UsageError if it is malformed."""
    limits = {}
    for part in filter(None, text.split(",")):
        name, _, value = part.partition("=")
        try:
            limits[name.strip()] = float(value)
        except ValueError:
            raise UsageError(
                f"option limits: {part!r} is not of the form NAME=NUMBER",
                way_out="for example, -o limits=availability=0.99,messages_per_op=30",
            ) from None
    return limits
