"""The monitor for sets with add, remove and contains. Linearizability is local, so each element is checked separately.

An add or remove answers true if it changed the set and false if it did not. Without an answer, either is possible.

The usual element is added at most once and removed at most once, each time with the answer true or an unknown outcome. It is present from
some moment of its add until some moment of its remove, so it is *certainly* present from the earliest return to the latest call of the
operations that imply its presence. An operation that missed it must not lie wholly within that span, and one that saw it must not lie
before the add or after the remove. This takes O(n). For example, add returns, then contains answers false, and only then is remove invoked:
a violation.

Any other element gets a just-in-time linearization search, within a budget. A configuration is (whether the element is present, which
pending operations have taken effect). An operation takes effect only right before some return. One that changes nothing takes effect as
soon as its answer is right. Of two equal pending operations, the one that returns first goes first: both have been invoked, so they can be
exchanged.

Sources: Lee & Mathur, OOPSLA 2025, for unambiguous sets; Lowe 2017 for the search. The exchange argument is ours. All of it is checked
against brute force.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.checkers.budget import Budget
from splitbrain.checkers.linearizable.operations import INFINITY
from splitbrain.checkers.monitors.operations import ADD, CONTAINS, REMOVE, Act
from splitbrain.checkers.monitors.table import Conflict


def find_conflict(acts: Sequence[Act], budget: int) -> Conflict | None:
    """Return a conflict, or None if the operations on one element have an order. Raises OutOfBudget."""
    return _check_bounds(acts) if _is_changed_once(acts) else _search(acts, Budget.with_allowance(budget))


def _is_changed_once(acts: Sequence[Act]) -> bool:
    """Return whether the element was added at most once and removed at most once, each time with an answer or an unknown outcome."""
    changing = [act for act in acts if act.kind in (ADD, REMOVE) and act.result is not False]
    adds = sum(act.kind == ADD for act in changing)
    return adds <= 1 and len(changing) - adds <= 1 and all(act.result is not None or act.crashed for act in changing)


def _check_bounds(acts: Sequence[Act]) -> Conflict | None:
    """Return the conflict of an element that was added and removed at most once, or None."""
    adds, removes = ([act for act in acts if act.kind == kind and act.result is not False] for kind in (ADD, REMOVE))
    # The element was seen by a contains that answered true, and by an add that answered false.
    saw_present = [act for act in acts if act.result is (act.kind != ADD) and act.kind in (CONTAINS, ADD)]
    saw_absent = [act for act in acts if act.result is False and act.kind != ADD]
    if any(act.crashed for act in removes) and not adds:
        removes = []  # there was nothing to remove, so it had no effect
    if adds and adds[0].crashed and not saw_present and not [act for act in removes if not act.crashed]:
        return None  # the crashed add need not have taken effect
    if not adds:
        return Conflict("fresh", "nobody", [*saw_present[:1], *removes[:1]][:1]) if saw_present or removes else None
    add, remove = adds[0], removes[0] if removes else None
    # The element is certainly present from the return of this op until the call of the last one, or forever if it has no remove.
    first_returned = min((act for act in (add, *saw_present, *removes)), key=lambda act: act.ret)
    # Nothing may see the element before its add was invoked, or after its remove returned.
    for act in (*saw_present, *removes):
        if act.ret < add.call:
            return Conflict("fresh", "early", [add, act], until=act.ret)
        if remove is not None and remove.ret < act.call:
            return Conflict("repeat", "after", [add, remove, act], until=act.ret)
    last_called = max((act for act in (add, *saw_present, *removes)), key=lambda act: act.call) if remove is not None else None
    # Nothing may miss the element wholly within the time when it was certainly present.
    for act in saw_absent:
        if act.call > first_returned.ret and (last_called is None or act.ret < last_called.call):
            witness = {
                quoted.index: quoted for quoted in (add, first_returned, *removes, *([last_called] if last_called is not None else []), act)
            }
            return Conflict("lost", "inside", sorted(witness.values(), key=lambda quoted: quoted.call))
    return None


def _search(acts: Sequence[Act], budget: Budget) -> Conflict | None:
    """Search for an order, advancing a frontier of configurations at each return. Return a conflict if it becomes empty."""
    events = sorted([(act.call, 0, number) for number, act in enumerate(acts)] + [(act.ret, 1, number) for number, act in enumerate(acts)])
    pending: list[int] = []
    frontier: set[tuple[bool, frozenset[int]]] = {(False, frozenset())}
    for now, is_return, number in events:
        # Only the returns of crashed ops are left, and those need not take effect.
        if now == INFINITY:
            break
        if not is_return:
            pending.append(number)
            continue
        # An op returns. Apply pending ops to each configuration until this one has taken effect.
        reached, waiting = set(frontier), sorted(frontier, key=lambda config: (config[0], sorted(config[1])))
        frontier = set()
        budget.refill()
        while waiting:
            present, applied = waiting.pop()
            budget.spend()
            # Read-only ops whose answer fits take effect at once, which forbids nothing.
            applied = applied.union(other for other in pending if is_read_only(acts[other]) and _step(present, acts[other]) is present)
            if number in applied:
                frontier.add((present, applied - {number}))
                continue
            # Of equal ops that are legal here, try only the one that returns first.
            earliest_of_kind: dict[tuple[str, bool | None], int] = {}
            for other in pending:
                act = acts[other]
                if other not in applied and not is_read_only(act) and _step(present, act) is not None:
                    signature = (act.kind, act.result)
                    if signature not in earliest_of_kind or act.ret < acts[earliest_of_kind[signature]].ret:
                        earliest_of_kind[signature] = other
            for other in earliest_of_kind.values():
                config = (acts[other].kind == ADD, applied | {other})
                if config not in reached:
                    reached.add(config)
                    waiting.append(config)
        if not frontier:
            return Conflict("order", "search", [act for act in acts if act.call < now], until=now)
        pending.remove(number)
    return None


def is_read_only(act: Act) -> bool:
    """Return whether the operation changes nothing, whenever it takes effect."""
    return act.kind == CONTAINS or act.result is False


def _step(present: bool, act: Act) -> bool | None:
    """Return whether the element is present after the operation, or None if its answer would be wrong."""
    if act.kind == CONTAINS:
        return present if act.result is present else None
    # An add answers true exactly if the element was absent, and a remove exactly if it was present.
    if act.result is not None and act.result is not (present is (act.kind == REMOVE)):
        return None
    return act.kind == ADD
