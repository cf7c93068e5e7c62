"""The stored form of crashes at points: one crash (the table `crash` of a plan), and the result of a sweep (sweep.json)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, Literal, NamedTuple

import msgspec

from splitbrain.harness.core.decisions.sweep import Coverage
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.points import FILE_CALLS, CallPattern, Point, describe_call
from splitbrain.harness.core.verdicts.rulings import Ruling
from splitbrain.harness.core.verdicts.verdict import SCHEMA_VERSION, Reason, Valid

LOG_FILE = "crashes.json"  # in the folder of the sweep's run
SCENE_FILE, CRASHED_ARCHIVE = "crash.json", "crashed.tar.gz"  # in the folder of a run with one crash: its `Scene`, and its node's files
# Why a case that reached its point does not count. Each use adds a detail.
NOT_INJECTED = Reason("not-injected", "the fault was not injected")
NOT_PRODUCED = Reason("not-produced", "the state was not produced")  # the fault found other unsynced data than it needs
INCONCLUSIVE = Reason("inconclusive", "the check was inconclusive")  # the fault was injected, but the data had no verdict
Role = Literal["", "leader", "follower"]
Activity = Literal["load", "maintenance", "shutdown", "start-up", "recovery", "first start"]


class CrashFault(NamedTuple):
    """A fault of a sweep: the registered fault, its parameters, and its name in a sentence."""

    kind: str
    params: Mapping[str, Any]
    words: str


# Simplest first: a finding is shown with the simplest fault that causes it.
FAULTS: Mapping[str, CrashFault] = {
    "kill": CrashFault("kill", {}, "kill"),
    "lost": CrashFault("power", {}, "power cut"),
    "kept": CrashFault("power", {"unsynced": "kept"}, "power cut that keeps everything"),
    "journal": CrashFault("power", {"unsynced": "journal"}, "power cut that keeps only directory operations"),
    "data": CrashFault("power", {"unsynced": "data"}, "power cut that keeps only overwrites"),
    "metadata": CrashFault("power", {"unsynced": "metadata"}, "power cut that keeps only metadata"),
    "torn": CrashFault("power", {"unsynced": "torn"}, "power cut with a torn write"),
    "reordered": CrashFault("power", {"unsynced": "reordered"}, "power cut with reordered writes"),
    "eio": CrashFault("io_error", {"error": "EIO"}, "EIO"),
    "enospc": CrashFault("io_error", {"error": "ENOSPC"}, "ENOSPC"),
    "short": CrashFault("io_error", {"error": "ENOSPC", "effect": "short"}, "short count"),
    "partial": CrashFault("io_error", {"error": "ENOSPC", "effect": "partial"}, "short count and ENOSPC"),
    "dropped": CrashFault("io_error", {"error": "EIO", "effect": "dropped"}, "EIO with dropped data"),
}
Count = Annotated[int, msgspec.Meta(ge=0)]
SECTOR, BLOCK = 512, 4096


class Aim(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True, frozen=True):
    """Which occurrences of a pair of calls are the point.

    nth        1 for the first one within an operation or other activity, and so on; 0 for one across two of them; None for any
    kind       the kind of the operation, such as "overwrite"; "" for any
    unsynced   globs of files that must have unsynced data
    span       the write at the point must cross a multiple of this many bytes
    write      the write after the point must need a new block ("grows"), or be one that can be "short"
    temporary  the patterns of temporary names that the sweep has learned
    edge       a block must end this many bytes after the start of the write at the point or, if negative, before its end
    """

    nth: Count | None = None
    unsynced: tuple[str, ...] = ()
    kind: str = ""
    span: Count = 0
    write: Literal["", "grows", "short"] = ""
    temporary: tuple[tuple[str, Count, Count, str], ...] = ()
    edge: int = 0

    def describe(self) -> list[str]:
        """Return what tells this point from others with the same calls."""
        nth = [] if self.nth in (None, 1) else [f"occurrence {self.nth}" if self.nth else "across two operations"]
        kind = [f"in {'an' if self.kind[0] in 'aeiou' else 'a'} {self.kind}"] if self.kind else []
        edge = [f"with a block boundary in its {'first' if self.edge > 0 else 'last'} bytes"] if self.edge else []
        return [*nth, *kind, *edge, *([f"with {' and '.join(map(_quote, self.unsynced))} unsynced"] if self.unsynced else [])]


class Crash(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True, frozen=True):
    """One fault at one point of a node, and how to get there.

    during        what the node is made to do; for "maintenance", `action` names one of the target's actions
    fault         a key of FAULTS; "" does the same without a fault
    after, before the calls on both sides of the point; with neither, the node is idle between two operations
    then          for a call that fails: the crash that follows it
    cause         for "recovery", or a `restarted` load: the crash that the node recovers from
    warm_up       how many operations the store has served before the point is awaited
    max_ops, max_s  the point counts as not reached once the load has exceeded both
    seed          chooses which unsynced writes survive
    noauto_da_alloc  whether the disk has this option of ext4 even if the fault does not need it
    aim           narrows the point; without it, as earlier releases stored crashes, only MAIN_CALLS count
    part          the name of the state that a power cut leaves (nemeses/agent/disks/states.py); "" lets `seed` choose
    midway        whether the power is cut in the middle of the write `before`
    goes_on       whether more operations come between a failed sync and `then`
    retries       whether the node does the failed task again before `then`
    role          which node of several is held at the point; "" is the first
    everywhere    whether the fault hits all nodes at once
    restarted     whether the point is its first occurrence after a restart
    """

    during: Activity = "load"
    fault: str = ""
    after: CallPattern | None = None
    before: CallPattern | None = None
    action: str = ""
    then: str = ""
    cause: Crash | None = None
    warm_up: Annotated[int, msgspec.Meta(ge=0)] = 0
    max_ops: Annotated[int, msgspec.Meta(ge=0)] = 0
    max_s: Annotated[float, msgspec.Meta(ge=0, le=1e6)] = 0.0
    seed: int = 0
    noauto_da_alloc: bool = False
    aim: Aim | None = None
    part: str = ""
    midway: bool = False
    goes_on: bool = False
    role: Role = ""
    everywhere: bool = False
    retries: bool = False
    restarted: bool = False

    @property
    def point(self) -> Point | None:
        """Where to hold the node. Between two calls that is the last moment, by which the most has been acknowledged."""
        if self.before is not None:
            return Point("before", self.before, following=self.after)
        return Point("after", self.after) if self.after is not None else None

    @property
    def faults(self) -> list[str]:
        """All faults that it injects, in order."""
        return [*(self.cause.faults if self.cause else ()), *filter(None, (self.fault, self.then))]

    @property
    def needs(self) -> list[str]:
        """The faults that its cluster must be ready for."""
        return [*self.faults, *(["metadata"] if self.noauto_da_alloc else [])]

    def describe_point(self) -> str:
        """Describe the point: "after rename of `a.tmp` to `a`, before fsync of `./`, during recovery"."""
        if self.point is None and self.during != "load":
            return ", ".join([f"a few operations after {self._name_activity()}", *self._list_circumstances()[1:]])
        words = ("after" if self.before else "right after", self.after), ("in the middle of" if self.midway else "before", self.before)
        sides = [f"{side} {_describe(call)}" for side, call in words if call is not None]
        return ", ".join([*(sides or ["between two operations"]), *self._list_circumstances()])

    def describe(self) -> str:
        """Describe the fault and the point."""
        if not self.fault:
            return f"no fault, during {self.action or self.during}"
        text = f"{FAULTS[self.fault].words} {self.describe_point()}"
        if self.then and self.before is not None:
            after = [f"after {_describe(self.after)}"] if self.after is not None else []
            parts = [f"{FAULTS[self.fault].words} from {_describe(self.before)}", *after, *self._list_circumstances()]
            between = "the same task again and " if self.retries else "more operations and " * self.goes_on
            text = f"{', '.join(parts)}, then {between}a {FAULTS[self.then].words}"
        return f"{text} (first crash: {self.cause.describe()})" if self.cause is not None else text

    def _name_activity(self) -> str:
        return self.action or self.during.replace("first", "the first")

    def _list_circumstances(self) -> list[str]:
        during = [] if self.during == "load" else [f"during {self._name_activity()}"]
        during += ["for the first time after a restart"] * self.restarted
        role = {"leader": ["on the leader"], "follower": ["on a follower"], "": []}[self.role]
        return [*during, *(self.aim.describe() if self.aim else []), *role, *(["hitting all nodes"] if self.everywhere else [])]


def _quote(glob: str) -> str:
    return f"`{glob.removeprefix('./') or './'}`" if glob else ""


def _describe(pattern: CallPattern) -> str:
    return describe_call(pattern.call, _quote(pattern.path), _quote(pattern.to))


def read_crash(table: Mapping[str, Any]) -> Crash:
    """Parse a plan's table `crash`. Raise UsageError if it is invalid."""
    hint = "`splitbrain search TARGET --crash-points` writes such plans"
    try:
        crash = msgspec.convert(dict(table), Crash)
    except msgspec.ValidationError as error:
        raise UsageError(f"the plan's crash is invalid: {error}", way_out=hint) from error
    for each in filter(None, (crash, crash.cause)):
        calls = [pattern.call for pattern in (each.after, each.before) if pattern is not None]
        if unknown := [*(name for name in each.faults if name not in FAULTS), *(call for call in calls if call not in FILE_CALLS)]:
            raise UsageError(f"the plan's crash has an unknown fault or call {unknown[0]!r}", way_out=hint)
        is_free = each.restarted and each.during == "load"
        if (not is_free and (each.during == "recovery") != (each.cause is not None)) or (each is not crash and each.cause is not None):
            raise UsageError("the plan's crash must have one `cause` if it is during recovery, and none otherwise", way_out=hint)
    return crash


class SweepSettings(NamedTuple):
    """What a sweep needs besides a plan.

    faults       the keys of FAULTS to try at each point
    limit_s      its time limit
    thorough     whether time that is left goes to optional cases
    after_error  the crash that follows a call that fails; only a power cut shows that a failed sync was ignored
    named        the faults that the user named, which must be possible; the others are left out if the cluster cannot inject them
    """

    faults: tuple[str, ...]
    limit_s: float
    thorough: bool = False
    after_error: str = "lost"
    named: tuple[str, ...] = ()

    def choose_follow_up(self, fault: str) -> str:
        """Return the crash that follows a fault, or "" if the fault is a crash itself."""
        return self.after_error if FAULTS[fault].kind == "io_error" else ""

    @property
    def needs(self) -> list[str]:
        """The faults that its cluster must be ready for."""
        return [*self.faults, *filter(None, map(self.choose_follow_up, self.faults))]


class Failure(msgspec.Struct, omit_defaults=True):
    """A crash after which the checkers found an anomaly.

    anomaly, effect  its type, and what it means in a few words
    history          the file with the operations, in the folder of the sweep's run
    previous         the crash before it on the same data, whose damage may have shown only now
    has_data         whether a write to this data folder had been acknowledged
    """

    description: str
    crash: Crash
    anomaly: str
    effect: str
    history: str
    previous: Crash | None = None
    has_data: bool = False


class LastCall(msgspec.Struct):
    """One of the calls before a crash. `outcome` says what became of a write, and of the call before which the node was held."""

    says: str
    outcome: str = ""
    has_run: bool = True


class Scene(msgspec.Struct):
    """What led to a crash, and what it left.

    calls    the node's last calls, oldest first
    files    path -> size of the first files in its data folder before it started again
    archive  says what CRASHED_ARCHIVE holds, or why there is none
    """

    calls: list[LastCall] = []
    files: dict[str, int] = {}
    archive: str = ""


class Finding(msgspec.Struct):
    """Failures that probably show one bug.

    summary      `crash` and its effect
    crash        the fault and the point
    confirmed    whether a run with only that crash had the same anomaly; `run` is its folder
    state        what the crash left on the disk, and which file system allows that
    unpromised   why it breaks no promise, or ""
    intermittent whether a second run with that crash lacked the anomaly
    scene        of the run that confirmed it
    """

    summary: str
    anomaly: str
    failures: list[Failure]
    crash: str = ""
    confirmed: bool = False
    run: str = ""
    state: str = ""
    unpromised: str = ""
    intermittent: bool = False
    scene: Scene | None = None
    effect: str = ""  # what went wrong, without the crash

    @property
    def is_bug(self) -> bool:
        """Whether it makes the verdict invalid."""
        return self.confirmed and not self.unpromised


class Covered(msgspec.Struct):
    """What a sweep's verdict is about.

    faults       each key of FAULTS -> how often it was injected
    file_system  the one whose power was cut, or ""
    states       how many crashes left a state that no other one at their point did
    lossy        how many of those states lack something that the program had written
    load         what the operations did
    """

    faults: dict[str, int] = {}
    file_system: str = ""
    states: int = 0
    lossy: int = 0
    load: str = ""


class SweepLog(msgspec.Struct):
    """What the run of a sweep found.

    points     each point -> the faults that were injected there
    unchecked  each crash after which the checkers had no verdict -> the reason
    cut_short  why the sweep ended early, or ""
    silent     whether the node made no watched call under load
    blind      what the sweep could not see or inject, although the verdict depends on it
    """

    coverage: Coverage = msgspec.field(default_factory=Coverage)
    points: dict[str, list[str]] = {}
    failures: list[Failure] = []
    notes: list[str] = []
    unchecked: dict[str, str] = {}
    cut_short: str = ""
    silent: bool = False
    blind: list[Reason] = []
    covered: Covered = msgspec.field(default_factory=Covered)


class SweepResult(msgspec.Struct):
    """The content of sweep.json. `valid` is true, false or "unknown", and `reason` says why it is unknown."""

    path: str
    valid: Valid
    reason: str
    seconds: float
    coverage: Coverage
    findings: list[Finding]
    points: dict[str, list[str]]
    notes: list[str]
    schema: int = SCHEMA_VERSION
    covered: Covered | None = None
    reasons: list[Reason] = []
    rulings: list[Ruling] = []
