"""Turns the messages of fault-free trials into the cases of a sweep: which faults are tried at which points, and in what order.

Every message can get a race (if the scenario has other steps) and a lost answer. Only a message with an effect can also get a lost request
and the two crashes. Most of these cases are equivalent to another one, and are tried only by an exhaustive run:

    a race at a read of tables that no other step writes     the read returns the same on either side of the other requests
    a race at a proxy's request, or before any conflict      a serial order (holds.py)
    a race of a step that is the same as an earlier one      the same race with the roles exchanged
    a lost answer between two effects, except the last one   the same effects have happened
    a crash before an effect, while the request is open      the crash after the previous effect
"""

from __future__ import annotations

import dataclasses
import hashlib
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.apps.scenarios.holds import Hold, Rivals, choose_fallback, find_unlocking, list_overtaken, rank_holds
from splitbrain.harness.apps.scenarios.scenario import Scenario, Step
from splitbrain.harness.apps.verdict.accesses import WRITING
from splitbrain.harness.core.decisions.sweep import Case
from splitbrain.harness.steps.templates import HttpTemplate, parse_step
from splitbrain.harness.store.trials import FaultName, Message, Point, TrialRecord

COSTS: dict[FaultName, int] = {"race": 0, "lost-answer": 1, "lost-request": 2, "duplicate": 3, "crash-before": 4, "crash-after": 4}
MAX_OCCURRENCES = 12  # of one name in one trial; more are a loop, or the exchanges of a chatty protocol that cannot be read
RACES_PER_TURN = 3  # in each turn, every scenario gets so many races, and one fault of each other kind
TURN_COST = 10
CHAINED_S = 0.25  # a message that follows another within this time may be caused by it


@dataclasses.dataclass(frozen=True)
class Plan:
    """A trial to run: its steps in order, and each fault with the message that it waits for, as an earlier trial had it.

    `request_s` is how long the steps took without a fault, and `span_s` how long their last message took to appear. A fault-free
    trial is watched for at least `linger_s`. Races with the same `transaction` hold a message of the same one. A race at its last
    write shows whatever those at its earlier messages show, and may show more. Up to the message at the position `unlocked_at`, the held
    request keeps the locks that it has. If a race `awaits_worker`, the request's own worker is given time to overtake the message.
    """

    scenario: Scenario
    steps: tuple[str, ...]
    faults: tuple[tuple[FaultName, Message], ...] = ()
    request_s: float = 0.0
    span_s: float = 0.0
    linger_s: float = 0.0
    transaction: int | None = None
    is_last_write: bool = False
    hold: Hold | None = None
    unlocked_at: int | None = None
    awaits_worker: bool = False

    @property
    def name(self) -> str:
        """The name for `--trial`: the scenario, and a hash for the steps and first fault, and one for a second fault."""
        first, *second = [f"{fault} {message.point}" for fault, message in self.faults] or [""]
        hashes = (hashlib.sha256(text.encode()).hexdigest()[:6] for text in (f"{self.steps} {first}", *second))
        return ".".join([self.scenario.name, *hashes])


class Learned(NamedTuple):
    """The messages of each step, the longest time that a step took, and the tables that the steps were seen to change."""

    messages: dict[str, list[Message]]
    request_s: float
    changed: Collection[str] = ()


class Planned(NamedTuple):
    """A case, and whether another one stands for it."""

    case: Case[Plan]
    is_equivalent: bool


class Candidate(NamedTuple):
    """A plan before it has a cost. One with a lower `rank` is tried sooner."""

    plan: Plan
    is_equivalent: bool
    rank: int


def find_stable_messages(first: TrialRecord, second: TrialRecord, is_foreign: Callable[[Message], bool] = lambda _: False) -> list[Message]:
    """Return the messages that two fault-free trials have in common, with their common traits, and "late" if they follow the answer.

    A periodic job can be in both by chance. So a message after the answer that carries no value of the trial counts only if it follows
    another one closely, or brings or writes something; and never if `is_foreign` says that it writes where the trial has no effect.

    The relay takes a query that the health check also sends for a poll, and may know it only by its answer. Within a request, that is no
    delivery of a job.
    """
    earlier = {message.point: message for message in first.messages}
    answered_s = max((request.answered_s for request in second.requests), default=0.0)
    last_s = answered_s  # of the latest message or answer that belongs to the trial
    stable: list[Message] = []
    for message in second.messages:
        twin = earlier.get(message.point)
        if twin is None or message.point.occurrence > MAX_OCCURRENCES:
            continue
        traits = [trait for trait in message.traits if trait in twin.traits]
        is_late = message.at_s > answered_s
        if not is_late and _is_query_taken_for_poll(message, traits, stable):
            continue
        may_be_periodic = is_late and "by_value" not in traits
        if may_be_periodic and (is_foreign(message) or _is_lone_poll(message, traits, last_s)):
            continue
        last_s = max(last_s, message.at_s, message.answered_s or 0.0)
        if is_late or all(twin.at_s > request.answered_s for request in first.requests):
            traits.append("late")
        stable.append(replace(message, at_s=max(message.at_s, twin.at_s), traits=traits))
    return list(_renumber(stable))


def _is_query_taken_for_poll(message: Message, traits: Collection[str], earlier: Sequence[Message]) -> bool:
    """Return True for the answer to a plain read, if its sender is already at work on the request and so is not waiting for a job."""
    if message.point.on != "answer" or "effect" in traits or message.list_meanings() != ["read"]:
        return False
    return any(other.point.sender == message.point.sender and other.point.on == "request" for other in earlier)


def _is_lone_poll(message: Message, traits: Collection[str], last_s: float) -> bool:
    """Return True for a request that is known to write nothing, and comes too long after `last_s` to be caused by the trial."""
    is_poll = message.point.on == "request" and not _is_write(message) and "opaque" not in traits
    return is_poll and message.at_s > last_s + CHAINED_S


def list_faults(message: Message) -> Iterator[FaultName]:
    """Yield the faults that apply to a message, except the race."""
    is_request = message.point.on == "request"
    has_effect = "effect" in message.traits
    if not is_request or "expects_answer" in message.traits:
        yield "lost-answer"
    if is_request and has_effect and "acknowledges" not in message.traits:  # there, losing it is the duplicate
        yield "lost-request"
    if is_request and {"repeatable", "acknowledges"} & set(message.traits):
        yield "duplicate"
    if is_request and has_effect:
        yield "crash-before"
    if has_effect:
        yield "crash-after"


def plan_cases(scenario: Scenario, learned: Learned, may_crash: Callable[[str], bool], proxies: Collection[str]) -> Iterator[Planned]:
    """Yield a scenario's cases from each step's messages. Of steps that are the same operation, only the first gets more than races."""
    span_s = max((message.at_s for trace in learned.messages.values() for message in trace), default=0.0)
    operations: list[object] = []
    candidates: list[Candidate] = []
    for step, trace in learned.messages.items():
        operation = _describe_shape(scenario.do[step]), {message.point for message in trace}
        is_repeat = operation in operations
        operations.append(operation)
        if len(scenario.do) > 1:
            for race in _plan_races(scenario, step, learned, proxies, span_s):
                candidates.append(Candidate(race, is_repeat or race.hold is Hold.EQUIVALENT, rank=race.hold or 0))
        if not is_repeat:
            alone = Plan(scenario, (step,), request_s=learned.request_s, span_s=span_s)
            candidates += _plan_faults(alone, trace, may_crash, proxies)
    candidates.sort(key=lambda candidate: (candidate.is_equivalent, candidate.rank))
    yield from _assign_costs(candidates)


def _plan_faults(alone: Plan, trace: Sequence[Message], may_crash: Callable[[str], bool], proxies: Collection[str]) -> Iterator[Candidate]:
    """Yield the plan of a single step with each fault, except the race, at each of its messages."""
    for position, message in enumerate(trace):
        # The effects of the application's own services come before reads, and before what a proxy only passes on.
        is_own_effect = "effect" in message.traits and message.point.sender not in proxies
        for fault in list_faults(message):
            if fault.startswith("crash") and not may_crash(message.point.sender):
                continue
            plan = dataclasses.replace(alone, faults=((fault, message),))
            yield Candidate(plan, _is_equivalent(fault, trace, position), rank=0 if is_own_effect else 1)


def _assign_costs(candidates: Sequence[Candidate]) -> Iterator[Planned]:
    """Yield the cases with costs by which the steps take turns: the n-th case of each step and kind comes before any (n+1)-th."""
    counts: Counter[tuple[str, str]] = Counter()
    for plan, is_equivalent, _ in candidates:
        fault, message = plan.faults[0]
        step = plan.steps[0]
        turn = counts[step, fault] // (RACES_PER_TURN if fault == "race" else 1)
        counts[step, fault] += 1
        yield Planned(Case(f"{plan.scenario.name}: {message.point}", fault, TURN_COST * turn + COSTS[fault], plan), is_equivalent)


def _is_write(message: Message) -> bool:
    return not WRITING.isdisjoint(message.list_meanings())


def _plan_races(scenario: Scenario, step: str, learned: Learned, proxies: Collection[str], span_s: float) -> list[Plan]:
    """Return a race at each message of a step. At least one is likely."""
    trace = learned.messages[step]
    others = [other for other in scenario.do if other != step]
    rivals = Rivals([message for other in others for message in learned.messages.get(other, ())], learned.changed)
    ranks = rank_holds(trace, rivals, learned.changed, proxies)
    if trace and Hold.LIKELY not in ranks:
        ranks[choose_fallback(trace, ranks, learned.changed)] = Hold.LIKELY
    overtaken = list_overtaken(trace, proxies)
    plans = []
    for position, message in enumerate(trace):
        transaction, is_last_write = _find_transaction(trace, position)
        plan = Plan(
            scenario,
            (step, *others),
            (("race", message),),
            learned.request_s,
            span_s,
            transaction=transaction,
            is_last_write=is_last_write,
            hold=ranks[position],
            unlocked_at=find_unlocking(trace, position),
            awaits_worker=position in overtaken,
        )
        plans.append(plan)
    return plans


def _find_transaction(trace: Sequence[Message], position: int) -> tuple[int, bool]:
    """Return the position of the next effect on a message's link, and whether the message is the last write up to there."""
    route = trace[position].point.sender, trace[position].point.receiver
    rest = [(at, each) for at, each in enumerate(trace) if at >= position and (each.point.sender, each.point.receiver) == route]
    end = next((at for at, each in rest if "effect" in each.traits), len(trace))
    writes = [at for at, each in rest if at <= end and each.writes and "commit" not in each.list_meanings()]
    return end, writes == [position]


def _is_equivalent(fault: FaultName, trace: Sequence[Message], position: int) -> bool:
    message = trace[position]
    if "effect" in message.traits or message.point.on == "answer" or "opaque" in message.traits:
        is_open = "late" not in message.traits and "opaque" not in message.traits
        return fault == "crash-before" and is_open
    # Of the messages to one server between two effects of their sender, the last stands for all.
    later = (each for each in trace[position + 1 :] if each.point.sender == message.point.sender)
    following = next((each for each in later if "effect" in each.traits or each.point.receiver == message.point.receiver), None)
    return fault == "lost-answer" and following is not None and "effect" not in following.traits


def plan_pairs(plan: Plan, trial: TrialRecord) -> Iterator[Case[Plan]]:
    """Yield trials that repeat this one's fault, and then lose a message with which the application recovered from it."""
    (fault, _), *second = plan.faults
    injected_s = trial.injections[0].at_s
    if second or fault == "race" or injected_s is None:
        return
    for message in _renumber([each for each in trial.messages if each.at_s > injected_s and not each.fault]):
        if "effect" not in message.traits:
            continue
        for later in list_faults(message):
            if later in ("lost-answer", "lost-request"):
                pair = Plan(plan.scenario, plan.steps, (*plan.faults, (later, message)), plan.request_s, plan.span_s)
                yield Case(f"{plan.scenario.name}: {message.point}", later, COSTS[fault], pair, optional=True)


def _renumber(messages: Sequence[Message]) -> Iterator[Message]:
    """Number the messages of each name as a trap counts them, from 1.

    A trap with `by_value` counts only messages that carry a value of the trial, and one with `after_value` only those that follow such a
    message of their sender. So each trait is kept only if all earlier messages of that name have it.
    """
    by_name: dict[Point, list[set[str]]] = {}
    involved: set[str] = set()
    for message in messages:
        if "by_value" in message.traits:
            involved.add(message.point.sender)
        first = replace(message.point, occurrence=1)
        traits = set(message.traits)
        if message.point.sender in involved:
            traits.add("after_value")
        same = by_name[first] = [*by_name.get(first, ()), traits]
        lacking = {trait for trait in ("by_value", "after_value") if not all(trait in each for each in same)}
        yield replace(message, point=replace(first, occurrence=len(same)), traits=sorted(traits - lacking))


def _describe_shape(step: Step) -> object:
    """Return what makes two steps the same operation: the function, or the method, the path and the fields of the body."""
    if not isinstance(step, str) or not isinstance(template := parse_step(step), HttpTemplate):
        return step
    return template.method, template.service, template.path, re.findall(r'"([^"]*)"\s*:|(\w+)=', template.body)
