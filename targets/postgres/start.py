"""Starts PostgreSQL on a node: n1 initialises the database, and the others copy it and become its standbys.

A node's service runs as root, which the server refuses. The script therefore uses a user namespace in which root has another uid or, where
that is not possible (in a container), the user postgres. The programs are expected in Debian's /usr/lib/postgresql. A new data folder is
moved into place only when it is complete, so an interrupted start begins again. A crash while the server creates its lock file leaves
that file empty, and the server then asks the operator to decide. The script removes it, as Debian's pg_ctlcluster does.

After a promotion the old primary "must be recreated" as a standby (postgresql.org/docs/current/warm-standby-failover.html). So a server
that was the primary first checks whether another one has been promoted.

A superuser can run programs as the server's user. So where others can reach the nodes, logins need the password in PGPASSWORD.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node, Site
from splitbrain.targets.postgres.connection import PORT

RECIPE = Recipe(apt=("postgresql-15",))
REPLICATION_MODES = ("asynchronous", "synchronous")
ANY_STANDBY = "ANY 1 (walreceiver)"  # the default name of every standby; with `*`, an archiver could confirm commits too
COMMIT_MODES = ("on", "remote_apply", "local", "off", "mixed")
# Arguments: the data folder; the address of the server to copy ("" for n1); the other nodes' addresses; then the
# server's flags.
START_SCRIPT = """set -e
data=$1 primary=$2 others=$3; shift 3
for bin in /usr/lib/postgresql/*/bin; do :; done
[ -x "$bin/postgres" ] || { echo "PostgreSQL is not installed here: apt-get install postgresql"; exit 1; }
if [ "$(id -u)" != 0 ]; then as=
elif unshare --user --map-user=1000 --map-group=1000 true 2>/dev/null; then as="unshare --user --map-user=1000 --map-group=1000"
else as="setpriv --reuid=postgres --regid=postgres --clear-groups"; chown postgres "$data"
fi
cd "$data"
[ -d db ] || [ ! -d old ] || mv old db
if [ -d db ] && [ ! -e db/standby.signal ]; then
    primary=
    for other in $others; do
        leads=$(PGCONNECT_TIMEOUT=2 "$bin/psql" -h "$other" -U postgres -Atc 'select not pg_is_in_recovery()' 2>&1) || continue
        if [ "$leads" = t ]; then primary=$other; echo "$other was promoted meanwhile: this server becomes its standby"; fi
    done
fi
if [ ! -d db ] || { [ ! -e db/standby.signal ] && [ -n "$primary" ]; }; then
    rm -rf new
    if [ -z "$primary" ]; then
        method=trust
        if [ -n "$PGPASSWORD" ]; then method=scram-sha-256; $as sh -c 'umask 077; printenv PGPASSWORD >password'; fi
        $as "$bin/initdb" -D new -U postgres -A $method ${PGPASSWORD:+--pwfile=password} -E UTF8 --locale=C --no-sync
        printf 'host %s all all %s\\n' all $method replication $method >>new/pg_hba.conf
    else
        until $as "$bin/pg_basebackup" -h "$primary" -U postgres -D new -R -X stream -c fast --no-sync; do rm -rf new; sleep 0.3; done
    fi
    sync -f new
    rm -rf old
    [ ! -d db ] || mv db old
    mv new db
    sync -f db
    rm -rf old
fi
[ ! -e db/postmaster.pid ] || [ -s db/postmaster.pid ] || rm db/postmaster.pid
exec $as "$bin/postgres" -D "$data/db" "$@"
"""


def build_service(node: Node, site: Site, options: Mapping[str, Any]) -> Service:
    """Return the shell command that initialises the data folder if necessary, and then executes the server."""
    first = site.nodes[0]
    settings = {
        "listen_addresses": site.listen(node),
        "port": PORT,
        "unix_socket_directories": "",
        "max_connections": 200,
        "shared_buffers": "32MB",
        "dynamic_shared_memory_type": "mmap",  # in the data folder; in /dev/shm it would outlive a server that was killed
        "deadlock_timeout": "10ms",
        "fsync": "on" if options["fsync"] else "off",
        "synchronous_commit": "on" if options["commit"] == "mixed" else options["commit"],
        "synchronous_standby_names": ANY_STANDBY if options["replication"] == "synchronous" and len(site.nodes) > 1 else "",
        "wal_keep_size": "512MB",  # so that a partitioned standby can still catch up
        "wal_sender_timeout": "5s",
        "wal_receiver_timeout": "5s",
        "wal_retrieve_retry_interval": "500ms",
        "max_standby_streaming_delay": "100ms",
    }
    if options["frequent_snapshots"]:
        settings["checkpoint_timeout"] = "30s"  # the least that the server accepts
    primary_address = "" if node.name == first.name else site.address(first)
    others = " ".join(site.address(other) for other in site.nodes if other.name != node.name)
    flags = [word for name, value in settings.items() for word in ("-c", f"{name}={value}")]
    env = {"PGPASSWORD": choose_password(site, options)}
    return Service(["/bin/sh", "-c", START_SCRIPT, "postgres", site.data(node), primary_address, others, *flags], env)


def choose_password(site: Site, options: Mapping[str, Any]) -> str:
    """Return the superuser's password on servers that the run starts, or "" if they need none. The user's comes before the site's."""
    own: str = with_defaults(site, SiteDefaults).password
    return own and (options.get("password") or own)
