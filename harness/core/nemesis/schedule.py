"""What a command or a run passes to the schedule driver (nemeses/schedule/driver.py), which the harness finds through an entry point."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.core.decisions.aliases import Aliases
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.settings import defaults

SERVED, RECOVERED = "served", "recovered"  # the facts that may end a line's `after` or `linger` early
CAUGHT_UP, BEHIND = (
    "caught-up",
    "behind",
)  # an `after` with the first ends like one with RECOVERED, but goes on while the second is repeated
SNAPSHOT_TAKEN = "snapshot-taken"  # a condition: some node has logged that
EPISODE_FACTS = ("played", "unplayed", "left_out", "needed_s", "suspicion", "measured_failover_s")  # those of `EpisodesEnded`


class ScheduleRequest(NamedTuple):
    """The faults that were requested, and their timing.

    nemesis   the fault names from --nemesis; "default" or "all" means the default mix
    schedule  the file or name from --schedule, or ""
    lines     the schedule as data instead of a file (`splitbrain fault`)
    own       files with user-defined faults that the schedule may name
    allowed   the only faults that mixes and episodes may use; empty if they may use all
    chosen    the faults that Splitbrain chose for a run that was given none; `nemesis` and `schedule` do not make them the user's
    excluded  the faults that the user has ruled out
    round_limit_s  if not 0, episodes are played only once, and this replaces the time limit
    finite_limit_s  if not 0, a user's schedule that has an end is played until then, and this replaces the time limit
    episode   {"name", "says", "line"} of one episode that replaces all faults of the default
    tried_places  place -> how often the earlier runs of a search have crashed a node there
    """

    failover_s: float
    time_limit_s: float
    interval_s: float = defaults.INTERVAL
    seed: int = 0
    nemesis: Sequence[str] = ()
    schedule: str = ""
    lines: Sequence[Mapping[str, Any]] = ()
    own: Sequence[str] = ()
    allowed: Sequence[str] = ()
    chosen: Sequence[str] = ()
    excluded: Sequence[str] = ()
    round_limit_s: float = 0.0
    episode: Mapping[str, Any] = {}
    tried_places: Mapping[str, int] = {}
    finite_limit_s: float = 0.0


class ScheduleCluster(NamedTuple):
    """What is known about the cluster so far.

    nodes       the names of all nodes; empty if they are not known yet
    mechanisms  the effects that the cluster supports, if already known; a mix leaves out the others
    known       the user's own names for the nodes
    members     how many of the nodes belong to the target; 0 means all
    elections   whether the system elects a primary; if so, random schedules begin with a failover
    services    services that do not run the target, but that random faults should hit too -> whether they may be stopped
    hazards     what faults could destroy there
    unpromised  effect or fault -> why the system need not survive it; such faults are injected only if they are named
    is_copy     it is a disposable copy of a Compose project; random faults then begin with a blackout
    has_controllers  some of the target's nodes hold no data
    hooks       those of "membership" and "maintenance" that the target declares
    transfers_snapshots  it is disposable, its logs show snapshots, and a node that lags catches up from one
    data_nodes  how many of the members hold data; 0 means all
    is_borrowed  it existed before the run, and must outlast it
    untraced    why its system calls are not traced for optional crash points; "" if they may be
    seeks_places  the default is to crash its nodes at rare calls, unless it is `untraced`
    is_searched  a search asks for the episodes from which it composes its runs
    """

    nodes: Sequence[str] = ()
    mechanisms: Mapping[str, Mechanism] | None = None
    known: Sequence[Aliases] = ()
    members: int = 0
    elections: bool = False
    services: Mapping[str, bool] = {}
    hazards: Hazards = Hazards()
    unpromised: Mapping[str, str] = {}
    is_copy: bool = False
    hooks: frozenset[str] = frozenset()
    has_controllers: bool = False
    transfers_snapshots: bool = False
    data_nodes: int = 0
    is_borrowed: bool = False
    untraced: str = ""
    seeks_places: bool = False
    is_searched: bool = False


class EpisodeStage(NamedTuple):
    """What the episodes of a schedule need from the run that plays them. Times are in ns since the start of the run.

    start_ns, end_ns     the fault phase
    notify               passes a fact to the generator
    emit                 records an event
    read_only            the workload's operations that are no writes
    measures_failover    the target does not state its failover time, but names its primary
    has_deposed_primary  returns whether a node still claims a role that another has taken over
    has_absent_nodes     returns whether a node has not rejoined since a fault
    has_served           returns whether the primary has served for long enough since the last fault
    is_overdue           returns whether the system has missed the deadline of a row, which ends the calm
    await_application    if the load goes to an application: waits for it to recover, and returns "" or why no episode may follow
    await_health         waits for nodes that may be broken, and returns "" or why no episode may begin
    """

    start_ns: int
    end_ns: int
    now: Callable[[], int]
    notify: Callable[[str, Any], None]
    emit: Emit
    read_only: Collection[str]
    measures_failover: bool
    has_deposed_primary: Callable[[], bool]
    has_absent_nodes: Callable[[], bool]
    has_served: Callable[[], bool] = lambda: False
    is_overdue: Callable[[], bool] = lambda: False
    await_application: Callable[[], Awaitable[str]] | None = None
    await_health: Callable[[], Awaitable[str]] | None = None
