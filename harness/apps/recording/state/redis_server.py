"""Checks that a Redis server may be restored, and runs transactions on it."""

from __future__ import annotations

import posixpath
import re
import secrets
from collections.abc import Sequence
from typing import Any

import redis

from splitbrain.harness.apps.recording.state.restorable import UNTOUCHED, Site
from splitbrain.harness.apps.scenarios.stores.redis import CLIENT_NAME, Link
from splitbrain.harness.core.errors import SetupError

Command = tuple[Any, ...]
DATA_FILES = ("dbfilename", "appendfilename", "appenddirname")
DEFAULT_MAX_BYTES = 512 << 20
PRIVILEGE_HINT = "let the container's login run all commands on all keys (`+@all ~*`), and rename none of them"


def transact(link: Link, commands: Sequence[Command], end: str = "EXEC") -> list[Any]:
    """Run commands as one transaction, and return their replies. Raise the first error, after all replies have been read."""
    link.call("MULTI")  # alone, since without it the others would run at once
    link.connection.send_packed_command(link.connection.pack_commands([*commands, (end,)]))
    replies: list[Any] = []
    for _ in range(len(commands) + 1):
        try:
            replies.append(link.connection.read_response())
        except redis.ResponseError as error:
            replies.append(error)
    results = replies[-1] if isinstance(replies[-1], list) else []
    for reply in (*replies, *results):
        if isinstance(reply, Exception):
            raise reply
    return results


def check_server(site: Site, link: Link) -> None:
    """Raise SetupError for a server that must not or cannot be restored."""
    key = f"^{secrets.token_hex(8)}^"  # no usual prefix or suffix matches it, so only a login for all keys may use it
    try:
        for command in (("CLIENT", "SETNAME", CLIENT_NAME), ("SELECT", 0), ("SCAN", 0, "COUNT", 1), ("TIME",), ("CLIENT", "LIST")):
            link.call(*command)
        info = link.call("INFO")
        # The server checks the privileges when it queues a command.
        transact(link, [("DUMP", key), ("PTTL", key), ("TYPE", key), ("DEL", key), ("RESTORE", key, 0, "")], "DISCARD")
        transact(link, [])
    except redis.ReadOnlyError:
        pass  # a replica, which is refused below
    except redis.ResponseError as error:
        if str(error).startswith("BUSY"):
            raise
        if not isinstance(error, redis.exceptions.OutOfMemoryError):
            problem = f"{site.service} refuses a command that is needed to restore it: {str(error).replace(key, '*')[:200]}"
            raise SetupError(problem, UNTOUCHED, PRIVILEGE_HINT) from error
    if b"cluster_enabled:1" in info:
        raise SetupError(f"{site.service} is part of a Redis Cluster, which cannot be restored", UNTOUCHED, "test with a single server")
    if b"role:master" not in info:
        raise SetupError(f"{site.service} is a replica of a server outside the project", UNTOUCHED, "run the primary in the project")
    if outsider := find_outsider(site, link):
        raise SetupError(outsider, UNTOUCHED, "disconnect it, or run it as a service of the project")
    folder = read_setting(link, "dir")
    files = [name for each in DATA_FILES if (name := read_setting(link, each))]
    site.check_paths([posixpath.join(folder, name) for name in files] if folder and files else ["/"])


def find_outsider(site: Site, link: Link) -> str:
    """Return a clause about a connection from outside the project, or "". Redis does not tell whether a client has written."""
    for line in link.call("CLIENT", "LIST").decode(errors="replace").splitlines():
        client = dict(re.findall(r"(\S+?)=(\S*)", line))
        host = client["addr"].rpartition(":")[0].strip("[]")
        flags = client["flags"]
        if client["name"] != CLIENT_NAME and "U" not in flags and not site.is_inside(host):  # U: through a Unix socket
            role = "replica" if "S" in flags else "subscriber" if "P" in flags or "O" in flags else "client that may write"
            return f"{site.service} has a {role} outside the project, at {host}"
    return ""


def renew_snapshot(link: Link) -> str:
    """Write the present keys to the RDB file, which a restart would load. Return why that has failed, or "".

    A server that takes no snapshots gets none. Raise OSError while one is under way, since that may be of an earlier state.
    """
    [schedule] = link.call_all([("CONFIG", "GET", "save")])
    has_no_schedule = bool(schedule) and not schedule[1]
    if has_no_schedule and not re.search(rb"rdb_last_bgsave_time_sec:\d|cmdstat_save:", link.call("INFO", "ALL")):
        return ""
    try:
        link.call("SAVE")
    except redis.ResponseError as error:
        if "in progress" in str(error) or str(error).startswith("BUSY"):
            raise ConnectionError("it is busy") from error
        return f"the server answered SAVE with {str(error)[:200]!r}"
    return ""


def read_setting(link: Link, name: str) -> str:
    """Return a setting, or "" if the server does not have it or does not tell."""
    [reply] = link.call_all([("CONFIG", "GET", name)])
    return str(reply[1].decode(errors="replace")) if reply else ""


def read_max_bytes(link: Link) -> int:
    """Return the size of the largest value that the server would accept back."""
    limits = (int(read_setting(link, name) or DEFAULT_MAX_BYTES) for name in ("proto-max-bulk-len", "client-query-buffer-limit"))
    return min(limits) * 9 // 10  # the rest of the command needs room too


def read_time(link: Link) -> int:
    """Return the server's Unix time in ms."""
    seconds, microseconds = link.call("TIME")
    return int(seconds) * 1000 + int(microseconds) // 1000


def pair_up(reply: Sequence[Any]) -> dict[bytes, Any]:
    """Return a reply of alternating names and values as a mapping."""
    return dict(zip(reply[::2], reply[1::2], strict=True))
