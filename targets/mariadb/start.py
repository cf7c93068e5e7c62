"""Starts MariaDB on a node: alone, as a primary or replica, or as a member of a Galera cluster.

Every node initialises its data folder in the same way, so replicas can start from the first transaction. In a Galera cluster n1 bootstraps,
and transfers its state to the others. Members that were all killed find each other again through gvwstate.dat, and each must be restarted
with its recovered position.

A node's service runs as root, but Galera's state transfers do not work as root. The script therefore uses a user namespace in which root
has another uid or, where that is not possible (in a container), the user mysql.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.targets.mariadb.connection import PORT

RECIPE = Recipe(apt=("mariadb-server",))  # with Galera and rsync
TOPOLOGIES = ("single", "replica", "galera")
INITIAL_STATE_UUID = "5b117b5a-0000-11f0-8000-000000000001"  # Galera's state id for a new data folder; any UUID will do
# Arguments: the data folder; "galera" or ""; the initial state UUID, for the member that bootstraps; the SQL that
# starts a replica; then the server's flags.
START_SCRIPT = """set -e
data=$1 group=$2 state=$3 follow=$4; shift 4
PATH=$PATH:/usr/sbin
command -v mariadbd >/dev/null || { echo "MariaDB is not installed here: apt-get install mariadb-server"; exit 1; }
if [ "$(id -u)" != 0 ]; then as=
elif unshare --user --map-user=1000 --map-group=1000 true 2>/dev/null; then as="unshare --user --map-user=1000 --map-group=1000"
else as="setpriv --reuid=mysql --regid=mysql --clear-groups"; chown mysql "$data"
fi
cd "$data"
export TMPDIR="$data" # nodes on one machine have one /tmp
printf '%s' "$follow" >follow.sql
if [ ! -d db ]; then
    rm -rf new
    printf "flush privileges;\\ncreate user root@'%%';\\ngrant all on *.* to root@'%%' with grant option;\\n" >users.sql
    $as mariadb-install-db --no-defaults --datadir="$data/new" --auth-root-authentication-method=normal --skip-test-db \\
        --extra-file="$data/users.sql" --innodb-log-file-size=32M >install.log 2>&1 || { cat install.log; exit 1; }
    [ -z "$state" ] || printf 'version: 2.1\\nuuid: %s\\nseqno: 0\\nsafe_to_bootstrap: 1\\n' "$state" | $as tee new/grastate.dat >/dev/null
    sync -f new
    mv new db
    sync -f db
fi
set -- $as mariadbd --no-defaults --datadir="$data/db" "$@"
if [ -n "$group" ]; then
    if [ -e db/gvwstate.dat ]; then # it was killed
        at=$("$@" --wsrep-recover 2>&1 | sed -n 's/.*Recovered position: *//p' | tail -1)
        [ -z "$at" ] || set -- "$@" --wsrep-start-position="$at"
    elif grep -q 'safe_to_bootstrap: 1' db/grastate.dat 2>/dev/null; then
        set -- "$@" --wsrep-new-cluster
    fi
fi
exec "$@"
"""
# A replica of MariaDB 11.8 verifies TLS by default, which fails with a generated certificate and no password.
START_REPLICA_SQL = """change master to master_host='{}', master_port={}, master_user='root', master_use_gtid=slave_pos, \
master_connect_retry=1, master_ssl=0;
start slave;
"""


def build_service(node: Node, site: Site, options: Mapping[str, Any]) -> Service:
    """Return the shell command that initialises the data folder if necessary, and then executes the server."""
    topology, first = options["topology"], site.nodes[0]
    if topology == "single" and len(site.nodes) > 1:
        raise UsageError("topology=single requires exactly one node", way_out="use --nodes 1, or -o topology=replica")
    settings = {
        "bind-address": site.listen(node),
        "port": PORT,
        "socket": "mariadb.sock",
        "skip-name-resolve": 1,
        "max-connections": 300,
        "performance-schema": 0,
        "innodb-buffer-pool-size": "64M",
        "innodb-log-file-size": "32M",
        "innodb-flush-log-at-trx-commit": options["flush"],
    }
    replica_sql = ""
    if topology == "galera":
        settings |= _build_galera_settings(node, site)
    elif len(site.nodes) > 1:
        settings |= {"server-id": node.index + 1, "log-bin": "log", "sync-binlog": 1, "binlog-format": "ROW", "slave-net-timeout": 4}
        if node.name != first.name:
            replica_sql = START_REPLICA_SQL.format(site.address(first), PORT)
            settings |= {"read-only": 1, "skip-slave-start": 1, "init-file": f"{site.data(node)}/follow.sql"}
    flags = [f"--{name}={value}" for name, value in settings.items()]
    group = "galera" if topology == "galera" else ""
    state = INITIAL_STATE_UUID if group and node.name == first.name else ""
    return Service(["/bin/sh", "-c", START_SCRIPT, "mariadb", site.data(node), group, state, replica_sql, *flags])


def _build_galera_settings(node: Node, site: Site) -> dict[str, Any]:
    """Return a member's Galera settings. Timeouts are shorter than the defaults: a silent member is suspected after 2 s, not 5."""
    provider = {
        "gmcast.listen_addr": f"tcp://{site.listen(node)}:4567",
        "ist.recv_bind": site.listen(node),
        "gcache.size": "64M",
        "evs.keepalive_period": "PT0.5S",
        "evs.suspect_timeout": "PT2S",
        "evs.inactive_timeout": "PT4S",
        "pc.wait_prim_timeout": "PT10M",
    }
    members = [site.address(each) for each in site.nodes] if len(site.nodes) > 1 else []  # a member that knows only itself does not start
    return {
        "binlog-format": "ROW",
        "innodb-autoinc-lock-mode": 2,
        "wsrep-on": 1,
        "wsrep-provider": "/usr/lib/galera/libgalera_smm.so",
        "wsrep-provider-options": ";".join(f"{name}={value}" for name, value in provider.items()),
        "wsrep-cluster-name": "splitbrain",
        "wsrep-cluster-address": f"gcomm://{','.join(members)}",
        "wsrep-node-address": site.address(node),
        "wsrep-node-name": node.name,
        "wsrep-sst-method": "rsync",
    }
