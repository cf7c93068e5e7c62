"""Gives each case of a recorded request or pair its stage, and each request or pair its shard."""

from __future__ import annotations

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import NamedTuple

from splitbrain.harness.apps.recording.recorded import RecordedRequest
from splitbrain.harness.apps.scenarios.holds import Hold
from splitbrain.harness.apps.scenarios.points import Learned, Plan, plan_cases
from splitbrain.harness.apps.scenarios.scenario import Scenario
from splitbrain.harness.apps.verdict.accesses import share_table
from splitbrain.harness.apps.verdict.scope import ALL, LAST_STAGES, Stage
from splitbrain.harness.core.decisions.sweep import Case
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.store.trials import Message, Point

RACE_STAGES = {Hold.LIKELY: Stage.LIKELY_RACE, Hold.WRITE: Stage.WRITE_RACE}
LIKELY_PAIR_HOLDS = 2  # of each request of a pair
MIN_COMMON_ROUTES = 5


class Shard(NamedTuple):
    """The `number`-th of `total` jobs that share a recording's trials."""

    number: int = 1
    total: int = 1

    def owns(self, routes: str) -> bool:
        """Return True if a request or pair is this job's. Each job makes its own recording, so only the name may decide."""
        return int.from_bytes(hashlib.sha256(routes.encode()).digest()) % self.total == self.number - 1


class Staged(NamedTuple):
    """A case with its stage, and whether another case stands for it."""

    case: Case[Plan]
    stage: Stage
    is_equivalent: bool


def parse_shard(text: str) -> Shard:
    """Return the shard that `--shard` names; "" is the whole run. Raise UsageError for anything else."""
    if not text:
        return Shard()
    match = re.fullmatch(r"([0-9]{1,6})/([0-9]{1,6})", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise UsageError(f"--shard {text} is not a job's number and the count of jobs", way_out="write 1/3, 2/3 and 3/3 for three jobs")
    return Shard(int(match[1]), int(match[2]))


def check_selection(scope: str, shard: str, only: str) -> None:
    """Raise UsageError unless the values of `--scope`, `--shard` and `--trial` can be used, and used together."""
    if scope not in LAST_STAGES:
        raise UsageError(f"there is no scope {scope!r}", way_out=f"choose one of {', '.join(LAST_STAGES)}")
    parse_shard(shard)
    if only and (shard or scope != ALL):
        option = "--shard" if shard else "--scope"
        raise UsageError(f"--trial cannot be combined with {option}", way_out=f"leave out {option}: a finding's name selects its trials")


def find_common_points(requests: Sequence[RecordedRequest]) -> set[Point]:
    """Return the messages that most routes send, such as the update of a token's last use."""
    routes = {request.route for request in requests}
    sent = {(message.point, request.route) for request in requests for message in request.messages}
    counts = Counter(point for point, _ in sent)
    return {point for point, count in counts.items() if count >= MIN_COMMON_ROUTES and 2 * count > len(routes)}


def stage_cases(
    scenario: Scenario,
    learned: Learned,
    may_crash: Callable[[str], bool],
    proxies: Collection[str],
    is_pair: bool,
    common: Collection[Point] = (),
) -> Iterator[Staged]:
    """Yield the cases of a request against itself, or the races of a pair. `common` has the messages that most routes send."""
    planned = list(plan_cases(scenario, learned, may_crash, proxies))
    deferred = _list_deferred([each.case.plan for each in planned], common) if is_pair else []
    for case, is_equivalent in planned:
        plan = case.plan
        if plan.hold is not None:
            commutes = is_pair and plan.hold is not Hold.LIKELY and _commutes(plan.faults[0][1], learned, plan.steps[1])
            hold = Hold.WRITE if any(plan is each for each in deferred) else plan.hold
            yield Staged(case, RACE_STAGES.get(hold, Stage.READ_RACE), is_equivalent or commutes)
        elif not is_pair:
            yield Staged(case, Stage.CRASH if case.fault.startswith("crash") else Stage.LOSS, is_equivalent)


def _list_deferred(plans: Sequence[Plan], common: Collection[Point]) -> list[Plan]:
    """Return the likely races of a pair that are left to the next stage: all but the first few in each request's own code."""
    by_step: dict[str, list[Plan]] = {}
    for plan in plans:
        if plan.hold is Hold.LIKELY:
            by_step.setdefault(plan.steps[0], []).append(plan)
    deferred = []
    for likely in by_step.values():
        likely.sort(key=lambda plan: plan.faults[0][1].point in common)
        deferred += likely[LIKELY_PAIR_HOLDS:]
    return deferred


def _commutes(message: Message, learned: Learned, other_step: str) -> bool:
    """Return True for a write to tables that the other request never uses. Holding it is the same as holding a later message."""
    others = [each for each in learned.messages[other_step] if each.point.receiver == message.point.receiver]
    used = {table for each in others for table in (*each.reads, *each.writes)}
    tables = (*message.reads, *message.writes)
    return bool(tables) and not share_table(tables, used) and "commit" not in message.list_meanings()
