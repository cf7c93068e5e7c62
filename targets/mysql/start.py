"""Starts MySQL on a node. Every node begins with the same empty data folder; replication.py then joins them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.recipe import Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.targets.mariadb.connection import PORT

VERSIONS = ("8.0.33", "8.4.2", "9.6.0")
GROUP_MODES = {"group": "single-primary", "multi-primary": "multi-primary"}  # topology -> the kind of cluster in the promises
TOPOLOGIES = ("single", "replica", *GROUP_MODES)
GROUP_NAME = "5b117b5a-0000-11f0-8000-000000000002"  # any UUID will do
FIRST_GROUP_PORT, MAX_MEMBERS = 33061, 9
# Arguments: the server's program, the data folder, and then the server's flags. Only a restarted member joins its group by itself.
START_SCRIPT = """set -e
mysqld=$1 data=$2; shift 2
cd "$data"
export TMPDIR="$data" # nodes on one machine have one /tmp
rejoin=ON
if [ ! -d db ]; then
    rejoin=OFF
    rm -rf new
    printf "create user root@'%%';\\ngrant all on *.* to root@'%%' with grant option;\\n" >users.sql
    "$mysqld" --no-defaults --user=root --datadir="$data/new" --initialize-insecure --init-file="$data/users.sql" \\
        --secure-file-priv=NULL --innodb-redo-log-capacity=32M --innodb-flush-log-at-trx-commit=0 --skip-innodb-doublewrite
    sync -f new
    mv new db
    sync -f db
fi
exec "$mysqld" --no-defaults --user=root --datadir="$data/db" --loose-group-replication-start-on-boot=$rejoin "$@"
"""


def build_service(node: Node, site: Site, options: Mapping[str, Any]) -> Service:
    """Return the shell command that initialises the data folder if necessary, and then executes the server."""
    topology = options["topology"]
    if topology == "single" and len(site.nodes) > 1:
        raise UsageError("topology=single requires exactly one node", way_out="use --nodes 1, or -o topology=replica")
    settings = {
        "bind-address": site.listen(node),
        "port": PORT,
        "socket": "mysql.sock",
        "mysqlx": "OFF",
        "secure-file-priv": "NULL",
        "skip-name-resolve": "ON",
        "max-connections": 300,
        "innodb-buffer-pool-size": "64M",
        "innodb-redo-log-capacity": "32M",
        "innodb-flush-log-at-trx-commit": options["flush"],
        "server-id": node.index + 1,
        "gtid-mode": "ON",
        "enforce-gtid-consistency": "ON",
        "relay-log": "relay",  # the default depends on the host's name
    }
    if topology in GROUP_MODES:
        settings |= _build_group_settings(node, site, topology == "group")
    elif node.index:
        settings |= {"read-only": "ON", "relay-log-recovery": "ON", "replica-net-timeout": 4}
    flags = [f"--{name}={value}" for name, value in settings.items()]
    return Service(["/bin/sh", "-c", START_SCRIPT, "mysql", site.program("mysqld"), site.data(node), *flags])


def _build_group_settings(node: Node, site: Site, single_primary: bool) -> dict[str, Any]:
    """Return a member's settings. Each has its own group port, because MySQL binds that port on all of the machine's addresses."""
    if len(site.nodes) > MAX_MEMBERS:
        raise UsageError(f"a replication group has at most {MAX_MEMBERS} members", way_out=f"use --nodes {MAX_MEMBERS} or fewer")
    if site.listen(node) != site.address(node):  # a member's address must be that of one of its interfaces
        raise UsageError("a replication group cannot run behind this cluster's relay", way_out="use --cluster docker")
    members = {each.name: f"{site.address(each)}:{FIRST_GROUP_PORT + each.index}" for each in site.nodes}
    group = {
        "group-name": GROUP_NAME,
        "local-address": members[node.name],
        "group-seeds": ",".join(members.values()),
        "ip-allowlist": ",".join(site.address(each) for each in site.nodes),
        "single-primary-mode": "ON" if single_primary else "OFF",
        "enforce-update-everywhere-checks": "OFF" if single_primary else "ON",
        "member-expel-timeout": 0,
        "recovery-get-public-key": "ON",
        "recovery-reconnect-interval": 2,
    }
    plugin = {"plugin-load-add": "group_replication.so", "report-host": site.address(node)}
    return plugin | {f"group-replication-{name}": value for name, value in group.items()}
