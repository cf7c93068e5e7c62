"""Reads the impact of an injection. Runs of earlier releases and other tools' histories record none, so a table stands in.

The table says what these names meant when they were stored. A new fault needs no entry: it declares its `impact`.
"""

from __future__ import annotations

from contextlib import suppress
from functools import cache
from typing import Any

import msgspec
from msgspec.structs import replace

from splitbrain.harness.core.protocols.impact import IMPACT_FIELD, Impact
from splitbrain.harness.core.settings.registry import is_registered

_IMPACTS_OF_KINDS = (
    (("kill", "stop", "restart"), Impact(state="down", crashes=True)),
    (("power",), Impact(state="down", crashes=True, disk="unsynced")),
    (("delete",), Impact(state="down", crashes=True, is_staggered=True)),
    (("rolling", "upgrade"), Impact(crashes=True, is_staggered=True)),
    (("membership",), Impact(crashes=True, disk="removed")),
    (("pause",), Impact(state="paused", disconnects=True)),
    (("partition",), Impact(state="isolated", disconnects=True)),
    (("flap",), Impact(disconnects=True)),
    (("bit_flip", "chunks", "truncate"), Impact(state="down", disk="damaged")),
    (("disk_eio", "disk_full", "io_error"), Impact(may_crash=True, disk="failing")),
    (("fds", "memory"), Impact(may_crash=True)),
    (("command",), Impact(runs_command=True, is_unknown=True)),
    (("corrupt", "delay", "duplicate", "loss", "rate", "reorder", "reset", "dns", "clients"), Impact()),
    (("clock", "disk_slow", "maintenance", "scheduling", "slow_cpu"), Impact()),
)
UNRECORDED_IMPACTS = {kind: impact for kinds, impact in _IMPACTS_OF_KINDS for kind in kinds}
UNKNOWN_IMPACT = Impact(is_unknown=True)


def read_impact(kind: str, value: Any) -> Impact:
    """Return the impact of an injection, given its `f` and its value."""
    fields = value if isinstance(value, dict) else {}
    if IMPACT_FIELD in fields:
        with suppress(msgspec.ValidationError):  # another tool may have anything under that name
            return msgspec.convert(fields[IMPACT_FIELD], Impact)
    params = fields["params"] if isinstance(fields.get("params"), dict) else {}
    impact = UNRECORDED_IMPACTS.get(kind)
    if impact is None:
        return _ask_registered_fault(kind, params)
    if impact.disk == "damaged" and params.get("service") == "alive":
        return replace(impact, state="")
    if kind == "upgrade" and params.get("how") == "all":
        return replace(impact, is_staggered=False)
    return impact


def _ask_registered_fault(kind: str, params: dict[str, Any]) -> Impact:
    """Return what an installed fault declares, or else what its mechanism implies. Code from a user's file is never loaded."""
    if not is_registered("faults", kind):
        return UNKNOWN_IMPACT
    from splitbrain.harness.core.nemesis.fault import load_fault_class  # it imports asyncio, which a small check would notice

    fault = load_fault_class(kind)()
    if (declared := fault.get_impact(params)) is not None:
        return declared
    # The same mechanism can do the same harm, but need not hold the nodes in the same state.
    return replace(_find_impact_of_effect(fault.effect), state="", is_staggered=fault.in_turn(params))


@cache
def _find_impact_of_effect(effect: str) -> Impact:
    from splitbrain.harness.core.nemesis.fault import load_fault_class

    alike = (impact for kind, impact in UNRECORDED_IMPACTS.items() if load_fault_class(kind).effect == effect)
    return next(alike, UNKNOWN_IMPACT)
