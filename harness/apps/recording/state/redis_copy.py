"""Writes the complete copy of a Redis server, which Redis's own programs load.

Keys and functions become commands for `redis-cli --pipe`. No command exports a search index, so a server that has one is also copied as an
RDB file. That is not done always, since by default the server waits 5 s before it sends one.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.redis_server import Command, pair_up
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS, RestoreError, Site
from splitbrain.harness.apps.scenarios.stores.redis import Link

COMMANDS_FILE = "complete.resp"
RDB_FILE = "complete.rdb"
LOADER_FILE = "load-rdb.sh"
CHUNK_BYTES = 1 << 20
PREAMBLE = """set -e
PATH=$PATH:/opt/redis-stack/bin
server=$(command -v redis-server || command -v valkey-server) || {{ echo 'it has no redis-server in its PATH' >&2; exit 1; }}
client=$(command -v redis-cli || command -v valkey-cli) || {{ echo 'it has no redis-cli in its PATH' >&2; exit 1; }}
call() {{ "$client" {options} "$@"; }}
call PING | grep -q PONG || {{ echo 'redis-cli cannot log in at localhost' >&2; exit 1; }}
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
"""
DUMP_SCRIPT = 'call --rdb "$folder/dump.rdb" >&2; cat "$folder/dump.rdb"'
# This runs to its end in the container even if Splitbrain dies, so the server does not stay a replica.
LOAD_SCRIPT = """# A running server loads an RDB file only from a primary. So a second server reads it, and is the primary for a moment.
setting() {{ call CONFIG GET "$1" | sed -n 2p; }}
wait_for() {{
    tries=0
    until eval "$1"; do
        kill -0 "$source" 2>/dev/null && [ $((tries += 1)) -lt 3000 ] || {{ echo "$2" >&2; exit 1; }}
        sleep 0.1
    done
}}
clean_up() {{
    set +e
    call REPLICAOF NO ONE >/dev/null
    kill -9 "$source" 2>/dev/null
    rm -rf "$folder"
    # Replication leaves a file, which a server without persistence would load at its next start.
    [ -z "$unwanted" ] || rm -f "$unwanted"
}}
cat >"$folder/dump.rdb"
unwanted=$(setting dir)/$(setting dbfilename)
if [ -e "$unwanted" ] || [ -n "$(setting save)" ]; then unwanted=; fi
port=$((20000 + $$ % 10000))
"$server" --bind 127.0.0.1 --port "$port" --dir "$folder" --save '' --repl-diskless-sync-delay 0 \\
    --databases "$(setting databases)" --requirepass "$(setting masterauth)" {modules} >"$folder/log" 2>&1 &
source=$!
trap clean_up EXIT
trap 'exit 1' HUP INT TERM PIPE
wait_for 'grep -qs "Ready to accept" "$folder/log"' 'a second server could not read the file'
call REPLICAOF 127.0.0.1 "$port" | grep -q OK || {{ echo 'the server refused REPLICAOF' >&2; exit 1; }}
wait_for 'call INFO replication | grep -q master_link_status:up' 'the server did not replicate the file'
"""
INSTRUCTIONS_TEXT = """This is a complete copy of {service}. Loading it replaces all that the server holds.
Stop the application, and run this in this folder. If the server has a password, add `-e REDISCLI_AUTH=PASSWORD` after `exec`.

    docker exec -i {container} {command}
"""


def write_commands(link: Link, path: Path, commands: Iterable[Command]) -> None:
    """Write commands as the input of `redis-cli --pipe`."""
    with create_private(path) as file:
        for command in commands:
            file.writelines(link.connection.pack_command(*command))


def write_instructions(site: Site, link: Link, folder: Path) -> None:
    """Write how the copy in a folder is loaded."""
    if (folder / RDB_FILE).exists():
        command = f'sh -c "$(cat {LOADER_FILE})" < {RDB_FILE}'
    else:
        client = "valkey-cli" if b"valkey_version" in link.call("INFO", "server") else "redis-cli"
        command = f"{client} {_format_options(link)} --pipe < {COMMANDS_FILE}"
    with create_private(folder / INSTRUCTIONS) as file:
        file.write(INSTRUCTIONS_TEXT.format(service=site.service, container=site.container, command=command).encode())


def explain_no_rdb(site: Site, link: Link) -> str:
    """Return why the server cannot be copied as an RDB file, or ""."""
    return _run_script(site, link, "")


def dump_rdb(site: Site, link: Link, folder: Path) -> None:
    """Write the server's RDB file, and the script that loads it."""
    with create_private(folder / RDB_FILE) as file:
        if problem := _run_script(site, link, DUMP_SCRIPT, write=file.write):
            raise RestoreError(f"the search indexes of {site.service} cannot be copied: {problem}", way_out="let its login run SYNC")
    with create_private(folder / LOADER_FILE) as file:
        file.write((_build_preamble(link) + _build_loader(link)).encode())


def load_rdb(site: Site, link: Link, folder: Path) -> str:
    """Replace all that the server holds by the RDB file in a folder. Return why that failed, or ""."""
    if not (folder / RDB_FILE).exists():
        return "there is no copy of them"
    with open(folder / RDB_FILE, "rb") as file:
        return _run_script(site, link, _build_loader(link), stdin=iter(partial(file.read, CHUNK_BYTES), b""))


def _build_loader(link: Link) -> str:
    [modules] = link.call_all([("MODULE", "LIST")])
    words = []
    for module in map(pair_up, modules or ()):
        if not _is_built_in(module):
            words += ["--loadmodule", module[b"path"].decode(), *(argument.decode() for argument in module[b"args"])]
    return LOAD_SCRIPT.format(modules=shlex.join(words))


def _is_built_in(module: Mapping[bytes, Any]) -> bool:
    """Return True if a server loads a module by itself. Redis lists no path for such a module, and Valkey its name."""
    if module.get(b"name") == b"lua":  # Valkey's engine for scripts, however it was linked
        return True
    return module.get(b"path") in (None, b"", module.get(b"name"))


def _build_preamble(link: Link) -> str:
    return PREAMBLE.format(options=_format_options(link))


def _format_options(link: Link) -> str:
    """Return the options with which redis-cli reaches the server from its container."""
    [port] = re.findall(rb"tcp_port:(\d+)", link.call("INFO", "server"))
    words = ["-p", port.decode()]
    if link.connection.username:
        words += ["--user", link.connection.username]
    return shlex.join(words)


def _run_script(site: Site, link: Link, script: str, write: Callable[[bytes], object] = len, stdin: Iterable[bytes] = ()) -> str:
    """Run a script in the server's container. Return why it failed, or ""."""
    if site.run_program is None:
        return "no program can be run beside the server"
    env = {"REDISCLI_AUTH": link.connection.password} if link.connection.password else {}
    ended = site.run_program(["sh", "-c", _build_preamble(link) + script], env, write, stdin)
    if not ended.code:
        return ""
    return ended.errors.strip().rpartition("\n")[2][:200] or f"sh exited with {ended.code} in its container"
