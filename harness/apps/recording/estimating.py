"""Estimates how long the trials of a recording take, from the recorded messages and the time of a few replays.

The estimate counts no repeats, so every finding adds to it. Races that turn out to wait for a lock take from it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field

from splitbrain.harness.apps.recording.planning import stage_cases
from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.recording.references import FIRST, SECOND, STEPS
from splitbrain.harness.apps.recording.replaying import LATE_FACTOR
from splitbrain.harness.apps.scenarios.points import Learned, find_stable_messages
from splitbrain.harness.apps.scenarios.scenario import Scenario
from splitbrain.harness.apps.verdict.scope import LAST_STAGES, Stage
from splitbrain.harness.store.trials import Message, Point, Request, TrialRecord, normalize_table

SINGLE_REFERENCES, PAIR_REFERENCES = 2, 3  # fault-free trials
# What a trial takes beyond a fault-free one: for a hold, for broken connections and retries, and for a restart.
EXTRA_S = {Stage.LIKELY_RACE: 0.2, Stage.WRITE_RACE: 0.2, Stage.READ_RACE: 0.2, Stage.LOSS: 1.5, Stage.CRASH: 6.0}


@dataclass
class Work:
    """How many trials there are at each stage, and how many seconds they take."""

    trials: Counter[Stage] = field(default_factory=Counter)
    seconds: dict[Stage, float] = field(default_factory=lambda: dict.fromkeys(Stage, 0.0))

    def add(self, stage: Stage, trials: int, seconds: float) -> None:
        """Add trials that take so long together."""
        self.trials[stage] += trials
        self.seconds[stage] += seconds

    def sum_seconds(self, last: Stage) -> float:
        """Return the time up to the end of a stage."""
        return sum(seconds for stage, seconds in self.seconds.items() if stage <= last)


@dataclass
class Estimator:
    """`overhead_s` is what a fault-free trial takes besides its requests: the restore, and reading the changes."""

    overhead_s: float
    may_crash: Callable[[str], bool]
    proxies: Collection[str]
    exhaustive: bool
    common: Collection[Point] = ()

    def estimate(self, requests: Sequence[RecordedRequest], first_stage: Stage = Stage.LIKELY_RACE) -> Work:
        """Return the work for a request or a pair, which is not taken up before `first_stage`."""
        work, is_pair, first, second = Work(), len(requests) > 1, requests[0], requests[-1]
        alone_s = self.overhead_s + measure_request(first)
        both_s = alone_s + measure_request(second)
        references = PAIR_REFERENCES if is_pair else SINGLE_REFERENCES
        work.add(first_stage, references, alone_s + (references - 1) * both_s)
        changed = {normalize_table(table) for request in requests for _, table, _ in request.ledger.rows}
        learned = Learned({FIRST: _list_points(first), SECOND: _list_points(second)}, 0.0, changed)
        scenario = Scenario("", dict(zip(STEPS, ("GET /a", "GET /b" if is_pair else "GET /a"), strict=True)))
        for staged in stage_cases(scenario, learned, self.may_crash, self.proxies, is_pair, self.common):
            if self.exhaustive or not staged.is_equivalent:
                requests_s = both_s if staged.case.fault == "race" else alone_s
                work.add(max(staged.stage, first_stage), 1, requests_s + EXTRA_S[staged.stage])
        return work

    def estimate_twice(self, requests: Sequence[RecordedRequest]) -> Work:
        """Return the work for sending each of these requests twice in turn."""
        work = Work()
        for request in requests:
            work.add(Stage.LIKELY_RACE, 1, self.overhead_s + 2 * measure_request(request))
        return work


def measure_request(request: RecordedRequest) -> float:
    """Return for how long a replay waits for a request and its late work."""
    return request.duration_s + LATE_FACTOR * request.late_s


def _list_points(request: RecordedRequest) -> list[Message]:
    answer = Request(FIRST, request.route, request.service, "ok", "", 0.0, request.duration_s)
    trial = TrialRecord(0, "", "", [FIRST], requests=[answer], messages=request.messages)
    return find_stable_messages(trial, trial)


def sum_work(parts: Iterable[Work]) -> Work:
    """Return the work for all parts."""
    total = Work()
    for part in parts:
        for stage in Stage:
            total.add(stage, part.trials[stage], part.seconds[stage])
    return total


def describe_estimate(work: Work, scope: str) -> str:
    """Return the estimate for the chosen scope, and then those for the others."""
    trials = sum(count for stage, count in work.trials.items() if stage <= LAST_STAGES[scope])
    others = ", ".join(f"--scope {name}: {format_duration(work.sum_seconds(last))}" for name, last in LAST_STAGES.items() if name != scope)
    return f"estimate: {format_duration(work.sum_seconds(LAST_STAGES[scope]))} for {trials:,} trials, and more for each finding ({others})"


def format_duration(seconds: float) -> str:
    """Return a rough duration, such as `40 s`, `12 min` or `2.5 h`."""
    if seconds < 100:
        return f"{max(seconds, 1):.0f} s"
    if seconds < 100 * 60:
        return f"{seconds / 60:.0f} min"
    return f"{seconds / 3600:.1f} h"
