"""Finds a `Host` header that an application's allow-list accepts. The header never decides where a request is sent."""

from __future__ import annotations

import re
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

REJECTED = (400, 403, 421)  # by Django, Starlette and Spring; by Rails; by proxies
LOCAL_HOSTS = ("localhost", "127.0.0.1")
HOST_SETTING = re.compile(r"(?i).*((ALLOWED|TRUSTED|VIRTUAL)_?HOSTS?|SERVER_NAME|DOMAIN|(ROOT|SITE|APP|PUBLIC|EXTERNAL)_URL)")
HOST_IN_SETTING = re.compile(r"(?:\w+://)?(?:[^\s,;@/]*@)?[*.]*([A-Za-z0-9][A-Za-z0-9.-]*(?::\d+)?)[^\s,;]*")
MAX_CANDIDATES = 8


@dataclass
class Hosts:
    """What a run knows about allow-lists: the host to send to a service, and the requests whose first answer has been examined."""

    list_candidates: Callable[[], Iterable[str]]
    accepted: dict[Hashable, str] = field(default_factory=dict)
    checked: set[Hashable] = field(default_factory=set)


def list_host_names(environments: Iterable[Mapping[str, str]]) -> Iterator[str]:
    """Yield the names under which an application probably expects to be called: the local ones, then those in containers' settings."""
    yield from LOCAL_HOSTS
    values = (value for each in environments for name, value in each.items() if HOST_SETTING.fullmatch(name))
    yield from list(dict.fromkeys(host for value in values for host in HOST_IN_SETTING.findall(value)))[:MAX_CANDIDATES]


def find_accepted_host(rejected: str, status: int, candidates: Iterable[str], probe: Callable[[str], int]) -> str:
    """Return a host that is accepted if it was the host `rejected` that caused this status, or else "".

    `probe` sends a request without an effect with some host, and returns its status, or 0. The host is the cause only if the probe gets
    the same status with it, and another with a candidate.
    """
    if status not in REJECTED or probe(rejected) != status:
        return ""
    return next((host for host in candidates if host != rejected and probe(host) not in (0, status, 421, 502, 503, 504)), "")
