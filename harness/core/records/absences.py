"""What became of the containers that were restarted while a node was away."""

from __future__ import annotations

from typing import Literal

import msgspec

ERASES_DATA = "erases-data"  # the anomaly
PROXIES, OTHERS = "proxies", "others"  # the values of the parameter `meanwhile` of `host_restart`
Condition = Literal["up", "silent", "looping", "down", "finished"]


class Comeback(msgspec.Struct, omit_defaults=True):
    """One restarted container. It is "up" if it listens as before, and "silent" if it runs without that. A job may have "finished".

    meanwhile   its condition while the node was away
    afterwards  its condition once that was back; if it was "down", the run has started it
    erased      its data folders, if the start has emptied them all
    was_empty   that happened while the node was away, and it did not serve again in that time
    """

    container: str
    node: str
    meanwhile: Condition = "silent"
    afterwards: Condition = "silent"
    erased: list[str] = []
    was_empty: bool = False


class Restarts(msgspec.Struct):
    """The fields of the event `restarted-meanwhile`. `of` is the index of the fault, and `away` has the nodes that were stopped."""

    of: int
    away: list[str]
    are_proxies: bool
    comebacks: list[Comeback]
