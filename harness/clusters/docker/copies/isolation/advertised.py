"""Finds the addresses that a project's servers are set to announce to their clients.

The protocol of a system behind a user's client is unknown, so its servers cannot be asked. The names of their settings only suggest where
to look: `clients/original_addresses.py` then finds out where each address leads.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.copies.isolation.binds import list_binds
from splitbrain.harness.core.protocols.copies import AdvertisedAddress

MAX_FILE_BYTES, MAX_FILES_PER_FOLDER, MAX_PORT = 1 << 18, 50, 65535
COMMENT = re.compile(r"^[ \t]*#.*", re.MULTILINE)
SETTING = re.compile(
    r"""(?:advertis|announce|broadcast|adv[-_]addr|public[-_.]?addr|publish_host)[\w.-]{0,60}["']?[=: \t]+((?:, +|\S)+)""", re.IGNORECASE
)
MEMBER_LIST = re.compile(r"rs\.initiate\([^)]*|--cluster create.*")  # of a replica set, and of a Redis Cluster
MONITORED = re.compile(r"sentinel monitor \S+ (\S+) (\d{1,5})\b", re.IGNORECASE)
ADDRESS = re.compile(r"(\[[0-9a-f:]+\]|(?<![\w.-])[\w.-]+):(\d{1,5})\b")
HOST = re.compile(r"[A-Za-z][\w.-]*|\d+\.\d+\.\d+\.\d+")


def list_advertised(model: Model, set_up: str) -> tuple[AdvertisedAddress, ...]:
    """Return the addresses in the original's settings and in the set-up command, without the containers' own fixed addresses."""
    scripts = _read_files(map(Path, set_up.split()))
    found = [AdvertisedAddress("the set-up command", *address) for address in _find_addresses([set_up, *scripts], [])]
    fixed = set()
    for name, service in model["services"].items():
        ports = [int(port["published"]) for port in service.get("ports", ()) if str(port.get("published")).isdecimal()]
        found += [AdvertisedAddress(name, *address) for address in _find_addresses(_list_settings(model, name), ports)]
        fixed |= {network.get(key) for network in service.get("networks", {}).values() for key in ("ipv4_address", "ipv6_address")}
    return tuple(dict.fromkeys(each for each in found if each.host not in fixed and 0 < each.port <= MAX_PORT))


def _find_addresses(texts: Iterable[str], published: list[int]) -> Iterator[tuple[str, int]]:
    text = COMMENT.sub("", "\n".join(texts)).replace("\\\n", " ")
    yield from ((host, int(port)) for host, port in MONITORED.findall(text))
    for value in (*SETTING.findall(text), *MEMBER_LIST.findall(text)):
        yield from ((host.strip("[]"), int(port)) for host, port in ADDRESS.findall(value))
        host = value.strip("\"',;")
        if HOST.fullmatch(host) and host.lower() not in ("yes", "no", "true", "false"):  # its port is another setting, or a default
            yield from ((host, port) for port in published)


def _list_settings(model: Model, name: str) -> Iterator[str]:
    """Yield a service's variables, commands and mounted files. A replica set is often formed by a health check."""
    service = model["services"][name]
    yield from (f"{key}={value or ''}" for key, value in service.get("environment", {}).items())
    for command in (service.get("entrypoint"), service.get("command"), service.get("healthcheck", {}).get("test")):
        yield command if isinstance(command, str) else " ".join(map(str, command or ()))
    for use in service.get("configs", ()):
        config = model["configs"].get(use if isinstance(use, str) else use["source"], {})
        yield config.get("content", "")
        yield from _read_files([Path(config.get("file", ""))])
    for path in (Path(bind.path) for bind in list_binds(model) if bind.service == name):
        with contextlib.suppress(OSError):
            yield from _read_files(islice(path.iterdir(), MAX_FILES_PER_FOLDER) if path.is_dir() else [path])


def _read_files(paths: Iterable[Path]) -> Iterator[str]:
    """Yield the text of those that are small, readable files. A mounted project folder also has the settings of other projects."""
    for path in paths:
        with contextlib.suppress(OSError):
            if path.is_file() and path.stat().st_size <= MAX_FILE_BYTES and path.suffix != ".md" and "compose" not in path.name:
                yield path.read_text(errors="replace")
