"""The course of a run: its phases, what ended it early, and what it has to tell its user."""

from __future__ import annotations

import msgspec

from splitbrain.harness.core.events.base import Event


class EarlyViolation(msgspec.Struct):
    """The first violation in the history so far, with its message (`says`). `type` is "" if there is none."""

    type: str = ""
    says: str = ""
    at_s: float = 0.0


class Started(Event, frozen=True, tag="start"):
    """The first event, which relates the run's clock to the wall clock. A run in simulated time has neither field."""

    optional = ("wall_ns", "pid")

    wall_ns: int | None = None
    pid: int | None = None


class PhaseBegan(Event, frozen=True, tag="phase"):
    """A phase of the run begins. Only earlier releases wrote `says`."""

    optional = ("says",)

    phase: str
    says: str = ""


class SweepProgress(Event, frozen=True, tag="progress"):
    """`done` of a sweep's `total` cases are over, and `says` is what happens now."""

    done: int = 0
    total: int = 0
    says: str = ""


class StepPlayed(Event, frozen=True, tag="step"):
    """A step of a plan's script is over. Unless it was `done`, `says` has the reason."""

    number: int
    action: str
    do: str
    done: bool
    says: str


class Proved(Event, frozen=True, tag="proved"):
    """A check during the run has confirmed a violation."""

    inlined = "violation"

    violation: EarlyViolation


class Interrupted(Event, frozen=True, tag="interrupted"):
    """The user has interrupted the run."""

    signal: int = 0


class RunLost(Event, frozen=True, tag="lost"):
    """The run cannot go on, through no fault of the system."""

    says: str


class RunCrashed(Event, frozen=True, tag="crashed"):
    """The run's own process has failed; with `cut_short`, before the final reads were over."""

    says: str
    cut_short: bool = False


class HookFailed(Event, frozen=True, tag="hook-failed"):
    """A hook of the target has raised an error. Only earlier releases wrote `cut_short`."""

    optional = ("cut_short",)

    says: str
    cut_short: bool = False


class Warned(Event, frozen=True, tag="warning"):
    """A warning that is printed at once, since it may be a reason to interrupt the run."""

    says: str


class Untested(Event, frozen=True, kw_only=True, tag="untested"):
    """Something was not tested, and the verdict warns of that."""

    optional = ("node",)

    node: str = ""
    says: str


class Capped(Event, frozen=True, tag="capped"):
    """A limit has ended or reduced the load."""

    says: str


class Stalled(Event, frozen=True, tag="stalled"):
    """The event loop that drives the clients has not run from `since` until now."""

    since: int


class EngineStalled(Event, frozen=True, tag="engine-stalled"):
    """The Docker Engine has kept a command waiting until now."""

    lasted_s: float


class Overloaded(Event, frozen=True, tag="overloaded"):
    """The machine has lacked CPU or memory from `since` until now. Such periods do not overlap."""

    since: int
    lacks: str
