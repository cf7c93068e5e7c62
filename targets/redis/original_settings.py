"""The settings that CONFIG SET and SENTINEL SET make in a running Redis, and that a rewrite saves in a file, perhaps beside the data."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Collection

from splitbrain.harness.core.protocols.original_settings import Files, LiveSetting, StoredSettings
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.redis.topology import ask, sentinel_nodes

FILE_NAMES = ("*redis*.conf", "*valkey*.conf", "*sentinel*.conf")
# Logins, which the copy's clients take from the project's files; paths; and what a Sentinel has learnt.
OWN_SETTINGS = re.compile(
    r"requirepass|(master|primary)(auth|user)|user|aclfile|include|dir|tls-.*|(replica|slave)-announce-.*"
    r"|auth-(pass|user)|sentinel-(pass|user)|announce-.*|myid|known-.*|.*-epoch"
)
OWN_ADDRESSES = re.compile(r"bind|bind-source-addr|.*-announce-(ip|ipv4|ipv6|client-ipv4|client-ipv6|hostname|human-nodename)")
ROLE_SETTINGS = ("replicaof", "slaveof")
SENTINEL_SETTINGS = ("quorum", "down-after-milliseconds", "failover-timeout", "parallel-syncs")
# What a failover or a Sentinel has written. A start script makes such a file anew, with the copy's own peers.
LEARNT_STATE = re.compile(r"^\s*((replicaof|slaveof)\s+[\d.:]+\s|sentinel myid)", re.MULTILINE | re.IGNORECASE)
DIRECTIVE = re.compile(r"[A-Za-z][\w.-]*")  # another program's file may have such a name, and lines like `password=x`
GLOBAL_SENTINEL_SETTINGS = ("resolve-hostnames", "deny-scripts-reconfig")
QUORUM_AT = 5  # in `sentinel monitor NAME HOST PORT QUORUM`
DECISIVE = (
    "appendonly",
    "appendfsync",
    "no-appendfsync-on-rewrite",
    "aof-load-truncated",
    "save",
    "stop-writes-on-bgsave-error",
    "maxmemory-policy",
    "min-replicas-to-write",
    "min-replicas-max-lag",
    "replica-priority",
    "replica-read-only",
)


def _name_setting(file: str, line: str) -> str:
    """Return the name of a line's setting, such as `save in redis.conf`, or "" if it has none that a copy can share."""
    words = line.split()
    if not words or not DIRECTIVE.fullmatch(words[0]):
        return ""
    name, owner = words[0].lower(), ""
    if name == "sentinel" and len(words) > 2:
        name = "quorum" if words[1].lower() == "monitor" else words[1].lower()
        owner = "" if name in GLOBAL_SENTINEL_SETTINGS else f" of {words[2]}"
    is_own = name in ROLE_SETTINGS or OWN_SETTINGS.fullmatch(name) or OWN_ADDRESSES.fullmatch(name)
    return "" if is_own else f"{name}{owner} in {file}"


def _list_files(files: Files) -> list[str]:
    return [name for name in files if STORED_SETTINGS.is_in({name: ""}) and not posixpath.dirname(name)]


def read_files(files: Files) -> dict[str, str]:
    """Return the lines of each setting, of which `save` has several. Only the quorum is taken from a Sentinel's `monitor`."""
    settings: dict[str, list[str]] = {}
    for file in _list_files(files):
        for line in files[file].splitlines():
            if name := _name_setting(file, line):
                settings.setdefault(name, []).append(" ".join(line.split()[QUORUM_AT:]) if name.startswith("quorum ") else line.strip())
    return {name: "\n".join(lines) for name, lines in settings.items()}


def write_files(own: Files, original: Files, names: Collection[str]) -> Files:
    """Replace the copy's lines for these settings by the original's. A Sentinel keeps monitoring the copy's own primary."""
    wanted, written = read_files(original), {}
    for file in _list_files(own):
        lines = []
        for line in own[file].splitlines():
            name = _name_setting(file, line)
            if name not in names:
                lines.append(line)
            elif name.startswith("quorum "):
                lines.append(" ".join([*line.split()[:QUORUM_AT], wanted[name]]) if name in wanted else line)
        lines += [wanted[name] for name in names if name in wanted and name.endswith(f" in {file}") and not name.startswith("quorum ")]
        written[file] = "".join(f"{line}\n" for line in lines)
    return written


async def _read_sentinel(access: Access) -> dict[str, str]:
    """Return the settings that the node's Sentinel has for each primary."""
    replies = await ask(access, "SENTINEL", "MASTERS", sentinel=True)
    primaries = [dict(zip(reply[::2], reply[1::2], strict=True)) for reply in replies]
    return {f"{name} of {primary['name']}": str(primary.get(name)) for primary in primaries for name in SENTINEL_SETTINGS}


async def read_live_settings(access: Access) -> dict[str, LiveSetting]:
    """Return the settings of the node's server and Sentinel that decide what a failure costs."""
    settings = {}
    if access.node in sentinel_nodes(access.site, access.options):
        for name, value in (await _read_sentinel(access)).items():
            settings[name] = LiveSetting(value, f"set {name} to {value} in the configuration of {{service}}")
    if access.node.instance is None or access.node.instance.serves:
        reply = await ask(access, "CONFIG", "GET", "*")
        for name, value in zip(reply[::2], map(str, reply[1::2]), strict=True):
            if name in DECISIVE:
                settings[name] = LiveSetting(value, f"add `--{name} {shlex.quote(value)}` to the command of {{service}}")
    return settings


STORED_SETTINGS = StoredSettings(FILE_NAMES, (), read_files, write_files, can_start_with=lambda text: not LEARNT_STATE.search(text))
