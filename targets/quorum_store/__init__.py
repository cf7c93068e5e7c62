"""quorum_store: Splitbrain's own replicated store: the patterns of Dynamo and its successors, each with a switch.

Runs       the program in quorum_runtime/ and node/ on each node (only Python's standard library); any node serves any request
Ready      the node reaches as many replicas as a request needs
Primary    none: every node coordinates
Options    mode=lww (N, R, W per request, last write wins) | abd (atomic registers by majorities) | paxos (with cas); the
           switches are in patterns.py
Promises   abd, paxos: linearizable, under every fault; lww: only what R, W, the stamps and the patterns that are on guarantee
Log        stderr: recovered entries at each start, refused requests
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any, ClassVar

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.private_targets import Quorum, TeachingStore
from splitbrain.harness.core.protocols.promise import OBJECTS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target_records import Limitations
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.quorum_runtime import program_files, start_command
from splitbrain.targets.quorum_runtime.levels import nodes_for_key, replicas_for_level
from splitbrain.targets.quorum_runtime.ring import Ring
from splitbrain.targets.quorum_store.client import PORT, QuorumClient
from splitbrain.targets.quorum_store.patterns import options as pattern_options
from splitbrain.targets.quorum_store.patterns import pattern_config, select_client

SETTLED_ROUNDS = 6  # number of full repairs after which every difference has been repaired
PATTERN_FOLDER = Path(__file__).parent / "node"
LEVELS = ("", "LOCAL", "ONE", "TWO", "THREE", "QUORUM", "ALL")


@cache
def _ring(*names: str) -> Ring:
    return Ring(list(names))


def _level(write: str, read: str, **more: Any) -> dict[str, Any]:
    return {"mode": "lww", "write_level": write, "read_level": read, **more}


class QuorumStore(TeachingStore):
    """The quorum_store target, for any cluster that has Python."""

    name: ClassVar[str] = "quorum_store"
    title: ClassVar[str] = "Splitbrain's own replicated store: Dynamo-style quorums (lww) or atomic registers (abd)"
    options: ClassVar[Mapping[str, Option]] = {
        "mode": Option(
            "abd",
            "replication protocol. lww: last write wins; abd: atomic registers with majority quorums; paxos: registers with "
            "compare-and-set",
            ("lww", "abd", "paxos"),
        ),
        "n": Option(0, "replication factor; keys are placed by consistent hashing; 0: all nodes"),
        "r": Option(0, "read quorum (lww); 0: a majority of n"),
        "w": Option(0, "write quorum (lww); 0: a majority of n"),
        "read_level": Option("", "read quorum as a consistency level: LOCAL, ONE, TWO, THREE, QUORUM, ALL", LEVELS),
        "write_level": Option("", "write quorum as a consistency level", LEVELS),
        "stamps": Option(
            "wall", "clock that orders writes (lww): wall clock, Lamport clock or hybrid logical clock", ("wall", "lamport", "hlc")
        ),
        "fsync": Option(
            "always",
            "fsync policy. always: sync before each acknowledgement; never: leave flushing to the Linux kernel",
            ("always", "never"),
        ),
        "timeout": Option(1.0, "request timeout of a node, in seconds; keep it below --op-timeout"),
        **pattern_options(),
    }
    workloads = ("register", "set")
    # A quorum read of a set is not a snapshot.
    workload_options: ClassVar[Mapping[str, Mapping[str, Any]]] = {"set": {"readers": False}}
    ports: ClassVar[Mapping[str, int]] = {"client": PORT}
    failover_s: ClassVar[float] = 1.0
    elections: ClassVar[bool] = False
    settle_s: float = 4.0  # hints and repairs need some time after the heal
    matrix: ClassVar[Path] = Path(__file__).parent / "matrix"
    promises: ClassVar[Sequence[Promise]] = (
        Promise(
            OBJECTS,
            "linearizable",
            "docs/reference/patterns.md",
            "Registers are linearizable under every fault. A quorum read of a set is not a snapshot: use -w snapshots=false.",
            {"mode": ("abd", "paxos")},
        ),
        Promise(
            OBJECTS,
            "linearizable",
            "docs/reference/patterns.md",
            "Last-write-wins guarantees only what R, W and the enabled patterns give. A run reports each departure from the strongest "
            "model, to show what a pattern is for; each pattern's file names its own model.",
        ),
    )
    levels: ClassVar[Mapping[str, Mapping[str, Any]]] = {  # names: write-read; on three nodes TWO is QUORUM, and THREE is ALL
        "local-local": _level("LOCAL", "LOCAL", repair=1.0),  # without a repair a write would never leave its node
        **{
            f"{write}-{read}".lower(): _level(write, read, trips=True)
            for write, read in (
                ("ONE", "ONE"), ("ONE", "QUORUM"), ("ONE", "ALL"), ("QUORUM", "ONE"), ("QUORUM", "QUORUM"), ("ALL", "ONE"), ("ALL", "ALL"),
            )
        },
        "abd": {"mode": "abd"},
        "paxos": {"mode": "paxos"},
    }  # fmt: skip

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self.settle_s = max(4.0, SETTLED_ROUNDS * self.opt["repair"])
        if self.opt["timeout"] <= 0:
            raise UsageError(f"timeout={self.opt['timeout']:g} must be positive", way_out="give a number of seconds, such as -o timeout=1")
        if self.opt["mode"] != "lww" and any(self.opt[name] for name in ("r", "w", "read_level", "write_level")):
            raise UsageError(
                f"mode {self.opt['mode']} always uses majorities; r, w and levels are for mode lww",
                way_out="omit them, or use -o mode=lww",
            )

    def limitations(self) -> Limitations:
        """Return which option gives up durability, if any."""
        loss = "with -o fsync=never, a power cut may lose acknowledged writes"
        return Limitations(write_loss=loss if self.opt["fsync"] == "never" else "")

    async def read_server_risks(self, access: Access) -> list[Risk]:
        """Return the risk of quorums that need not overlap, unless consistency levels take the place of r and w."""
        if self.opt["read_level"] or self.opt["write_level"]:
            return []
        quorum = Quorum(**self._quorums(len(access.site.nodes)))
        if quorum.r + quorum.w > quorum.n:
            return []
        says = f"r={quorum.r} and w={quorum.w} of {quorum.n} replicas need not overlap, so a read can miss a write"
        cost = f"each operation needs {quorum.n // 2 + 1} replicas, and up to two round trips"
        return [Risk(("stale-read",), says, "Use majorities, and order writes without clocks", ("mode=abd", "r=0", "w=0"), cost)]

    def recipe(self) -> Recipe:
        """Return Python and the files of the node's program."""
        return Recipe(python=True, files=program_files(PATTERN_FOLDER))

    def service(self, node: Node, site: Site) -> Service:
        """Return the node's program with its configuration."""
        config = {
            "node": node.name,
            "cluster": site.run_id,
            "listen": [site.listen(node), PORT],
            "peers": {other.name: [site.address(other), PORT] for other in site.nodes},
            "data": site.data(node),
            **{name: self.opt[name] for name in ("timeout", "stamps", "fsync")},
            **self._quorums(len(site.nodes)),
            **pattern_config(self.opt),
        }
        return Service(start_command(node, site, "registers.py"), files={"node.json": json.dumps(config, indent=1)})

    def _quorums(self, nodes: int) -> dict[str, int]:
        n = self.opt["n"] or nodes
        r, w = (self.opt[name] or n // 2 + 1 for name in ("r", "w"))
        if not (1 <= n <= nodes and 1 <= r <= n and 1 <= w <= n):
            raise UsageError(
                f"n={n}, r={r}, w={w} are invalid for {nodes} nodes", way_out="choose values with 1 <= r <= n, 1 <= w <= n and n <= --nodes"
            )
        return {"n": n, "r": r, "w": w}

    def client_class(self) -> type:
        """Return the client for the active patterns: Register, Set and Replica, or the capabilities that replace them."""
        return select_client(self.opt)

    def holders(self, key: str, nodes: Sequence[Node]) -> Sequence[str] | None:
        """Return the next n nodes on the ring, or None for attached containers, whose names on the ring may differ."""
        names = [node.name for node in nodes]
        if self.opt["n"] in (0, len(names)):
            return names
        return None if any(node.label for node in nodes) else nodes_for_key(_ring(*names), key, self.opt["n"])

    async def figures(self, access: Access) -> Mapping[str, Any]:
        """Return the counters of the node's patterns, the number of messages that it sent to other nodes, and its loaded files."""
        client = QuorumClient(access)
        try:
            await client.open()
            status = await client.status()
        finally:
            await client.close()
        return {**{name: status[name] for name in ("messages", "files", "trips") if name in status}, **status["counts"]}

    def quorum(self, nodes: int) -> Quorum | None:
        """Return the quorum sizes in mode lww, or None in other modes and for LOCAL, which uses no quorum."""
        opt = self.opt
        if opt["mode"] != "lww" or "LOCAL" in (opt["read_level"], opt["write_level"]):
            return None
        sizes = self._quorums(nodes)
        r, w = (replicas_for_level(opt[f"{f}_level"], sizes["n"]) or sizes[f[0]] for f in ("read", "write"))
        return Quorum(sizes["n"], r, w)

    async def ready(self, access: Access) -> str | None:
        """Return None if this node reaches the replicas that a request needs; otherwise the reason."""
        client = QuorumClient(access)
        try:
            await client.open()
            status = await client.status()
        except (OSError, asyncio.IncompleteReadError) as error:
            return f"status: {str(error) or name_error(error)}"
        finally:
            await client.close()
        return None if status["ready"] else str(status["says"])
