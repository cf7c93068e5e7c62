"""What a survey has found about the addresses of a system's primaries."""

from __future__ import annotations

from typing import NamedTuple


class Addressing(NamedTuple):
    """Whether a primary can get another address, and whether anybody would notice. Without a leader, any data node counts as one.

    unmovable     why none can get another address, or ""
    only_movable  if only some can: the container of one of them
    has_callers   it has peers or managers, or a known proxy uses it. An application without load would show nothing
    """

    unmovable: str = ""
    only_movable: str = ""
    has_callers: bool = True
