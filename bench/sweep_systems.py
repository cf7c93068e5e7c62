"""The systems of the clean sweep: each shipped target in its oldest and its newest version, and how that version is started.

Debian's packages run in Docker, on the base image of their suite. conda-forge's run on the local cluster; micromamba installs them into
Splitbrain's cache.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.clusters.install.node_versions import site_for_version
from splitbrain.harness.clusters.install.recipes import cache_root
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.targets.database import Database

DEBIAN_13 = "debian:trixie-slim"


class System(NamedTuple):
    """A shipped target in one version.

    adapt: replaces the recipe and the service of a target instance, for a version that the target does not start by itself.
    """

    target: str
    cluster: str = "local"
    options: Mapping[str, Any] = {}
    adapt: Callable[[Target], None] | None = None


def use_debian_13(*packages: str) -> Callable[[Target], None]:
    """Install the recipe's packages, or these, from Debian 13."""

    def adapt(target: Target) -> None:
        usual = target.recipe()
        recipe = usual._replace(base=DEBIAN_13, apt=packages or usual.apt)
        target.recipe = lambda: recipe

    return adapt


def use_conda(package: str, start: Callable[[Path, Target, Node, Site], Service]) -> Callable[[Target], None]:
    """Run conda-forge's package; `start` makes a node's service from the folder of its programs."""

    def adapt(target: Target) -> None:
        programs = install(package)
        target.recipe = lambda: Recipe(python=True)
        target.service = lambda node, site: start(programs, target, node, site)

    return adapt


def install(package: str) -> Path:
    """The folder with the programs of a conda-forge package, which is installed if it is not in the cache."""
    prefix = cache_root() / "conda" / package
    if not (prefix / "bin").is_dir():
        if not shutil.which("micromamba"):
            raise SetupError(f"{package} comes from conda-forge, and micromamba is missing", "nothing was started", "install micromamba")
        subprocess.run(["micromamba", "create", "-q", "-y", "-p", str(prefix), "-c", "conda-forge", package], check=True)
    return prefix / "bin"


def start_as_usual(programs: Path, target: Target, node: Node, site: Site) -> Service:
    """The target's own service, with the programs of another folder."""
    service = type(target).service(target, node, site_for_version(site, lambda name: str(programs / name), site.file))
    argv = list(service.argv)
    for debian in ("/usr/lib/postgresql/*/bin", "/usr/lib/rabbitmq/bin"):
        argv = [word.replace(debian, str(programs)) for word in argv]
    return service._replace(argv=argv, env={**service.env, "PATH": f"{programs}:{os.environ['PATH']}"})


def start_rabbitmq_4(programs: Path, target: Target, node: Node, site: Site) -> Service:
    """Without the package's wrapper script and a setting that version 4 has dropped. The first node must not wait for the others."""
    service = start_as_usual(programs.parent / "lib" / "rabbitmq" / "sbin", target, node, site)
    dropped = r"randomized_startup|classic_config\.nodes\.[2-9]" if node.index else "cluster_formation"
    settings = "".join(line for line in service.files["rabbitmq.conf"].splitlines(True) if not re.search(dropped, line))
    env = {**service.env, "PATH": f"{programs}:{os.environ['PATH']}"}
    return service._replace(files={**service.files, "rabbitmq.conf": settings}, env=env)


STREAM = {"queue": "stream"}
CHOSEN: Mapping[str, System] = {
    "quorum_store": System("quorum_store"),
    "order_service": System("order_service"),
    "postgres-old": System("postgres", "docker"),
    "postgres-new": System("postgres", adapt=use_conda("postgresql", start_as_usual)),
    "mariadb-old": System("mariadb", "docker"),
    "mariadb-new": System("mariadb", "docker", adapt=use_debian_13()),
    "mysql-old": System("mysql", options={"version": "8.0.33"}),
    "mysql-new": System("mysql"),
    "mysql-group": System("mysql", options={"topology": "group"}),
    "redis-old": System("redis"),
    "redis-new": System("redis", adapt=use_conda("redis-server", start_as_usual)),
    "valkey-new": System("redis", options={"program": "valkey"}, adapt=use_conda("valkey-server", start_as_usual)),
    "etcd-old": System("etcd", adapt=use_conda("etcd", start_as_usual)),
    "etcd-new": System("etcd", "docker", adapt=use_debian_13("etcd-server")),
    "mongodb-old": System("mongodb", options={"version": "7.0.34"}),
    "mongodb-new": System("mongodb"),
    "mongodb-causal": System("mongodb", options={"causal": True, "read_concern": "majority", "reads": "any"}),
    "opensearch-old": System("opensearch", options={"version": "2.19.1"}),
    "opensearch-new": System("opensearch"),  # below 65,535 open files (ulimit -Hn), 3 nodes need SPLITBRAIN_LOCAL=relay
    "consul-old": System("consul"),  # conda-forge has no newer one
    "s3-new": System("s3"),  # 4.09 is invalid without faults: see the track record
    "nats-old": System("nats", options={"version": "2.9.10"}),
    "nats-new": System("nats"),
    "zookeeper-old": System("zookeeper", "docker"),
    "zookeeper-new": System("zookeeper", "docker", adapt=use_debian_13()),
    "rabbitmq-old": System("rabbitmq", "docker"),
    "rabbitmq-new": System("rabbitmq", adapt=use_conda("rabbitmq-server", start_rabbitmq_4)),
    "rabbitmq-stream-old": System("rabbitmq", "docker", STREAM),
    "rabbitmq-stream-new": System("rabbitmq", options=STREAM, adapt=use_conda("rabbitmq-server", start_rabbitmq_4)),
}


def list_other_systems() -> dict[str, System]:
    """Return a row for each database that can start its nodes, and has none above."""
    chosen = {system.target for system in CHOSEN.values()}
    others = {name: find("targets", name) for name in list_registered("targets") if name not in chosen}
    return {name: System(name) for name, cls in others.items() if issubclass(cls, Database) and cls.recipe is not Database.recipe}


SYSTEMS: Mapping[str, System] = {**CHOSEN, **list_other_systems()}
