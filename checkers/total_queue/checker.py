"""Compare the enqueued and dequeued elements of each queue. The package docstring describes the rules."""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from functools import cached_property, partial
from typing import Any, ClassVar

from msgspec.structs import replace

from splitbrain.checkers import signatures
from splitbrain.checkers.acts import Act, acts_by_key, format_key_prefix, get_acts_of_key, make_unsupported_op_error
from splitbrain.checkers.findings import Findings, unknown_without_real_time
from splitbrain.checkers.options import validate_options
from splitbrain.checkers.samples import take_sample
from splitbrain.checkers.transactions.txns import NEVER, format_value, to_hashable, to_json_value
from splitbrain.harness.check.final_reads.final_state import ENQUEUES
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.losses.moments import Gap, ReadResult
from splitbrain.harness.check.losses.write_account import MAYBE_TAKEN, NOT_READ, WriteAccount
from splitbrain.harness.check.witnesses.parse_cache import cached_parser
from splitbrain.harness.core.op import FAIL, INFO, Op
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.formatting import format_count, format_times
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

LOST, PHANTOM, DUPLICATE = "lost-write", "phantom-element", "duplicate-element"
DELIVERIES = ("at-least-once", "exactly-once")
MAX_CITED, MAX_NAMED = 8, 3  # lost elements in an anomaly's ops, and in its message
LINEARIZABLE = ("linearizable",)


class Queue:
    """An index of one queue's ops.

    attempts       element -> its enqueues that may have happened, in order of invocation
    acked          element -> the completion positions of its ok enqueues, ascending
    taken          element -> the dequeues and drains that returned it, in order of completion
    emptied        the last op, by invocation, that found the queue empty
    crashed        "dequeue" or "drain" -> such ops with unknown outcome
    delivery_acks  element -> the completion positions of its ok acks, ascending; None if deliveries are not acknowledged
    """

    def __init__(self, acts: list[Act]) -> None:
        self.attempts: dict[Hashable, list[Act]] = {}
        self.acked: dict[Hashable, list[int]] = {}
        self.taken: dict[Hashable, list[Act]] = {}
        self.emptied: Act | None = None
        self.crashed: dict[str, list[Act]] = {"dequeue": [], "drain": []}
        self.delivery_acks: dict[Hashable, list[int]] | None = {} if any(act.f == "ack" for act in acts) else None
        for act in acts:
            if act.f == "enqueue":
                self._enqueue(act)
            elif act.f == "ack":
                if act.ok and self.delivery_acks is not None:
                    insort(self.delivery_acks.setdefault(to_hashable(act.asked), []), act.ret)
            elif act.f not in ("dequeue", "drain"):
                raise make_unsupported_op_error(act, f"{act.f!r} is not enqueue, dequeue or drain")
            elif act.outcome == INFO:
                self.crashed[act.f].append(act)
            elif act.ok:
                self._take(act)
        for positions in self.acked.values():
            positions.sort()
        for takers in self.taken.values():
            takers.sort(key=lambda taker: taker.ret)

    def _enqueue(self, act: Act) -> None:
        element = to_hashable(act.asked)
        if act.outcome != FAIL:
            self.attempts.setdefault(element, []).append(act)
        if act.ok:
            self.acked.setdefault(element, []).append(act.ret)

    def _take(self, act: Act) -> None:
        elements = act.given if act.f == "drain" else [] if act.given is None else [act.given]
        if not isinstance(elements, list):
            raise make_unsupported_op_error(act, f"a drain returned {str(act.given)[:60]!r}, not a list of elements")
        for value in elements:
            self.taken.setdefault(to_hashable(value), []).append(act)
        if (act.f == "drain" or not elements) and (self.emptied is None or act.call > self.emptied.call):
            self.emptied = act

    def count_taken(self, element: Hashable) -> int:
        """Return how often the element came out after an enqueue of it had begun."""
        enqueues_tried = self.attempts.get(element)
        return sum(taker.ret > enqueues_tried[0].call for taker in self.taken.get(element, ())) if enqueues_tried else 0

    @cached_property
    def remaining(self) -> Counter[Hashable]:
        """For each element, the acknowledged copies that never came out, whenever they were enqueued."""
        return +Counter({element: self._count_untaken(element, NEVER) for element in self.acked})

    @cached_property
    def missing(self) -> Counter[Hashable]:
        """Those of them that were acknowledged before the queue was last found empty."""
        moment = self.emptied.call if self.emptied is not None else -1
        return +Counter({element: self._count_untaken(element, moment) for element in self.remaining})

    def list_missing(self) -> list[Act]:
        """Return the enqueues of the missing copies. Of equal elements, the last ones are taken to be missing."""
        moment = self.emptied.call if self.emptied is not None else -1
        enqueues: list[Act] = []
        for element, copies in self.missing.items():
            enqueues += [act for act in self.attempts[element] if act.ret < moment][-copies:]
        return enqueues

    def _count_untaken(self, element: Hashable, moment: int) -> int:
        """Return how many enqueues of the element that were acknowledged before `moment` were certainly not taken.

        Each needs its own op that returned the element and completed after the enqueue began. The enqueue that began last has the fewest
        such ops, and all of them also fit the earlier ones, so matching greedily from the last is optimal.
        """
        take_ends = [taker.ret for taker in self.taken.get(element, ())]
        enqueue_calls = [act.call for act in self.attempts[element] if act.ret < moment]
        matched = 0
        for call in reversed(enqueue_calls):  # attempts are in order of invocation
            # Match this enqueue if more ops completed after it began than the later enqueues have used up.
            matched += len(take_ends) - bisect_right(take_ends, call) > matched
        return len(enqueue_calls) - matched

    def find_duplicates(self, element: Hashable) -> Iterator[tuple[int, int]]:
        """Yield (index in `taken`, number of enqueues it may have taken) for each op that returned the element once too often.

        Each op needs its own enqueue that began before the op completed, and ops are matched in order of completion. With acknowledged
        deliveries, an element may come out again until an ack of it has succeeded.
        """
        enqueues_tried, matched = [act.call for act in self.attempts.get(element, ())], 0
        for number, taker in enumerate(self.taken.get(element, ())):
            begun = bisect_left(enqueues_tried, taker.ret)
            # An enqueue is used up by one delivery or, if deliveries are acknowledged, by an ack that completed before this
            # op began.
            consumed = matched if self.delivery_acks is None else min(matched, bisect_left(self.delivery_acks.get(element, []), taker.call))
            # The op is a duplicate if all enqueues that had begun are used up. If none had begun, it is a phantom instead.
            if 0 < begun <= consumed:
                yield number, begun
            else:
                matched += begun > 0


class TotalQueue:
    """Checks `enqueue v`, `dequeue`, `drain` and `ack v`.

    A dequeue returns an element, or null if the queue is empty. A drain returns everything that it took until the queue was empty. After an
    ack, the element must not come out again.
    """

    name: ClassVar[str] = "total-queue"
    signature = signatures.TOTAL_QUEUE
    options: ClassVar[dict[str, Option]] = {
        "delivery": Option("at-least-once", "delivery guarantee; at-least-once allows duplicates", DELIVERIES)
    }
    demands: ClassVar[tuple[str, ...]] = ("delivery",)

    def __init__(self, delivery: str = options["delivery"].default) -> None:
        validate_options(TotalQueue.options, delivery=delivery)
        self.delivery = delivery

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. Counts are of elements, each as often as it is missing or duplicated.

        The facts count elements: "attempted", "acknowledged", "dequeued", "lost", "unexpected", "duplicated" and "recovered" (those that
        came out although the outcome of their enqueue is unknown).
        """
        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        findings = Findings(context.expected, [LOST, PHANTOM, DUPLICATE], () if self.delivery == "exactly-once" else (DUPLICATE,))
        sample = take_sample("total_queue", history)
        facts = Counter(sample.facts)
        unknown_reasons = []
        account = WriteAccount(ENQUEUES, history, context)
        for key, acts in acts_by_key(sample.history).items():
            queue = Queue(acts)
            facts.update(_count_elements(queue, acts))
            self._check_taken(key, queue, findings)
            if (why := _settle(key, queue, findings, account)) is not None:
                unknown_reasons.append(format_key_prefix(key) + why)
            # No read shows an element and leaves it there, so its dates say something new only about faults and limits.
            if (context.is_run or context.max_loss) and account.find_doubt(key) is None:
                account.date(_list_gaps(queue))
        names = ("attempted", "acknowledged", "dequeued", "lost", "unexpected", "duplicated", "recovered")
        facts.update(lost=findings.counts[LOST], unexpected=findings.counts[PHANTOM], duplicated=findings.counts[DUPLICATE])
        reason = "; ".join(unknown_reasons[:4])
        if not facts["acknowledged"] and not facts["dequeued"]:
            reason = "no enqueue was acknowledged, and nothing was dequeued"
        verdict = findings.verdict({name: facts[name] for name in names}, reason, _describe_duplicates(facts["duplicated"], context))
        account.add_present(facts["acknowledged"] - account.at_end.acknowledged)
        return account.close(verdict)

    def erase_lost_writes(self, history: History, context: CheckContext, may_vanish: Callable[[Op], bool]) -> list[Op]:
        """Return the ops to replace, so that the lost elements were never acknowledged."""
        queues = map(Queue, acts_by_key(history).values())
        return [replace(history.ops[act.ret], type=INFO) for queue in queues for act in queue.list_missing()]

    def _check_taken(self, key: Hashable, queue: Queue, findings: Findings) -> None:
        """Add the findings for phantom and duplicate elements."""
        for element, takers in queue.taken.items():
            enqueues_tried = queue.attempts.get(element, [])
            early = [taker for taker in takers if not enqueues_tried or taker.ret < enqueues_tried[0].call]
            for taker in early:
                findings.add(PHANTOM, LINEARIZABLE, partial(_explain_phantom, key, element, taker, enqueues_tried), always=True)
            models = LINEARIZABLE if self.delivery == "exactly-once" else ()
            for number, begun in queue.find_duplicates(element):
                real_takers = takers[len(early) : number + 1]  # the phantoms come first, since `takers` is sorted
                findings.add(DUPLICATE, models, partial(_explain_duplicate, key, element, real_takers, enqueues_tried[:begun]), always=True)


def _describe_duplicates(count: int, context: CheckContext) -> str:
    """Return the note about duplicates for a verdict that allows them, or "" if there are none."""
    option = "`splitbrain check RUN -o delivery=exactly-once`" if context.is_run else "-o delivery=exactly-once"
    allowed = "which no linearizable queue does but at-least-once delivery allows"
    return f"an element was redelivered {format_times(count)} ({DUPLICATE}), {allowed}; {option} forbids it" if count else ""


def _settle(key: Hashable, queue: Queue, findings: Findings, account: WriteAccount) -> str | None:
    """Enter the elements that never came out into the account. Return the reason if the history cannot decide whether any were lost."""
    if (doubt := account.find_doubt(key)) is not None:
        account.add_undecided((), doubt, queue.remaining.total())
        return None
    missing = queue.list_missing()
    # Each dequeue of unknown outcome may have taken one element, and such a drain all of them.
    lost = [] if queue.crashed["drain"] else missing[len(queue.crashed["dequeue"]) :]
    account.add_lost([act.ret for act in lost])
    account.add_undecided((), MAYBE_TAKEN, len(missing) - len(lost))
    account.add_undecided((), NOT_READ, queue.remaining.total() - len(missing))
    return _check_missing(key, queue, findings)


def _list_gaps(queue: Queue) -> list[Gap]:
    """Return when the lost elements disappeared; nothing if takes of unknown outcome leave open which these are."""
    if queue.emptied is None or any(queue.crashed.values()):
        return []
    emptied = ReadResult(queue.emptied.call, queue.emptied.ret, ())
    return [Gap(act.ret, act.call, emptied.ret, (emptied,)) for act in queue.list_missing()]


def _check_missing(key: Hashable, queue: Queue, findings: Findings) -> str | None:
    """Add the findings for lost elements. Return the reason if it cannot be decided whether any were lost."""
    missing = queue.missing
    missing_count, crashed_dequeues = sum(missing.values()), len(queue.crashed["dequeue"])
    if queue.crashed["drain"] and missing_count:
        drain = queue.crashed["drain"][0]
        unknown = f"drain #{drain.call}, whose outcome is unknown, may have taken them"
        return f"no dequeue returned {format_count(missing_count, 'acknowledged element')}, but {unknown}"
    if missing_count > crashed_dequeues:
        if not crashed_dequeues:
            for element, copies in missing.items():
                findings.add(LOST, LINEARIZABLE, partial(_explain_lost, key, {element: copies}, queue), always=True, count=copies)
        else:
            # Each crashed dequeue may have taken one element, but it is unknown which, so one anomaly lists all that are missing.
            lost_count = missing_count - crashed_dequeues
            findings.add(LOST, LINEARIZABLE, partial(_explain_lost, key, missing, queue), always=True, count=lost_count)
        return None
    if missing_count:
        crash_text = f"{format_count(crashed_dequeues, 'dequeue')} with unknown outcome (the first is #{queue.crashed['dequeue'][0].call})"
        return f"no dequeue returned {format_count(missing_count, 'acknowledged element')}, but {crash_text} may have taken them"
    if remaining := queue.remaining.total():
        remaining_text = f"no dequeue returned {format_count(remaining, 'acknowledged element')}"
        return f"{remaining_text}, and the queue was not found empty after that: a final drain is missing"
    return None


def _count_elements(queue: Queue, acts: list[Act]) -> dict[str, int]:
    recovered = 0
    for element, enqueues_tried in queue.attempts.items():
        recovered += max(0, min(queue.count_taken(element), len(enqueues_tried)) - len(queue.acked.get(element, ())))
    return {
        "attempted": sum(act.f == "enqueue" for act in acts),
        "acknowledged": sum(map(len, queue.acked.values())),
        "dequeued": sum(map(len, queue.taken.values())),
        "recovered": recovered,
    }


def _explain_lost(key: Hashable, missing: dict[Hashable, int], queue: Queue) -> Anomaly:
    assert queue.emptied is not None, "without it, nothing is missing"
    emptied, crashed = queue.emptied, [act.call for act in queue.crashed["dequeue"]]
    listed = list(missing)[:MAX_CITED]
    enqueues = [act for element in listed for act in queue.attempts[element] if act.ret < emptied.call]
    outcome = "emptied the queue" if emptied.f == "drain" and emptied.given else "found the queue empty"
    emptied_text = f"{emptied.f} #{emptied.call}{emptied.place}, which began later and {outcome}"
    acks = ", ".join(f"{format_value(element)} ({_format_enqueues(element, queue)})" for element in listed[:MAX_NAMED])
    more = f" and {format_count(len(missing) - MAX_NAMED, 'more element')}" if len(missing) > MAX_NAMED else ""
    total = sum(missing.values())
    pronoun = "it" if total == 1 else "them"
    excused = f"{format_count(len(crashed), 'dequeue')} with unknown outcome may have taken {len(crashed):,} of these {total:,}"
    crash_note = f"; {excused}, which leaves at least {total - len(crashed):,} lost" if crashed else ""
    message = (
        f"{format_key_prefix(key)}{acks}{more} had been enqueued, but neither {emptied_text}, "
        f"nor any other operation returned {pronoun}{crash_note}"
    )
    witness = {"elements": [[to_json_value(e), n] for e, n in missing.items()], "emptied": emptied.call, "crashed": crashed}
    ops = sorted({*(index for act in enqueues for index in act.ops), *emptied.ops})
    if more:
        named = [act for act in enqueues if to_hashable(act.asked) in listed[:MAX_NAMED]]
        witness["named"] = sorted(index for act in [*named, emptied] for index in act.ops)
    return Anomaly(LOST, message, ops, key=to_json_value(key), witness=witness)


def _format_enqueues(element: Hashable, queue: Queue) -> str:
    shown = [f"#{act.call}, acknowledged at #{act.ret}{act.place}" for act in queue.attempts[element] if act.ret != NEVER]
    taken_count = queue.count_taken(element)
    return "; ".join(shown[:3]) + (f"; dequeued {format_times(taken_count)}" if taken_count else "")


def _explain_phantom(key: Hashable, element: Hashable, taker: Act, enqueues_tried: list[Act]) -> Anomaly:
    why = f"its first enqueue began later (#{enqueues_tried[0].call})" if enqueues_tried else "no enqueue of it can have taken effect"
    message = f"{format_key_prefix(key)}{taker.f} #{taker.call}{taker.place} returned {format_value(element)}, but {why}"
    return Anomaly(PHANTOM, message, taker.ops, key=to_json_value(key), witness={"element": to_json_value(element), "taken": [taker.call]})


def _explain_duplicate(key: Hashable, element: Hashable, real_takers: list[Act], enqueues_tried: list[Act]) -> Anomaly:
    takers = real_takers[-len(enqueues_tried) - 1 :]  # one more than was possible
    quoted = " and ".join(f"{taker.f} #{taker.call}{taker.place}" for taker in takers[-4:])
    by_then = f"by #{real_takers[-1].ret}, {format_value(element)} had been enqueued at most {format_times(len(enqueues_tried))}"
    message = f"{format_key_prefix(key)}{by_then}, but dequeued {format_times(len(real_takers))}, most recently by {quoted}"
    ops = sorted({index for act in [*takers, *enqueues_tried] for index in act.ops})
    return Anomaly(
        DUPLICATE, message, ops, key=to_json_value(key), witness={"element": to_json_value(element), "taken": [act.call for act in takers]}
    )


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted ops are in the history and demonstrate the anomaly, recounting every op."""
    acts, witness = get_acts_of_key(history, anomaly.key), anomaly.witness
    puts, takes, crashed_takes = _index_by_element(history, anomaly.key)
    if anomaly.type == LOST:
        emptied = next(act for act in reversed(acts) if act.call == witness["emptied"])
        if not emptied.ok or not (emptied.f == "drain" or (emptied.f == "dequeue" and emptied.given is None)):
            return False
        untaken = 0
        for value, _ in witness["elements"]:
            before = sorted(act.call for act in puts.get(to_hashable(value), ()) if act.ret < emptied.call)
            ends = [act.ret for act in takes.get(to_hashable(value), ())]
            # The enqueues from the n-th on need as many ops that completed after it began; the largest deficit was not taken.
            untaken += max([0, *(len(before) - n - sum(end > call for end in ends) for n, call in enumerate(before))])
        return untaken > len(crashed_takes) and not any(act.f == "drain" for act in crashed_takes)
    element = to_hashable(witness["element"])
    calls = [act.call for act in puts.get(element, ())]
    quoted = [act for act in takes.get(element, ()) if act.call in witness["taken"]]
    if anomaly.type == PHANTOM:
        return bool(quoted) and all(act.ret < min(calls, default=NEVER) for act in quoted)
    return len(quoted) >= len(witness["taken"]) > sum(call < max(act.ret for act in quoted) for call in calls)


@cached_parser
def _index_by_element(history: History, key: Any) -> tuple[dict[Hashable, list[Act]], dict[Hashable, list[Act]], list[Act]]:
    """Return, for the verifier, each element's enqueues that did not fail, the ops that returned it, and the crashed takes."""
    puts: dict[Hashable, list[Act]] = {}
    takes: dict[Hashable, list[Act]] = {}
    crashed_takes = []
    for act in get_acts_of_key(history, key):
        if act.outcome == FAIL or act.f == "ack":
            continue
        if act.f == "enqueue":
            puts.setdefault(to_hashable(act.asked), []).append(act)
        elif act.outcome == INFO:
            crashed_takes.append(act)
        else:
            for value in _returned_values(act):
                takes.setdefault(to_hashable(value), []).append(act)
    return puts, takes, crashed_takes


def _returned_values(act: Act) -> list[Any]:
    return list(act.given) if act.f == "drain" else [] if act.given is None else [act.given]
