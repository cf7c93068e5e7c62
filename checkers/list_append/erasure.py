"""Erases lost transactions from a history, so that a second check shows what an accepted loss does not explain.

A lost transaction becomes a failed one. So if one of its appends survived, or a surviving writer read from it, the second check finds an
aborted read. Transactions that only read may have seen it before it was lost, and lose its elements.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterator, Sequence
from typing import Any

from msgspec.structs import replace

from splitbrain.checkers.transactions.txns import to_hashable
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import FAIL, OK, Op
from splitbrain.harness.history.history import History

Append = tuple[Hashable, Hashable]  # a key and an element


def erase_lost_txns(history: History, context: CheckContext, may_vanish: Callable[[Op], bool]) -> Iterator[Op]:
    """Yield the changed ops."""
    final_start = min(phase.start for phase in context.phases if phase.name == "final")
    calls = [(invoke, done) for invoke, done in history.calls() if done is not None and done.type != FAIL]
    kept = _collect_final_elements([done for invoke, done in calls if invoke.time >= final_start and done.type == OK])
    load = [(invoke, done) for invoke, done in calls if done.time < final_start]
    erased: set[Append] = set()
    for invoke, done in load:
        appends = _list_appends(invoke)
        is_lost = any(key in kept and element not in kept[key] for key, element in appends)
        if is_lost and (done.type == OK or may_vanish(invoke)):
            erased.update(appends)
            yield replace(done, type=FAIL, value=invoke.value)
    for invoke, done in load:
        if done.type == OK and not _list_appends(invoke):
            yield replace(done, value=[[kind, key, _drop_erased(key, elements, erased)] for kind, key, elements in done.value])


def _collect_final_elements(final_reads: Sequence[Op]) -> dict[Hashable, set[Hashable]]:
    """Return what is left of each key that all answering nodes returned. Only the losses of these keys were counted."""
    kept: dict[Hashable, set[Hashable]] = defaultdict(set)
    read_on: dict[Hashable, set[str | None]] = defaultdict(set)
    for done in final_reads:
        for kind, key, elements in done.value:
            if kind == "r":
                kept[to_hashable(key)].update(map(to_hashable, elements or ()))
                read_on[to_hashable(key)].add(done.node)
    answering = {done.node for done in final_reads}
    return {key: elements for key, elements in kept.items() if read_on[key] == answering}


def _list_appends(invoke: Op) -> list[Append]:
    return [(to_hashable(key), to_hashable(element)) for kind, key, element in invoke.value if kind == "append"]


def _drop_erased(key: Any, elements: list[Any] | None, erased: set[Append]) -> list[Any]:
    """Drop erased elements from the end of a list. A rollback leaves no hole, and explains no element that is there twice."""
    kept = list(elements or ())
    times = Counter(map(to_hashable, kept))
    while kept and (to_hashable(key), to_hashable(kept[-1])) in erased and times[to_hashable(kept[-1])] == 1:
        kept.pop()
    return kept
