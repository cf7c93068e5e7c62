"""Stored values: did a store return only what was written, and could it be read after a crash?

A client that verifies values describes those that fail in the `ext` of the operation, under "damaged": garbage, a value that is cut short,
or part of an atomic batch. Each is reported as `damaged-value`. A read for which the store itself raised an error has that error under
"unreadable". It is reported as `unreadable-store` if the last fault was a crash, and no read has succeeded since the error. After any other
fault a store may refuse to work until it is reopened, and for good if a fault has damaged its files.

Both rule out no consistency model. If no fault came before, the code that connects the store is the likelier cause, so the verdict is
unknown.
"""

from __future__ import annotations

from typing import Any, ClassVar

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.impacts import read_impact
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

DAMAGED, UNREADABLE = "damaged-value", "unreadable-store"
MEANS = {DAMAGED: "the store returned garbage, or part of an atomic write", UNREADABLE: "the store could not be read after a crash"}
MAX_ANOMALIES = 8


class StoredValues:
    """Reads what clients noted about the values that they got."""

    name: ClassVar[str] = "stored-values"

    def __init__(self, **options: Any) -> None:
        self.options = options

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with an anomaly for each of the first 8 damaged values, and one if the store stayed unreadable."""
        damaged: dict[str, Op] = {}
        unreadable: Op | None = None
        has_faults, was_crashed, has_bad_files = False, False, False
        for op in history.ops:
            ext = op.ext if isinstance(op.ext, dict) else {}
            if not op.is_client:
                has_faults = has_faults or op.f != "heal"
                if op.type == OK and op.f != "heal":
                    impact = read_impact(op.f, op.value)
                    was_crashed = impact.crashes or (was_crashed and not impact.may_crash)  # a store may refuse to work without resources
                    if impact.disk == "damaged" and unreadable is None:  # damage excuses no error that came before it
                        has_bad_files = True
            elif op.type == INVOKE:
                continue
            elif context.is_run and not has_faults and (problem := ext.get("unreadable") or next(iter(ext.get("damaged", ())), "")):
                return Verdict.unknown(
                    "failed-before-faults", f"{op.f} #{op.index} went wrong before any fault, so check the store's methods", str(problem)
                )
            elif "unreadable" in ext:
                unreadable = unreadable or op
            else:
                damaged = {**dict.fromkeys(map(str, ext.get("damaged", ())), op), **damaged} if len(damaged) < MAX_ANOMALIES else damaged
                unreadable = None if op.type == OK and op.f in ("read", "dequeue", "drain") else unreadable
        anomalies = [
            Anomaly(DAMAGED, f"{op.f} #{op.index} found {what}", [op.index], witness={"damaged": what})
            for what, op in sorted(damaged.items(), key=lambda pair: pair[1].index)[:MAX_ANOMALIES]
        ]
        if unreadable is not None and was_crashed and not has_bad_files:
            error = unreadable.ext["unreadable"]
            message = f"after a crash, {unreadable.f} #{unreadable.index} and all later reads failed: {error}"
            anomalies.append(Anomaly(UNREADABLE, message, [unreadable.index], witness={"unreadable": error}))
        types = [anomaly.type for anomaly in anomalies]
        return Verdict(not anomalies, anomalies=anomalies, counts={name: types.count(name) for name in dict.fromkeys(types)})


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the cited operation really carries what the anomaly quotes."""
    notes = [op.ext for op in history.ops if op.index in anomaly.ops and isinstance(op.ext, dict)]
    if anomaly.type == DAMAGED:
        return any(anomaly.witness["damaged"] in map(str, note.get("damaged", ())) for note in notes)
    return any(note.get("unreadable") == anomaly.witness["unreadable"] for note in notes)
