"""order_service: a shop's application over three independent Redis servers; each pattern in its code has a switch.

Runs       n1 to n3: redis-server, role `db`, each standalone; all other nodes: the program in app/, role `app` (only Python's standard
           library)
Ready      a database answers; an instance of the application reaches as many databases as a request needs
Primary    none: every instance can sell every offer
Options    the switches are in patterns.py; by default every pattern but the digests and the skew monitor is on
Promises   no unit sold twice, no acknowledged order or change lost, no order after an offer's end (targets/order_service/README.md)
Log        the database's own log; for an instance refused requests and clock alarms
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.protocols.capabilities import Client
from splitbrain.harness.core.protocols.private_targets import Quorum, TeachingStore
from splitbrain.harness.core.protocols.promise import OBJECTS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.protocols.target_records import Limitations
from splitbrain.harness.core.settings.options import Option
from splitbrain.targets.order_service.app.database import RedisError
from splitbrain.targets.order_service.client import DatabaseClient, OrderClient
from splitbrain.targets.order_service.patterns import OPTIONS, pattern_config
from splitbrain.targets.quorum_runtime import program_files, start_command
from splitbrain.targets.quorum_store.client import PORT

PATTERN_FOLDER = Path(__file__).parent / "app"
DATABASES = 3
DATABASE, APPLICATION = "db", "app"
TIMEOUT_S = 1.0  # timeout of a request; below the default --op-timeout
SETTLED_ROUNDS = 4  # number of full repairs after which some instance that reached all databases has seen every difference


class OrderService(TeachingStore):
    """The shop on any cluster that has Python and Redis."""

    name: ClassVar[str] = "order_service"
    title: ClassVar[str] = "a shop application on three plain Redis servers that implements the replication patterns itself"
    options: ClassVar[Mapping[str, Option]] = OPTIONS
    workloads: ClassVar[Sequence[str]] = ("orders",)
    ports: ClassVar[Mapping[str, int]] = {"client": PORT}  # databases use the same port, since nothing else runs on their node
    min_nodes: ClassVar[int] = DATABASES + 2
    spread: ClassVar[str] = "n1 to n3 are databases; the other nodes, at least two, are application instances"
    elections: ClassVar[bool] = False
    settle_s: float = 4.0
    matrix: ClassVar[Path] = Path(__file__).parent / "matrix"
    promises: ClassVar[Sequence[Promise]] = (
        Promise(
            OBJECTS,
            "linearizable",
            "targets/order_service/README.md",
            "With the default patterns no unit is sold twice, no order is accepted after an offer closes, and a read shows everything "
            "that was acknowledged before it. Reads are not compared with each other.",
        ),
    )

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self.configured = pattern_config(options)
        self.settle_s = max(4.0, SETTLED_ROUNDS * options["repair"])

    def role(self, index: int) -> str:
        """Return the node's role: the first three nodes are databases."""
        return DATABASE if index < DATABASES else APPLICATION

    def serves(self, node: Node) -> bool:
        """Return True for instances of the application; clients do not connect to the databases."""
        return node.role == APPLICATION

    def limitations(self) -> Limitations:
        """Return which option gives up durability, if any."""
        loss = "without -o appendfsync=always, a crash may lose acknowledged writes"
        return Limitations(write_loss="" if self.opt["appendfsync"] == "always" else loss)

    def recipe(self) -> Recipe:
        """Return Debian's Redis (its server is a symlink into redis-tools), Python, and the application's files."""
        return Recipe(apt=("redis-server", "redis-tools"), python=True, files=program_files(PATTERN_FOLDER), binaries=("redis-server",))

    def service(self, node: Node, site: Site) -> Service:
        """Return the service of a database, or of an instance of the application."""
        if node.role == DATABASE:
            basics = {"port": PORT, "bind": site.listen(node), "dir": site.data(node), "protected-mode": "no", "daemonize": "no"}
            persistence = {"appendonly": "yes", "appendfsync": self.opt["appendfsync"], "save": ""}
            argv = [
                site.program("redis-server"),
                *(str(word) for name, value in {**basics, **persistence}.items() for word in (f"--{name}", value)),
            ]
            return Service(argv, env={"LC_ALL": "C"})  # report.py and digests.py need the same text order everywhere: byte order
        databases = [other for other in site.nodes if other.role == DATABASE]
        config = {
            "node": node.name,
            "cluster": site.run_id,
            "listen": [site.listen(node), PORT],
            "peer": "database",
            "peers": {other.name: [site.address(other), PORT] for other in databases},
            "data": site.data(node),
            "timeout": TIMEOUT_S,
            "fsync": "always",
            "n": DATABASES,
            **{name: self.opt[name] for name in ("r", "w", "stamps")},
            **self.configured,
        }
        return Service(start_command(node, site, "orders.py"), files={"node.json": json.dumps(config, indent=1)})

    def client_class(self) -> type:
        """Return the application's client, which has the Orders capability."""
        return OrderClient

    def client(self, access: Access) -> Client:
        """Return the application's client, or for a database, a Replica client that reads its data."""
        return DatabaseClient(access) if access.node.role == DATABASE else OrderClient(access)

    def holders(self, key: str, nodes: Sequence[Node]) -> Sequence[str]:
        """Return all databases, since each holds every offer."""
        return [node.name for node in nodes if node.role == DATABASE]

    def quorum(self, nodes: int) -> Quorum:
        """Return the quorum sizes of the databases."""
        return Quorum(DATABASES, self.opt["r"], self.opt["w"])

    async def figures(self, access: Access) -> Mapping[str, Any]:
        """Return the counters of an instance's patterns, and the number of requests that it sent to databases."""
        if access.node.role == DATABASE:
            return {}
        status = await self._status(access)
        return {"messages": status["messages"], "files": status["files"], **status["counts"]}

    async def ready(self, access: Access) -> str | None:
        """Return None if a database answers or an instance reaches the databases it needs; otherwise the reason."""
        try:
            if access.node.role == DATABASE:
                client = DatabaseClient(access)
                try:
                    await client.open()
                    await client.ask(["PING"])
                    return None
                finally:
                    await client.close()
            status = await self._status(access)
        except (OSError, RedisError, asyncio.IncompleteReadError) as error:
            return f"{access.node.role}: {str(error) or name_error(error)}"
        return None if status["ready"] else str(status["says"])

    async def _status(self, access: Access) -> Mapping[str, Any]:
        client = OrderClient(access)
        try:
            await client.open()
            return await client.status()
        finally:
            await client.close()
