"""The switches of order_service: for each pattern, its options, the file that implements it, and that file's settings.

A pattern that is off is not loaded, and its naive counterpart takes its place. Each file, in app/ or `quorum_runtime`, has a function
`install(node, settings)`; they are installed in the order of PATTERNS. A kind of cell is the file kind_<name>.py.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.options import Option

Options = Mapping[str, Any]
Settings = dict[str, Any]


class Pattern(NamedTuple):
    """A pattern's file, a function that returns its settings (None if it is off), and the kinds of cells that it needs."""

    file: str
    settings: Callable[[Options], Settings | None]
    kinds: tuple[str, ...] = ()


def _when(option: str, *values: Any) -> Callable[[Options], Settings | None]:
    return lambda opt: {} if opt[option] in values else None


def _periodic(option: str) -> Callable[[Options], Settings | None]:
    """Return a settings function that turns the pattern on if the option is a number of seconds above 0."""
    return lambda opt: {"interval": opt[option]} if opt[option] else None


def _compaction(how: str) -> Callable[[Options], Settings | None]:
    return lambda opt: {"interval": 0.5} if opt["compaction"] == how else None


OPTIONS: Mapping[str, Option] = {
    "w": Option(2, "write quorum: how many of the 3 databases must store a write before it is acknowledged"),
    "r": Option(2, "read quorum: how many of the 3 databases a read waits for; 1: only the offer's first database"),
    "stock": Option(
        "claims",
        "stock allocation. claims: a unit goes to the order that a majority accepts; naive: read the stock, then take the first free unit",
        ("claims", "naive"),
    ),
    "changes": Option(
        "entries",
        "how order updates are stored. entries: one immutable entry per version; record: overwritten in place",
        ("entries", "record"),
    ),
    "stamps": Option("hlc", "clock that orders versions: hybrid logical clock, Lamport clock or wall clock", ("hlc", "lamport", "wall")),
    "closing": Option(
        "interval",
        "when an offer closes. interval: as soon as its closing time may have passed; naive: now >= closing",
        ("interval", "naive"),
    ),
    "skew": Option(0.0, "maximum clock skew in seconds; beyond it an instance raises an alarm and rejects orders; 0: no monitor"),
    "digests": Option(False, "digest reads: compare each result with the checksums of a majority"),
    "hints": Option(True, "hinted handoff: store the entries that a database missed, and deliver them when it is back"),
    "hint_ttl": Option(3600.0, "time to live of a hint, in seconds"),
    "read_repair": Option("background", "read repair: reads repair differences between databases", ("off", "background", "blocking")),
    "repair": Option(1.0, "seconds between an instance's checksum-based full repairs; 0: off"),
    "compaction": Option(
        "patient", "compaction of superseded versions: off | patient | hasty (deliberately too early)", ("off", "patient", "hasty")
    ),
    "appendfsync": Option("always", "Redis appendfsync setting: always | everysec | no", ("always", "everysec", "no")),
}

PATTERNS: tuple[Pattern, ...] = (
    Pattern("orders", lambda opt: {}, ("gset",)),
    Pattern("report", lambda opt: {}),
    Pattern("claims", _when("stock", "claims")),
    Pattern("stock", _when("stock", "naive")),
    Pattern("entries", _when("changes", "entries")),
    Pattern("record", _when("changes", "record"), ("record",)),
    Pattern("true_time", lambda opt: {} if opt["closing"] == "interval" or opt["skew"] else None),
    Pattern("closing_interval", _when("closing", "interval")),
    Pattern("closing_naive", _when("closing", "naive")),
    Pattern("skew", lambda opt: {"bound": opt["skew"]} if opt["skew"] else None),
    Pattern("digests", _when("digests", True)),
    Pattern("hints", lambda opt: {"ttl": opt["hint_ttl"], "sloppy": False} if opt["hints"] else None, ("hint",)),
    Pattern("read_repair", lambda opt: {"how": opt["read_repair"], "chance": 1.0} if opt["read_repair"] != "off" else None),
    Pattern("full_repair", _periodic("repair")),
    Pattern("compaction", _compaction("patient")),
    Pattern("compaction_hasty", _compaction("hasty")),
)


def pattern_config(opt: Options) -> dict[str, Any]:
    """Return the application's "patterns" (file -> settings) and "kinds". Raise UsageError for options that do not fit."""
    for name in ("r", "w"):
        if not 1 <= opt[name] <= 3:
            raise UsageError(f"{name}={opt[name]} of 3 databases", way_out=f"use -o {name}=1, 2 or 3")
    for name in ("skew", "repair", "hint_ttl"):
        if opt[name] < 0:
            raise UsageError(f"{name}={opt[name]:g} is not a duration", way_out=f"give a number of seconds, such as -o {name}=1")
    if opt["compaction"] != "off" and opt["changes"] == "record":
        raise UsageError("with changes=record there are no versions to compact", way_out="use -o compaction=off, or omit -o changes")
    active = {pattern.file: (pattern, settings) for pattern in PATTERNS if (settings := pattern.settings(opt)) is not None}
    kinds = dict.fromkeys(kind for pattern, _ in active.values() for kind in pattern.kinds)
    return {"patterns": {file: settings for file, (_, settings) in active.items()}, "kinds": list(kinds)}
