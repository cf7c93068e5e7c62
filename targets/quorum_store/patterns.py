"""The switches of quorum_store: for each pattern, its options, the file that implements it, and that file's settings.

The nodes do not load a pattern that is off; this module decides from the options alone which files a run loads. Each file, in node/ or
`quorum_runtime`, has a function `install(node, settings)`. A kind of cell is the file kind_<name>.py.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.options import Option
from splitbrain.targets.quorum_store.client import (
    AbdClient,
    CausalClient,
    CounterClient,
    EventsClient,
    GrowOnlyClient,
    LockClient,
    MergingClient,
    QuorumClient,
    SessionClient,
)

Options = Mapping[str, Any]
Settings = dict[str, Any]


class Pattern(NamedTuple):
    """A pattern that a run can switch on.

    file      the module that implements it, without ".py"
    options   the target's options that it adds
    settings  returns the settings for its `install` from the target's options, or None if it is off; raises UsageError for bad options
    kinds     the kinds of cells that it needs
    """

    file: str
    options: Mapping[str, Option]
    settings: Callable[[Options], Settings | None]
    kinds: tuple[str, ...] = ()
    client: type[QuorumClient] | None = None  # the client with its capabilities; the first active pattern's is used
    modes: tuple[str, ...] = ("lww",)  # where it is allowed; elsewhere it could break the mode's guarantees


def _in_mode(opt: Options, *modes: str) -> bool:
    return opt["mode"] in modes


def _read_repair(opt: Options) -> Settings | None:
    how = opt["read_repair"]
    if how == "off":
        return None
    if how in ("blocking", "background"):
        return {"how": how, "chance": 1.0}
    try:
        chance = float(how)
    except ValueError:
        chance = -1.0
    if not 0 < chance <= 1:
        raise UsageError(f"read_repair={how} is unknown", way_out="use off, blocking, background, or a probability such as 0.1")
    return {"how": "background", "chance": chance}


def _hints(opt: Options) -> Settings | None:
    if opt["sloppy"] and not opt["hints"]:
        raise UsageError("sloppy=true requires hints=true", way_out="use -o hints=true -o sloppy=true")
    return {"ttl": opt["hint_ttl"], "sloppy": opt["sloppy"]} if opt["hints"] else None


MODE_FILES = ("abd", "paxos")  # files that are modes of their own
GUARANTEES = ("read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads")


def _sessions(opt: Options) -> Settings | None:
    if opt["sessions"] == "off":
        return None
    if unknown := sorted(set(opt["sessions"].split("+")) - {*GUARANTEES, "none", "all"}):
        raise UsageError(
            f"sessions={unknown[0]} is not a session guarantee",
            way_out=f"use off, none, all, or any of {', '.join(GUARANTEES)}, joined by +",
        )
    if not _in_mode(opt, "lww"):
        raise UsageError(
            f"mode {opt['mode']} does not support sessions: it is already linearizable", way_out="use -o mode=lww, or -o sessions=off"
        )
    return {}


def _commit_wait(opt: Options) -> Settings | None:
    if opt["uncertainty"] and opt["stamps"] != "wall":
        raise UsageError(f"uncertainty requires wall-clock timestamps, not stamps={opt['stamps']}", way_out="use -o stamps=wall")
    return {"uncertainty": opt["uncertainty"]} if opt["uncertainty"] else None


def _skew(opt: Options) -> Settings | None:
    if opt["skew_refuse"] and not opt["skew_bound"]:
        raise UsageError("skew_refuse=true requires skew_bound", way_out="use -o skew_bound=0.05 -o skew_refuse=true")
    return {"bound": opt["skew_bound"], "refuse": opt["skew_refuse"]} if opt["skew_bound"] else None


def _leases(opt: Options) -> Settings | None:
    if not 0 <= opt["lease_margin"] <= opt["lease"]:
        raise UsageError(
            f"lease_margin={opt['lease_margin']:g} is invalid for a lease of {opt['lease']:g} s",
            way_out="use, for example, -o lease=1 -o lease_margin=0.2",
        )
    return {"length": opt["lease"], "margin": opt["lease_margin"]} if opt["lease"] else None


def _fencing(opt: Options) -> Settings | None:
    if opt["fencing"] and not opt["lease"]:
        raise UsageError("fencing=true requires a lease", way_out="use -o mode=paxos -o lease=1 -o fencing=true")
    return {} if opt["fencing"] else None


EVENT_LOG_OPTIONS = {"snapshots": 0, "projections": "off", "retries": "off"}  # options that need the event log, with their "off" values


def _events(how: str) -> Callable[[Options], Settings | None]:
    def settings(opt: Options) -> Settings | None:
        given = [name for name, off in EVENT_LOG_OPTIONS.items() if opt[name] != off]
        if given and opt["events"] == "off":
            raise UsageError(
                f"{given[0]}={opt[given[0]]} requires the event log, which is off", way_out=f"use -o events=consensus -o {given[0]}=…"
            )
        if opt["events"] == "naive" and (opt["projections"] != "off" or opt["snapshots"]):
            raise UsageError("events=naive may change an event that was already applied", way_out="use -o events=consensus")
        return {} if opt["events"] == how else None

    return settings


def _snapshots(flaw: str) -> Callable[[Options], Settings | None]:
    """Return the settings function for snapshots with this flaw ("none" for correct ones)."""

    def settings(opt: Options) -> Settings | None:
        if opt["snapshot_flaw"] != "none" and opt["snapshots"] <= 0:
            raise UsageError(f"snapshot_flaw={opt['snapshot_flaw']} requires snapshots", way_out="use -o snapshots=5, or omit the option")
        return {"every": opt["snapshots"]} if opt["snapshots"] > 0 and opt["snapshot_flaw"] == flaw else None

    return settings


def _compaction(*flaws: str) -> Callable[[Options], Settings | None]:
    """Return the settings function for compaction with one of these flaws ("none" for the correct one)."""

    def settings(opt: Options) -> Settings | None:
        how, flaw = opt["compaction"], opt["compaction_flaw"]
        try:
            every = {"off": 0.0, "on": 0.0}[how] if how in ("off", "on") else float(how)
        except ValueError:
            every = -1.0
        if every < 0 or (how not in ("off", "on") and not 0 < every < math.inf):
            raise UsageError(f"compaction={how} is unknown", way_out="use off, on (when the log is full), or seconds such as 0.5")
        if how == "off" and flaw != "none":
            raise UsageError(f"compaction_flaw={flaw} requires compaction", way_out="use -o compaction=on, or omit compaction_flaw")
        return {"every": every, "forgets": flaw} if how != "off" and flaw in flaws else None

    return settings


ALL_MODES = ("lww", "abd", "paxos")
FLAWS = ("none", "order", "tombstones", "hints")


def _require_fsync(opt: Options, option_text: str) -> Settings:
    """Return the settings of a pattern whose nodes number their own writes. Refuse fsync=never, which could reuse a number."""
    if opt["fsync"] == "never":
        raise UsageError(
            f"{option_text} requires each node's counters to be durable, and fsync=never may lose them", way_out="use -o fsync=always"
        )
    return {}


def _counters(opt: Options) -> Settings | None:
    return _require_fsync(opt, "counters=crdt") if opt["counters"] == "crdt" else None


def _siblings(opt: Options) -> Settings | None:
    return _require_fsync(opt, "siblings=vectors") if opt["siblings"] == "vectors" else None


def _observed_sets(opt: Options) -> Settings | None:
    if opt["adds_win"] and not opt["removable"]:
        raise UsageError("adds_win=true requires removable=true", way_out="use -o removable=true -o adds_win=true")
    return _require_fsync(opt, "adds_win=true") if opt["adds_win"] else None


def _causal(opt: Options) -> Settings | None:
    if not opt["causal"]:
        return None
    if others := [name for name in ("n", "r", "w", "read_level", "write_level", "repair", "sessions") if opt[name] not in (0, "", "off")]:
        raise UsageError(
            f"causal=true cannot be combined with {others[0]}: each node holds all keys, answers locally and replicates in the background",
            way_out=f"omit {others[0]}",
        )
    return _require_fsync(opt, "causal=true")


PATTERNS: tuple[Pattern, ...] = (
    Pattern("abd", {}, lambda opt: {} if _in_mode(opt, "abd") else None, ("lww", "gset"), AbdClient),
    Pattern("registers", {}, lambda opt: {} if _in_mode(opt, "lww") else None, ("lww",)),
    Pattern("cas_naive", {}, lambda opt: {} if _in_mode(opt, "lww") else None),
    Pattern("paxos", {}, lambda opt: {} if _in_mode(opt, "paxos") else None, ("paxos",)),
    Pattern(
        "sessions",
        {"sessions": Option("off", f"session guarantees of registers: none, all, or any of {', '.join(GUARANTEES)}, joined by +")},
        _sessions,
        client=SessionClient,
    ),
    Pattern(
        "causal",
        {
            "causal": Option(
                False, "causal delivery for registers: no node exposes a write before its dependencies; sessions carry a vector clock"
            )
        },
        _causal,
        ("causal",),
        CausalClient,
    ),
    Pattern(
        "siblings",
        {
            "siblings": Option(
                "off",
                "sets stored as one value and merged by clients. vectors: version vectors keep concurrent writes; naive: last write wins",
                ("off", "vectors", "naive"),
            )
        },
        _siblings,
        ("siblings",),
        MergingClient,
    ),
    Pattern("siblings_naive", {}, lambda opt: {} if opt["siblings"] == "naive" else None, client=MergingClient),
    Pattern(
        "counters",
        {
            "counters": Option(
                "off", "counter implementation. crdt: one entry per node; naive: read, add, write back", ("off", "crdt", "naive")
            )
        },
        _counters,
        ("counter",),
        CounterClient,
    ),
    Pattern("counters_naive", {}, lambda opt: {} if opt["counters"] == "naive" else None, ("lww",), CounterClient),
    Pattern(
        "events",
        {
            "events": Option(
                "off",
                "accounts as event logs. consensus: each version is decided once; naive: check, then write",
                ("off", "consensus", "naive"),
            )
        },
        _events("consensus"),
        ("paxos", "event"),
        EventsClient,
    ),
    Pattern("events_naive", {}, _events("naive"), ("lww",), EventsClient),
    Pattern(
        "snapshots",
        {
            "snapshots": Option(0, "events between snapshots of an account's balance; 0: no snapshots"),
            "snapshot_flaw": Option(
                "none",
                "deliberate snapshot bug. version: the version is read when the snapshot is stored, not when it is computed",
                ("none", "version"),
            ),
        },
        _snapshots("none"),
        ("snapshot",),
    ),
    Pattern("snapshots_naive", {}, _snapshots("version"), ("snapshot",)),
    Pattern(
        "projections",
        {
            "projections": Option(
                "off",
                "read accounts from each node's read model: lag (may be stale) | wait (for the session's last known version)",
                ("off", "lag", "wait"),
            )
        },
        lambda opt: {} if opt["projections"] != "off" else None,
    ),
    Pattern("at_least", {}, lambda opt: {} if opt["projections"] == "wait" else None),
    Pattern(
        "idempotency",
        {
            "retries": Option(
                "off", "client retries of unanswered appends: blind | keyed (with an idempotency key)", ("off", "blind", "keyed")
            )
        },
        lambda opt: {} if opt["retries"] == "keyed" else None,
    ),
    Pattern("sets", {}, lambda opt: {} if _in_mode(opt, "lww") and not opt["removable"] else None, ("gset",), GrowOnlyClient),
    Pattern(
        "removable_sets",
        {"removable": Option(False, "sets that support removal, with a tombstone per removed element")},
        lambda opt: {} if opt["removable"] and not opt["adds_win"] else None,
        ("lww",),
    ),
    Pattern(
        "observed_sets",
        {"adds_win": Option(False, "observed-remove sets: a remove deletes only the adds that it has seen, without using clocks")},
        _observed_sets,
        ("siblings",),
    ),
    Pattern(
        "tombstones",
        {"grace": Option(0.0, "tombstone grace period in seconds; 0: keep tombstones forever")},
        lambda opt: {"grace": opt["grace"]} if opt["grace"] else None,
    ),
    Pattern(
        "repair",
        {"repair": Option(0.0, "seconds between Merkle-tree full repairs on each node; 0: off")},
        lambda opt: {"interval": opt["repair"]} if opt["repair"] else None,
    ),
    Pattern(
        "read_repair",
        {"read_repair": Option("off", "read repair: off | blocking | background | a probability such as 0.1")},
        _read_repair,
    ),
    Pattern(
        "hints",
        {
            "hints": Option(False, "hinted handoff: store the writes that a replica missed, and deliver them when it is back"),
            "hint_ttl": Option(3600.0, "time to live of a hint, in seconds"),
            "sloppy": Option(False, "sloppy quorum: other nodes stand in for unreachable replicas and count towards w"),
        },
        _hints,
        ("hint",),
    ),
    Pattern(
        "commit_wait",
        {
            "uncertainty": Option(
                0.0, "clock uncertainty in seconds for commit wait: a write waits until its timestamp has passed on all nodes; 0: off"
            )
        },
        _commit_wait,
    ),
    Pattern(
        "skew",
        {
            "skew_bound": Option(
                0.0, "maximum clock skew in seconds; nodes and clients measure the nodes' clocks and raise an alarm beyond it; 0: off"
            ),
            "skew_refuse": Option(
                False, "a node whose clock skew may exceed skew_bound rejects writes, and clients stop sending it writes"
            ),
        },
        _skew,
        modes=("lww", "abd", "paxos"),
    ),
    Pattern(
        "leases",
        {
            "lease": Option(0.0, "lease duration of locks, in seconds; 0: no locks"),
            "lease_margin": Option(
                0.0, "safety margin for clock skew, in seconds: a holder stops trusting its lease this long before it expires"
            ),
        },
        _leases,
        client=LockClient,
        modes=("paxos",),
    ),
    Pattern(
        "fencing",
        {"fencing": Option(False, "fencing tokens: the protected resource rejects tokens of superseded leases")},
        _fencing,
        modes=("paxos",),
    ),
    Pattern(
        "trips",
        {"trips": Option(False, "record each replica's write latency, from which staleness is predicted")},
        lambda opt: {} if opt["trips"] else None,
    ),
    Pattern(
        "compaction",
        {
            "compaction": Option("on", "log compaction into segments: off | on (when the log is full) | interval in seconds"),
            "compaction_flaw": Option(
                "none", "deliberate compaction bug. order: not crash-safe; tombstones, hints: compaction drops them", FLAWS
            ),
        },
        _compaction("none"),
        modes=ALL_MODES,
    ),
    Pattern("compaction_naive", {}, _compaction("order"), modes=ALL_MODES),
    Pattern("compaction_forgetful", {}, _compaction("tombstones", "hints"), modes=ALL_MODES),
    # This must be last, because it wraps what all the others have installed.
    Pattern(
        "directed",
        {"directed": Option(False, "messages, background work and clocks advance only on command; used by `splitbrain spec replay`")},
        lambda opt: {} if opt["directed"] else None,
        modes=("lww", "abd", "paxos"),
    ),
)


def options() -> dict[str, Option]:
    """Return the options of all patterns."""
    return {name: option for pattern in PATTERNS for name, option in pattern.options.items()}


def pattern_config(opt: Options) -> dict[str, Any]:
    """Return the nodes' "patterns" (file -> settings) and "kinds". Raise UsageError for options that do not fit."""
    patterns: dict[str, Settings] = {}
    kinds: dict[str, None] = {}
    for pattern in PATTERNS:
        settings = pattern.settings(opt)
        if settings is not None and pattern.file not in MODE_FILES and opt["mode"] not in pattern.modes:
            # Name the pattern's first option. A variant such as counters_naive has none, and is chosen by the option `counters`.
            option_name, mode = next(iter(pattern.options), pattern.file.partition("_")[0]), pattern.modes[0]
            raise UsageError(
                f"{option_name}={opt[option_name]} requires mode {mode}, not {opt['mode']}",
                way_out=f"use -o mode={mode}, or omit {option_name}",
            )
        if settings is not None:
            patterns[pattern.file] = settings
            kinds.update(dict.fromkeys(pattern.kinds))
    return {"patterns": patterns, "kinds": list(kinds)}


def select_client(opt: Options) -> type[QuorumClient]:
    """Return the client class for the patterns that are on."""
    return next((p.client for p in PATTERNS if p.client is not None and p.settings(opt) is not None), QuorumClient)
