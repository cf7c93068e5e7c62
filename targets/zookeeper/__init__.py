"""ZooKeeper: an ensemble whose leader orders all writes, while each server answers reads from its own state.

Runs       a server on each node, with an election after 2 s without the leader
Ready      a server has a quorum: it accepts a session, and catches up with the leader
Primary    the leader, according to the four-letter command `srvr`; a partitioned leader claims it until its followers time out
Options    reads, fsync; login and TLS (for an attached ensemble)
Promises   see PROMISES
Log        stderr
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import ClassVar

from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, Promise
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.protocols.snapshots import SnapshotLogs
from splitbrain.harness.core.protocols.target_records import Limitations, SettingsReport
from splitbrain.harness.core.settings.options import Option
from splitbrain.targets.database import PASSWORD_OPTION, Database, build_snapshot_option
from splitbrain.targets.tls import TLS_OPTIONS
from splitbrain.targets.zookeeper import detect, fixes, preflight, start, topology
from splitbrain.targets.zookeeper.client import ZookeeperClient
from splitbrain.targets.zookeeper.connection import DOCS_URL, load_library

GUARANTEES_URL = f"{DOCS_URL}/zookeeperInternals.html#sc_consistency"
PROMISES = (
    Promise(
        ("register", "write-once", "visibility", "set", "set-object", "causal-reverse", "lock"),
        "sequential",
        GUARANTEES_URL,
        "Reads are sequentially consistent and may be stale. A Compose project gets plain ones. A sync before a read does not guarantee "
        "fresh data, because it is not a quorum operation.",
        {"reads": ("sync", "")},
    ),
    Promise(
        OBJECTS,
        "linearizable",
        GUARANTEES_URL,
        "The manual documents that plain reads may be stale. A run reports that as invalid, to show what this option costs; "
        "-o reads=quorum prevents it, and --consistency sequential checks what the manual promises.",
        {"reads": "plain"},
        waived=True,
    ),
    Promise(
        TRANSACTIONS,
        "strict-serializable",
        GUARANTEES_URL,
        "A transaction commits by one multi that checks the versions of all it has read, and writes are linearizable.",
    ),
    Promise(OBJECTS, "linearizable", GUARANTEES_URL, "Writes are linearizable, and so is a read that follows a write (reads=quorum)."),
)


class Zookeeper(Database):
    """The target for ZooKeeper, either started by the run or already running."""

    name: ClassVar[str] = "zookeeper"
    title: ClassVar[str] = "ZooKeeper: registers, sets, ids, locks, watches, transactions by multi"
    options: ClassVar[Mapping[str, Option]] = {
        "reads": Option(
            "quorum",
            "how reads are made. quorum: after a write, so never stale; sync: after a sync, so rarely stale; plain: directly. "
            "A Compose project gets plain",
            ("quorum", "sync", "plain"),
            follows_project=True,
        ),
        "fsync": Option(True, "sync the transaction log; false sets forceSync=no, and a power cut may lose acknowledged writes"),
        "frequent_snapshots": build_snapshot_option("take a snapshot every 50 to 100 transactions"),
        "user": Option("", "user name (digest authentication)"),
        "password": PASSWORD_OPTION,
        **TLS_OPTIONS,
    }
    workloads: ClassVar[Sequence[str]] = ("register", "set", "list-append")
    ports: ClassVar[Mapping[str, int]] = {"client": topology.PORT}
    failover_s: ClassVar[float] = 2.5  # for a partitioned leader; a killed one is replaced within 0.5 s
    settle_s: float = 2.0
    promises: ClassVar[Sequence[Promise]] = PROMISES

    client_type = ZookeeperClient
    load_library = staticmethod(load_library)
    detect_instance = staticmethod(detect.detect_zookeeper)
    build_service = staticmethod(start.build_service)
    inspect_system = staticmethod(preflight.inspect_zookeeper)
    find_primaries = staticmethod(topology.find_primaries)
    read_server_risks = staticmethod(fixes.read_server_risks)
    read_client_risks = staticmethod(fixes.read_client_risks)

    def list_writes(self, prefix: str) -> Sequence[str]:
        """Describe the run's znodes."""
        return [f"the znode {topology.run_root(prefix)} and those below it, with an open ACL"]

    def list_statements(self, prefix: str) -> Sequence[str]:
        """Return the requests that change something."""
        root = topology.run_root(prefix)
        return [f"create and setData {root}", f"create, setData, delete and multi below {root}", f"delete {root}, after its descendants"]

    def report_settings(self) -> SettingsReport:
        """Report what the run's clients do before a read, and no driver does by itself."""
        before = {"quorum": "a write", "sync": "a sync"}.get(self.opt["reads"])
        assumptions = [f"{before} before each read (in an ensemble, a plain read may be stale)"] if before else []
        return SettingsReport(assumptions=assumptions)

    def limitations(self) -> Limitations:
        """Return which option gives up durability, if any."""
        loss = "with -o fsync=false, a power cut may lose acknowledged writes"
        return Limitations(write_loss="" if self.opt["fsync"] else loss)

    def recipe(self) -> Recipe:
        """Return the recipe with Debian's packages."""
        return start.RECIPE

    def snapshot_logs(self) -> SnapshotLogs:
        """Return the messages of FileTxnSnapLog and Learner."""
        return SnapshotLogs(
            taken="Snapshotting: 0x",
            installed="Getting a snapshot from leader",
            taken_hint="run ZooKeeper with snapCount=100",
            installed_hint="raise --rate, so that a node misses over 500 writes",
        )

    async def check_ready(self, access: Access) -> str | None:
        """Open a session, which needs a quorum, and wait until the server has caught up with the leader."""
        async with topology.connect(access) as connection:
            await connection.ask("sync", "/")
        return None

    async def in_sync(self, access: Access) -> str | None:
        """Return None once the server has everything that the leader had committed when it was asked."""
        return await self.ready(access)

    async def version(self, access: Access) -> str:
        """Return the version that the server reports, or "" if `srvr` is disabled."""
        return (await topology.read_status(access)).version

    async def tidy(self, site: Site, prefix: str) -> int:
        """Delete the run's znodes through any server."""
        return await self.tidy_on_any_server(site, prefix, "no node has a server")

    async def remove_run(self, access: Access, prefix: str) -> int:
        """Delete the run's root znode with everything below it, and return how many children it had."""
        async with topology.connect(access) as connection:
            return await topology.delete_run_tree(connection, topology.run_root(prefix))
