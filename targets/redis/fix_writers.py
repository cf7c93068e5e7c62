"""Changes Redis's flags, and keeps what a new container would lose: a snapshot that it ignores, and logins that were set at run time."""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Iterator, Sequence

from splitbrain.harness.core.events.projects import ServiceLaunch
from splitbrain.harness.core.secrets.masking import MASK
from splitbrain.harness.core.verdicts.fix_steps import START_ARGUMENTS, Step
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.flags import Flags
from splitbrain.harness.run.overrides.preludes import add_prelude
from splitbrain.harness.run.overrides.services import Service
from splitbrain.harness.run.overrides.writers import FixWriter
from splitbrain.targets.redis.server_programs import REDIS_PASSWORD, REDIS_USER, RedisServer

DEFAULT_PORT = 6379
DEFAULT_LOG_FOLDER = "appendonlydir"
LOGINS_CONFIRMED = "LOGINS_ARE_IN_FILES"
ROLES_CONFIRMED = "ROLES_OUTLAST_A_RESTART"

# With appendonly, Redis reads only that file, which may begin with a snapshot. The snapshot is the later one if the server has run without
# the override. It counts from when it was begun, since writes go on meanwhile. A mere restart of the container compares no clocks.
# The entry script of Redis 8's image repairs the owners of the data only if the folder has nothing but snapshots and `appendonlydir`. So
# from Redis 7, all goes in there, and the manifest, which makes it count, comes last. That folder gets the data folder's owner and mode.
ADOPT_SNAPSHOT = r"""# Makes the snapshot the append-only file, if there is none yet or only an older one.
[ ! -e /tmp/.snapshot-was-checked ] || exit 0
snapshot={snapshot} log={log} logs={logs}
manifest=$logs/$log.manifest older=$logs/older-aof
is_latest() {{
  [ -e "$log" ] || [ -e "$manifest" ] || return 0
  written=$(stat -c %Y "$log" "$logs"/*.* 2>/dev/null | sort -n | tail -n 1)
  begun=$({product}-check-rdb "$snapshot" | sed -n "s/.*FIELD ctime = '\([0-9]*\)'/\1/p")
  [ -n "$written" ] && [ "${{begun:-0}}" -gt "$written" ] && [ "$(stat -c %Y "$snapshot")" -gt "$written" ]
}}
make_folder() {{
  [ ! -d "$1" ] || return 0
  mkdir -p -m "$(stat -c %a .)" "$1"; chmod u+rwx,a-t "$1" 2>/dev/null && chown "$(stat -c %u:%g .)" "$1" 2>/dev/null || true
}}
link_snapshot() {{ ln "$snapshot" "$1" 2>/dev/null || {{ cp -p "$snapshot" "$1.tmp"; sync; mv "$1.tmp" "$1"; }}; }}
if cd {folder} 2>/dev/null && [ -s "$snapshot" ] && is_latest; then
  rm -f "$older/$log" "$older/$log".*
  for file in "$log" "$manifest" "$logs/$log" "$logs/$log".*; do
    if [ -e "$file" ]; then make_folder "$logs"; make_folder "$older"; mv "$file" "$older"; fi
  done
  if {product}-server --version 2>/dev/null | grep -Eq " v=([7-9]|[1-9][0-9])"; then
    make_folder "$logs"; link_snapshot "$logs/$log.1.base.rdb"
    (umask 022; echo "file \"$log.1.base.rdb\" seq 1 type b" > "$manifest.tmp"); sync; mv "$manifest.tmp" "$manifest"
  else
    link_snapshot "$log"
  fi
fi
touch /tmp/.snapshot-was-checked 2>/dev/null || true
"""

# The client's exit code does not show an error of the server. With TLS, it presents the server's own certificate to that server.
CONNECT = r"""client=$1 port=$2 tls=
fail() { echo "$1" >&2; exit 1; }
ask() { "$client" -p "$port" $tls ${REDISCLI_USER:+--user "$REDISCLI_USER"} "$@" | tr -d "\r"; }
files=$(printf "%s\n" "$START_ARGUMENTS" | grep -oE "[[:alnum:]_./-]+\.conf"; ls /opt/bitnami/*/etc/*.conf 2>/dev/null)
path() { { grep -hv "^#" $files /dev/null; echo "$START_ARGUMENTS"; } 2>/dev/null | sed -n "s/.*$1[\" ]*\([^\" ]*\).*/\1/p" | tail -n 1; }
[ -n "$(ask ping 2>/dev/null)" ] || [ -z "$(path "tls-cert-file ")" ] ||
  tls="--tls --insecure --cert $(path "tls-cert-file ") --key $(path "tls-key-file ")"
answer=$(ask ping)
[ "$answer" = PONG ] || fail "Redis answers: ${answer:-nothing}"
"""

# Redis counts the calls of each command, before version 7 without its subcommand. So most servers show that no login was changed.
# A file that was written in the container's own layer does not outlast it.
CHECK = r"""if ask info replication | grep -q master_link_status:down; then fail "This replica has no link to its primary."; fi
[ "$LOGINS_ARE_IN_FILES" != yes ] || exit 0
refuse() { fail "$1 may exist only in the running server. Put it into your files, export LOGINS_ARE_IN_FILES=yes, and repeat."; }
calls=$(ask info commandstats)
called() { echo "$calls" | grep -Eq "^cmdstat_($1):"; }
called "ping" || refuse "A login"
given=$(env | grep -v ^REDISCLI_AUTH=; cat /run/secrets/* 2>/dev/null; for file in $files $(path "aclfile "); do
  [ "$file" -nt /.dockerenv ] && [ "$(stat -c %d "$file")" = "$(stat -c %d /.dockerenv)" ] || grep -v "^#" "$file" 2>/dev/null; done)
has() { printf "%s\n" "$given" | grep -q "$@"; }
if called "config|config.set|config.resetstat"; then for name in requirepass masterauth; do
  reply=$(ask config get $name); value=$(printf "%s\n" "$reply" | sed -n 2p)
  [ "$reply" = $name ] || { [ -n "$value" ] && has -iE "$name|BITNAMI_APP_NAME" && has -wF -e "$value"; } || refuse "The value of $name"
done; fi
is_saved() { called "acl.save" && [ "$(ask acl list | sort)" = "$(printf "%s\n" "$given" | grep "^user " | sort)" ]; }
if called "acl.setuser|acl.deluser" && ! is_saved; then refuse "What ACL SETUSER or DELUSER has changed"; fi
if called "acl|config.resetstat"; then for user in $(ask acl users); do
  [ "$user" = default ] || has -wF "user $user" || refuse "The user $user"
done; fi
"""

# A promoted server that starts as a replica again replaces its data with that of the former primary, which may lack the later writes.
CHECK_ROLE = r"""started=$(env; grep -hv "^#" $files /dev/null 2>/dev/null)
if [ "$ROLES_OUTLAST_A_RESTART" != yes ] && ask info replication | grep -qx role:master &&
  ask info commandstats | grep -Eq "^cmdstat_(replicaof|slaveof):" &&
  printf "%s\n" "$started" | grep -Eiq "(replicaof|slaveof) |REPLICATION_MODE=(replica|slave)"; then
  fail "This server was promoted, but would start as a replica. Undo the failover first, or export ROLES_OUTLAST_A_RESTART=yes."
fi
"""

WRITE_FILE = r"""ask config set appendonly yes
while ask info persistence | grep -Eq "^aof_rewrite_(in_progress|scheduled):1"; do sleep 1; done
ask info persistence | grep -Ec "^aof_(enabled:1|last_bgrewrite_status:ok)" | grep -qx 2 || fail "The file was not written."
"""


class RedisWriter(FixWriter):
    """Writes the fixes of Redis and Valkey."""

    program = RedisServer.name
    flags = Flags(
        ("redis-server", "valkey-server", "redis-stack-server"),
        "--{} {}",
        other_modes=("--sentinel",),
        bitnami_apps=RedisServer.bitnami_apps,
        image_variables={"redis-stack": "REDIS_ARGS"},
        last_variable="VALKEY_EXTRA_FLAGS",
    )
    servers = ("redis-server", "valkey-server")
    storing_setting = "appendonly=yes"

    def adopt_data(self, service: Service, folders: Sequence[str], files: Sequence[str]) -> None:
        """Let a server that gets an append-only file start with its snapshot, whenever that has the later data."""
        names = {key: shlex.quote(name) for key, name in _name_files(folders, files).items()}
        if any(MASK in name for name in names.values()):
            raise Unwritable("the path of a data file has a secret in it, which the file would repeat")
        add_prelude(service, ADOPT_SNAPSHOT.format(**names, product=_name_product(service.launch)))

    def list_checks(self, launch: ServiceLaunch, containers: int) -> Iterator[Step]:
        """Yield the steps that fail if a new container would lack a login of the running server, or could copy older data."""
        says = f"Check the logins and the replication of {launch.service}. Its login, if any, must be in {REDIS_PASSWORD} and {REDIS_USER}"
        for index in range(1, containers + 1):
            yield _run_script(launch, index, says, CHECK_ROLE + CHECK, LOGINS_CONFIRMED, ROLES_CONFIRMED)

    def list_saves(self, launch: ServiceLaunch, containers: int) -> Iterator[Step]:
        """Yield the steps after which the running server has all writes in a file, even if it has no time for a snapshot when it stops."""
        for index in range(1, containers + 1):
            yield _run_script(launch, index, f"Have {launch.service} write its data to an append-only file", WRITE_FILE)


FIX_WRITERS = (RedisWriter(),)


def _name_files(folders: Sequence[str], files: Sequence[str]) -> dict[str, str]:
    """Return the names for ADOPT_SNAPSHOT. `files` begins with the snapshot and the append-only file, if the server has told them."""
    if len(files) < 2:
        folder = min(folders, key=len, default=".").removesuffix(f"/{DEFAULT_LOG_FOLDER}")
        return {"folder": folder, "snapshot": "dump.rdb", "log": "appendonly.aof", "logs": DEFAULT_LOG_FOLDER}
    folder, snapshot = posixpath.split(files[0])
    logs, log = posixpath.split(posixpath.relpath(files[1], folder))
    return {"folder": folder, "snapshot": snapshot, "log": log, "logs": logs or DEFAULT_LOG_FOLDER}


def _run_script(launch: ServiceLaunch, index: int, says: str, script: str, *variables: str) -> Step:
    arguments = ("sh", "-c", CONNECT + script, "sh", f"{_name_product(launch)}-cli", str(launch.port or DEFAULT_PORT))
    return Step("exec", says, (launch.service,), arguments, (REDIS_PASSWORD, REDIS_USER, START_ARGUMENTS, *variables), index)


def _name_product(launch: ServiceLaunch) -> str:
    return "valkey" if launch.server.startswith("valkey") else "redis"
