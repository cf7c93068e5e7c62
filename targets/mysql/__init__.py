"""MySQL: one server, a source with replicas, or a Group Replication group with one primary or several.

Runs       a server on each node, from conda-forge or from -o image=mysql:TAG; with topology=replica n1 is the source, and there is no
           automatic failover; after the faults, a group that lost its majority is restarted as the manual prescribes
Ready      a server answers a query; a replica is replicating; a member is ONLINE and reaches a majority
Primary    each server that is neither a replica nor a secondary; none in a group with several primaries
Options    topology, version, image, flush (for servers that the run starts); isolation, group_replication_consistency, reads, appends
           (for its sessions); user, password, database, tls, cert, key, ca
Promises   depend on the isolation level and the group (../mariadb/promises.py); --consistency asks for more
Log        stderr
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.promise import Promise, select_promise
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.site import Site
from splitbrain.harness.core.settings.options import Option
from splitbrain.targets.database import IMAGE_OPTION, choose_recipe, import_library
from splitbrain.targets.mariadb import Mariadb
from splitbrain.targets.mariadb.group import FAILURE_DETECTION_S
from splitbrain.targets.mariadb.promises import MYSQL_PROMISES, PROMISES
from splitbrain.targets.mysql import replication, start

MARIADB_ONLY = ("innodb_snapshot_isolation", "wsrep_sync_wait")  # options that MySQL lacks


class Mysql(Mariadb):
    """The target for MySQL. It speaks MariaDB's protocol, so clients, preflight check and clean-up are inherited."""

    name: ClassVar[str] = "mysql"
    title: ClassVar[str] = "MySQL as a single server, with replicas or Group Replication: transactions, registers, sets, queues, accounts"
    options: ClassVar[Mapping[str, Option]] = {
        **{name: option for name, option in Mariadb.options.items() if name not in MARIADB_ONLY},
        "topology": Option(
            "replica", "topology to start: one server (--nodes 1), replicas of n1, or a group with one or many primaries", start.TOPOLOGIES
        ),
        "version": Option(start.VERSIONS[-1], "version of conda-forge's build", start.VERSIONS),
        "image": IMAGE_OPTION,
        "ready_timeout": Option(120.0, "timeout for the whole cluster to become ready, in seconds; members join a group one at a time"),
    }
    promises: ClassVar[Sequence[Promise]] = MYSQL_PROMISES
    url_schemes: ClassVar[Sequence[str]] = ("mysql",)

    build_service = staticmethod(start.build_service)

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__({**{name: Mariadb.options[name].default for name in MARIADB_ONLY}, **options})
        cluster = start.GROUP_MODES.get(options["topology"], "none")
        self._facts = {"product": "mysql", "cluster": cluster}  # until they are read from the servers
        if cluster != "none":
            self.reforms = True
            self.opt = {**self.opt, "T": options["T"] or FAILURE_DETECTION_S + 1}  # a silent member is expelled as soon as it is suspected

    @staticmethod
    def load_library() -> Any:
        """Return the client library PyMySQL. Raise UsageError if it is not installed."""
        return import_library("pymysql", library_name="PyMySQL", requirement="pymysql", target="mysql")

    @classmethod
    def recognise(cls, container: Container) -> Instance | None:
        """Return the MySQL server in the container. MariaDB and Galera are left to their own target."""
        instance = super().recognise(container)
        return instance if instance is not None and instance.system == "MySQL" else None

    def promise(self, *subjects: str) -> Promise | None:
        """Return the promise for the servers' product: behind a mysql:// URL there may be a MariaDB."""
        return select_promise(PROMISES, self.settings(), *subjects)

    def recipe(self) -> Recipe:
        """Return the recipe with conda-forge's package, or with the user's image."""
        return choose_recipe(self.opt, Recipe(conda=(f"mysql-server={self.opt['version']}",), binaries=("mysqld",)))

    async def form_cluster(self, site: Site) -> None:
        """Start replication, or start the group and let every member join."""
        await (replication.form_group if self.opt["topology"] in start.GROUP_MODES else replication.start_replicas)(site, self.opt)
