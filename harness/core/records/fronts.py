"""What a trial on a copy has shown about the proxies in front of one system."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple


class Way(NamedTuple):
    """A port of a service through which the system's data can be read.

    no_writes  why the load cannot use it, as in "accepts no writes"; "" if each write through it has arrived
    is_inner   another of the proxies passes its requests on to this service
    """

    service: str
    port: int
    no_writes: str = ""
    is_inner: bool = False

    @property
    def label(self) -> str:
        """The way as `--via` takes it."""
        return f"{self.service}:{self.port}"


class Front(NamedTuple):
    """The proxies of one system. The inner `ways` come last. `dead_ends` has a clause for each known proxy without any way."""

    ways: tuple[Way, ...] = ()
    dead_ends: tuple[str, ...] = ()


Fronts = Mapping[tuple[str, ...], Front]  # by a system's target and services


class ProxyContainer(NamedTuple):
    """A container of the present copy, and those of its ports that lead to the system. `is_inner` is as in `Way`."""

    name: str
    service: str
    ports: tuple[int, ...]
    is_inner: bool = False
