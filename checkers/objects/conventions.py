"""The assumptions of object models, and hints at the settings that change them.

A verdict depends on facts that no history file states: who may release a lock, how many permits there are, a counter's initial value. The
harness tries each alternative before it reports it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from splitbrain.checkers.acts import get_acts_of_key
from splitbrain.checkers.conventions import suggest_initial_values, suggest_register_assumptions
from splitbrain.checkers.key_batches import iter_key_batches
from splitbrain.checkers.objects.model import Model
from splitbrain.harness.check.interface.protocol import Otherwise
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

REGISTERS = frozenset({"register", "cas-register"})


def suggest_model_settings(model: Model, settings: Mapping[str, Any], nil: str, history: History, verdict: Verdict) -> Iterator[Otherwise]:
    """Yield the other settings that the anomalies suggest."""
    if model.name in REGISTERS:
        yield from suggest_register_assumptions(history, verdict, settings.get("initial"), nil)
    elif model.name == "multi-register":
        yield from suggest_initial_values(history, verdict, settings.get("initial"))
    elif model.name == "counter":
        yield from _suggest_counter_start(settings.get("initial", 0), history, verdict)
    elif model.name == "mutex" and settings.get("holder", "process") == "process":
        yield Otherwise({"holder": "anyone"}, "assumes that only the holder of a lock may release it; if anyone may: -o holder=anyone")
    elif model.name == "semaphore" and isinstance(permits := settings.get("permits"), int):
        more_permits = permits + max((_count_requested_permits(anomaly.witness) for anomaly in verdict.anomalies), default=1)
        yield Otherwise({"permits": more_permits}, f"assumes {permits} permits; if there are {more_permits}: -o permits={more_permits}")
    elif model.name == "priority-queue":
        yield suggest_opposite_order(settings.get("smallest_first", False), "smallest_first=true", "smallest_first=false")


def suggest_opposite_order(smallest_first: bool, smallest: str, largest: str) -> Otherwise:
    """Return the opposite assumption about which element comes first.

    `smallest_first` is the current assumption. `smallest` and `largest` are the options, as name=value, that select each order.
    """
    sides = ("smallest", "largest", largest) if smallest_first else ("largest", "smallest", smallest)
    name, _, value = sides[2].partition("=")
    return Otherwise(
        {name: {"true": True, "false": False}.get(value, value)},
        f"assumes that the {sides[0]} element comes first; if the {sides[1]} does: -o {sides[2]}",
    )


def _suggest_counter_start(initial: int, history: History, verdict: Verdict) -> Iterator[Otherwise]:
    """Suggest the first read of the first anomaly as the initial value, if no operation had succeeded before it."""
    for anomaly in verdict.anomalies[:1]:
        reads = [op["result"] for op in anomaly.witness.get("operations", ()) if type(op.get("result")) is int and op["f"] == "read"]
        if reads and reads[0] != initial and not _follows_an_op(history, anomaly):
            hint = f"assumes that the counter starts as {initial}; if it starts as {reads[0]}: -o initial={reads[0]}"
            yield Otherwise({"initial": reads[0]}, hint)


def _follows_an_op(history: History, anomaly: Anomaly) -> bool:
    """Return whether an operation on the same object had succeeded before the first quoted read began."""
    began = min(op["call"] for op in anomaly.witness["operations"] if op["f"] == "read")
    return any(act.ok and act.ret < began for batch in iter_key_batches(history) for act in get_acts_of_key(batch, anomaly.key))


def _count_requested_permits(witness: Mapping[str, Any]) -> int:
    """Return the total number of permits that the quoted operations requested."""
    amounts = [op.get("argument") for op in witness.get("operations", ())]
    return sum(amount if type(amount) is int else 1 for amount in amounts)
