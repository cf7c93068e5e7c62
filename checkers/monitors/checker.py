"""The checkers of queues, stacks, priority queues and sets.

Linearizability is local (Herlihy & Wing 1990, theorem 1), so each key is checked separately: by its object's monitor (queue.py, stack.py,
priority_queue.py, set_object.py) or, if values repeat, by the complete search.

A *part* is what is checked on its own: a key or, for a set, one element of a key. A *window* is a shrunk conflict (window.py). The
package's docstring defines acts and conflicts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial, reduce
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple

from splitbrain.checkers import signatures
from splitbrain.checkers.budget import OutOfBudget
from splitbrain.checkers.key_batches import iter_key_batches
from splitbrain.checkers.linearizable.operations import freeze, show, thaw
from splitbrain.checkers.linearizable.weaker import STRICT_MODELS, resolve_object_model
from splitbrain.checkers.monitors import priority_queue, queue, set_object, stack
from splitbrain.checkers.monitors.crashed import Rule, Undecided, decide_with_crashes, find_relaxed_conflict
from splitbrain.checkers.monitors.deadlines import Front
from splitbrain.checkers.monitors.explanation import explain_conflict
from splitbrain.checkers.monitors.operations import ADD, CRASHED_REMOVE, OBJECT_NOUNS, OPERATION_KINDS, Act, acts_by_key
from splitbrain.checkers.monitors.table import Conflict, Table, has_unique_adds
from splitbrain.checkers.monitors.window import shrink_conflict, shrink_element_conflict
from splitbrain.checkers.objects.conventions import suggest_opposite_order
from splitbrain.checkers.options import BUDGET_OPTION, KEYED_OPTION, validate_options
from splitbrain.harness.check.interface.protocol import CheckContext, Otherwise
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.arrays.shapes import KEYED
from splitbrain.harness.history.history import History

if TYPE_CHECKING:
    from splitbrain.checkers.keyed_arrays import Suspects
    from splitbrain.checkers.monitors.fast import Prefiltered
    from splitbrain.checkers.objects.operations import Operation
    from splitbrain.harness.history.arrays.columns import Columns

MAX_REPORTED = 8
MAX_OPS_IN_ORDER = 16  # a larger witness gets no longest valid order
RULED_OUT = ["linearizable", "strict-serializable"]


class _Results(NamedTuple):
    """The results for all parts of a history.

    bad       the anomalies
    spent     the keys on which the search ran out of budget
    keys      the number of keys
    searched  the number of parts that went to the complete search
    seen      whether anything was observed
    """

    bad: list[Anomaly]
    spent: list[Any]
    keys: int
    searched: int
    seen: bool

    def join(self, other: _Results) -> _Results:
        """Return these results together with those for other keys."""
        keys, searched = self.keys + other.keys, self.searched + other.searched
        return _Results(self.bad + other.bad, self.spent + other.spent, keys, searched, self.seen or other.seen)


class Monitor:
    """Base class of the four checkers."""

    name: ClassVar[str]
    object_: ClassVar[str]
    options: ClassVar[dict[str, Option]] = {"keyed": KEYED_OPTION, "budget": BUDGET_OPTION}
    smallest_first = False

    def __init__(self, keyed: str = KEYED_OPTION.default, budget: int = BUDGET_OPTION.default) -> None:
        validate_options(keyed=keyed, budget=budget)
        self.keyed, self.budget = keyed, budget
        self.signature = signatures.MONITORS[self.object_]

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with one anomaly per key (for a set, per element), at most 8.

        Facts: {"keys": n, "by_monitor": n, "by_search": n}.
        """
        if history.by_sessions:
            return Verdict.unknown(
                "no-real-time", "the history records only the order within each session, so real-time order cannot be checked"
            )
        if history.table is not None and history.table.shapes == {KEYED} and (unproved := self.find_suspects(history)) is not None:
            results = self._check_keys(acts_by_key(unproved.history, self.object_, self.keyed))
            return self._verdict(results._replace(keys=unproved.keys, seen=unproved.observed), context)
        prefiltered = None if history.columns is None else self.prefilter(history.columns)
        if prefiltered is not None and history.columns is not None:
            suspects = History(history.columns.ops(prefiltered.left))
            results = self._check_keys(acts_by_key(suspects, self.object_, "tuple" if history.columns.pairs else self.keyed))
            # The ops that the fast path selected were just checked again in Python. Trust the selection only if that confirms as many
            # conflicts as the fast path found. Otherwise check the whole history.
            if len(results.bad) + len(results.spent) >= prefiltered.conflicts:
                return self._verdict(results._replace(keys=prefiltered.keys, seen=prefiltered.seen), context)
        batches = (self._check_keys(acts_by_key(batch, self.object_, self.keyed)) for batch in iter_key_batches(history))
        return self._verdict(reduce(_Results.join, batches), context)

    def find_suspects(self, history: History) -> Suspects | None:
        """Return the parts of a large history with keys that the arrays do not prove linearizable, or None if they do not apply."""
        from splitbrain.checkers.monitors.keyed import find_suspect_containers

        return find_suspect_containers(history, self.object_, self.smallest_first)

    def prefilter(self, columns: Columns) -> Prefiltered | None:
        """Run the fast path. Return the operations that remain to be checked, or None if it does not apply."""
        from splitbrain.checkers.monitors.fast import prefilter_container

        return prefilter_container(columns, self.object_, OPERATION_KINDS[self.object_], self.keyed, self.smallest_first)

    def _check_keys(self, keys: dict[Any, list[Act]]) -> _Results:
        results = _Results([], [], len(keys), 0, any(self.observes(act) for acts in keys.values() for act in acts))
        bad_parts: list[list[Act]] = []
        for key, acts in keys.items():
            for part in self.split_parts(acts):
                by_monitor = self.can_monitor(part)
                results = results._replace(searched=results.searched + (not by_monitor))
                try:
                    anomaly = self.check_part(key, part) if by_monitor else self.search(key, part)
                except Undecided:
                    results.spent.append(key)
                    continue
                if anomaly is not None:
                    results.bad.append(anomaly)
                    bad_parts.append(part)
        # Only the anomalies that will be reported need an order to draw. Those that the search found already have it.
        for anomaly, part in sorted(zip(results.bad, bad_parts, strict=True), key=lambda pair: (len(pair[0].ops), pair[0].ops))[
            :MAX_REPORTED
        ]:
            if "acts" in anomaly.witness:
                anomaly.witness |= self.describe_order(anomaly.witness, part)
        return results

    def _verdict(self, results: _Results, context: CheckContext) -> Verdict:
        noun, bad, over_budget = OBJECT_NOUNS[self.object_], results.bad, results.spent
        facts = {"keys": results.keys, "by_monitor": results.keys - results.searched, "by_search": results.searched}
        if bad:
            anomalies = sorted(bad, key=lambda anomaly: (len(anomaly.ops), anomaly.ops))[:MAX_REPORTED]
            if resolve_object_model(context.expected) in STRICT_MODELS:
                return Verdict(False, anomalies=anomalies, counts={"nonlinearizable": len(bad)}, not_models=list(RULED_OUT), facts=facts)
            reason = f"the history is not linearizable; this checker cannot decide whether it is {context.expected}"
            return Verdict.unknown("model-not-decided", reason, not_models=list(RULED_OUT), facts={**facts, "nonlinearizable": len(bad)})
        if over_budget:
            first_key_clause = "" if over_budget[0] is None else f" (first: key {show(over_budget[0])})"
            reason = (
                f"the search did not decide {len(over_budget)} object{'' if len(over_budget) == 1 else 's'} within its "
                f"budget{first_key_clause}"
            )
            return Verdict.unknown("over-budget", reason, facts=facts)
        if not results.seen:
            return Verdict.unknown(
                "nothing-observed", f"no successful operation shows the content of the {noun}, so nothing was observed", facts=facts
            )
        return Verdict(True, holds=["linearizable"], facts=facts)

    def observes(self, act: Act) -> bool:
        """Return whether an operation shows something about the object's content."""
        return act.kind not in (ADD, CRASHED_REMOVE)

    def split_parts(self, acts: list[Act]) -> list[list[Act]]:
        """Split the operations of one key into the parts that are checked separately."""
        return [acts]

    def can_monitor(self, acts: Sequence[Act]) -> bool:
        """Return whether the monitor can decide these operations, without the complete search."""
        return has_unique_adds(acts)

    def rule(self) -> Rule:
        """Return the object's rule."""
        raise NotImplementedError

    def check_part(self, key: Any, acts: Sequence[Act]) -> Anomaly | None:
        """Check a part with the monitor, and return its anomaly or None. Raises Undecided."""
        rule = self.rule()
        try:
            conflict = decide_with_crashes(acts, rule)
        except Undecided:
            return self.search(key, acts)
        if conflict is None:
            return None
        crashed_remove = next((act for act in acts if act.kind == CRASHED_REMOVE), None)
        # "crowded" (too few crashed removes) already has only the ops that set the deadlines. "choices" (every assignment
        # failed) must be shrunk with the full procedure. Any other conflict holds whatever the crashed removes took, which
        # is cheaper to test.
        if conflict.rule == "crowded":
            return self.build_anomaly(key, conflict, conflict.acts, acts)
        if conflict.rule == "choices":
            window = shrink_conflict(conflict, acts, partial(_decide_or_none, rule))
            window_conflict = _decide_or_none(rule, window)
        else:
            window = shrink_conflict(conflict, acts, lambda subset: find_relaxed_conflict(subset, crashed_remove, rule))
            window_conflict = conflict if conflict.until >= 0 else find_relaxed_conflict(window, crashed_remove, rule)
        assert window_conflict is not None, "the window of what has no order has none"
        return self.build_anomaly(key, window_conflict, window, acts)

    def search(self, key: Any, acts: Sequence[Act]) -> Anomaly | None:
        """Check a part with the complete search, and return its anomaly or None. Raises Undecided."""
        from splitbrain.checkers.objects.checker import judge_object
        from splitbrain.checkers.objects.models import make_model

        settings: dict[str, Any] = {"smallest_first": True} if self.smallest_first else {}
        witness = {"rule": "search", "model": self.object_, "settings": settings, "keyed": self.keyed, "failed_cas": "nothing"}
        model = make_model(self.object_, settings)
        try:
            return judge_object(key, [act.to_search_operation(model.names) for act in acts], model, witness, self.budget)
        except OutOfBudget:
            raise Undecided from None

    def build_anomaly(self, key: Any, conflict: Conflict, window: Sequence[Act], acts: Sequence[Act]) -> Anomaly:
        """Build the anomaly for a conflict and its window."""
        indices = sorted({index for act in window for index in (act.index, act.done) if index >= 0})
        until = conflict.until if conflict.until >= 0 else max(act.ret for act in window if not act.crashed)
        crashed = [act for act in acts if act.kind == CRASHED_REMOVE and act.call < until]
        witness: dict[str, Any] = {"object": self.object_, "rule": conflict.rule, "keyed": self.keyed, "until": until}
        witness["acts"] = [act.index for act in window]
        if conflict.due:
            witness["due"] = [
                {"value": thaw(value), "until": at, "acts": [act.index for act in subset]} for value, subset, at in conflict.due
            ]
        if self.smallest_first:
            witness["smallest"] = True
        message = explain_conflict(conflict, window, crashed, self.object_, self.smallest_first)
        return Anomaly("nonlinearizable", message, indices, conflict.kind, thaw(key), list(RULED_OUT), witness)

    def describe_order(self, witness: Mapping[str, Any], part: Sequence[Act]) -> dict[str, Any]:
        """Return the entry with the longest valid order of a witness's operations and the crashed removes before its end, or {}."""
        from splitbrain.checkers.objects.models import make_model
        from splitbrain.checkers.objects.order import describe_longest_order

        quoted = set(witness["acts"])
        acts = [act for act in part if act.index in quoted or (act.kind == CRASHED_REMOVE and act.call < witness["until"])]
        if len(acts) > MAX_OPS_IN_ORDER:
            return {}
        model = make_model(self.object_.removesuffix("-object"), {"smallest_first": True} if self.smallest_first else {})
        return describe_longest_order([self.convert_act(act, model.names) for act in acts], model)

    def convert_act(self, act: Act, names: Mapping[str, str]) -> Operation:
        """Return an operation as the object's model reads it."""
        return act.to_search_operation(names)


class _Rule:
    """A `Rule` made of the two functions in an object's module."""

    def __init__(self, conflict: Callable[[Table], Conflict | None], fronts: Callable[[Table], tuple[list[int], list[Front]]]) -> None:
        self.conflict, self.fronts = conflict, fronts

    def __call__(self, table: Table, /) -> Conflict | None:
        return self.conflict(table)


class Queue(Monitor):
    """FIFO queues: enqueue (enq), dequeue (deq), peek."""

    name, object_ = "queue", "queue"
    title: ClassVar[str] = "linearizability of FIFO queues with unique values, in O(n log n)"

    def rule(self) -> Rule:
        return _Rule(queue.find_conflict, queue.list_fronts)


class Stack(Monitor):
    """Stacks: push, pop, peek."""

    name, object_ = "stack", "stack"
    title: ClassVar[str] = "linearizability of stacks with unique values, in O(n log n)"

    def rule(self) -> Rule:
        return _Rule(stack.find_conflict, stack.list_fronts)


class PriorityQueue(Monitor):
    """Priority queues of numbers: insert (add), poll, peek; the largest comes first unless first is "smallest"."""

    name, object_ = "priority-queue", "priority-queue"
    title: ClassVar[str] = "linearizability of priority queues with unique values, in O(n log n)"
    options: ClassVar[dict[str, Option]] = {
        **Monitor.options,
        "first": Option("largest", "which value is dequeued first", ("largest", "smallest")),
    }

    def __init__(
        self, keyed: str = KEYED_OPTION.default, budget: int = BUDGET_OPTION.default, first: str = options["first"].default
    ) -> None:
        super().__init__(keyed, budget)
        validate_options(PriorityQueue.options, first=first)
        self.smallest_first = first == "smallest"

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield the opposite assumption about which value comes first."""
        yield suggest_opposite_order(self.smallest_first, "first=smallest", "first=largest")

    def rule(self) -> Rule:
        smallest = self.smallest_first
        return _Rule(partial(priority_queue.find_conflict, smallest=smallest), partial(priority_queue.list_fronts, smallest=smallest))

    def can_monitor(self, acts: Sequence[Act]) -> bool:
        return priority_queue.are_distinct_numbers([act.value for act in acts if act.kind == ADD])


class SetObject(Monitor):
    """Sets of elements: add (insert), remove, contains."""

    name, object_ = "set-object", "set-object"
    title: ClassVar[str] = "linearizability of sets with unique values, in O(n log n)"

    def find_suspects(self, history: History) -> Suspects | None:
        from splitbrain.checkers.objects.cells import find_suspect_elements

        return find_suspect_elements(history)

    def split_parts(self, acts: list[Act]) -> list[list[Act]]:
        elements: dict[Any, list[Act]] = {}
        for act in acts:
            elements.setdefault(act.value, []).append(act)
        return list(elements.values())

    def prefilter(self, columns: Columns) -> Prefiltered | None:
        from splitbrain.checkers.monitors.fast import prefilter_set

        return prefilter_set(columns, OPERATION_KINDS[self.object_], self.keyed)

    def observes(self, act: Act) -> bool:
        return act.result is not None

    def can_monitor(self, acts: Sequence[Act]) -> bool:
        return True

    def check_part(self, key: Any, acts: Sequence[Act]) -> Anomaly | None:
        conflict = self._conflict(acts)
        if conflict is None:
            return None
        window = shrink_element_conflict(conflict, acts, self._conflict, set_object.is_read_only)
        return self.build_anomaly(key, conflict, window, acts)

    def convert_act(self, act: Act, names: Mapping[str, str]) -> Operation:
        from splitbrain.checkers.objects.operations import UNKNOWN

        return act.to_search_operation(names)._replace(argument=act.value, result=UNKNOWN if act.result is None else freeze(act.result))

    def _conflict(self, acts: Sequence[Act]) -> Conflict | None:
        try:
            return set_object.find_conflict(acts, self.budget)
        except OutOfBudget:
            raise Undecided from None


def _decide_or_none(rule: Rule, acts: Sequence[Act]) -> Conflict | None:
    try:
        return decide_with_crashes(acts, rule)
    except Undecided:
        return None
