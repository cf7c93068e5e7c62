"""The states that a first failure leaves, and from which a row may start."""

from __future__ import annotations

from splitbrain.harness.core.failures.declaration import FIRST_FAILURE, Entry, State, Step
from splitbrain.harness.core.failures.failover_waits import compute_longest_wait_s
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.failures.steps import ABSENCE_S, explain_no_replica
from splitbrain.harness.core.records.coordination import ROW_DECIDED

LONGEST_SEQUEL_S = 600.0  # a backstop: the node returns as soon as the row's own steps allow that
FIRST_WRITES_S = 20.0  # for the clients and their proxies to find a new primary


def keep_primary_away(layout: Layout) -> Entry:
    """Return the entry to the state in which the first primary is stopped, and another node serves if any can.

    If an earlier row has replaced that primary already, no further takeover is needed. One might even bring the first primary back.
    """
    stop = _stop(layout.former_primary or layout.select_primary(), compute_longest_wait_s(layout.failover_s))
    when_stopped = f"{FIRST_FAILURE} begins"
    if layout.explain_no_takeover():
        return Entry(stop, {"when": when_stopped})
    if not layout.primaries:
        return Entry(stop, {"when": when_stopped, "after": ABSENCE_S})
    return Entry(stop, {"when": when_stopped if layout.former_primary else ROW_DECIDED, "after": await_writes(layout)})


def await_writes(layout: Layout) -> str:
    """Return the wait until the system takes writes without the node that is away."""
    return f"{max(FIRST_WRITES_S, layout.coordination.handover_s):g}s or served"


def _stop(target: str, entry_s: float) -> Step:
    return {"fault": "stop", "force": True, "target": target, "for": entry_s + LONGEST_SEQUEL_S}


def _explain_no_peer(layout: Layout) -> str:
    return "it has only one node" if layout.data_nodes == 1 else ""


NODE_AWAY = State(keep_primary_away, needs=(_explain_no_peer,), needs_writes=False)
FAILED_OVER = State(keep_primary_away, needs=(explain_no_replica, Layout.explain_no_takeover), needs_writes=True)
