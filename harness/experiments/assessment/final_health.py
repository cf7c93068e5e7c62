"""Surveys a service after a row. What a finding of the row says already is kept apart from the rest, since the user may accept that."""

from __future__ import annotations

from collections.abc import Collection

from splitbrain.harness.check.assessed_row import NOT_RECOVERED, TWO_PRIMARIES
from splitbrain.harness.experiments.assessment.services import Service
from splitbrain.harness.experiments.assessment.stage import Excuses, await_health
from splitbrain.harness.store.assessment import Part
from splitbrain.harness.store.results import Results


def record_final_health(part: Part, service: Service, results: Results, is_replaceable: bool) -> None:
    """Note in the part what is still wrong with the service."""

    def describe(problem: str) -> str:
        return problem and f"{service.name} stayed unhealthy after {part.failure}: {problem}"

    is_split, broken = TWO_PRIMARIES in results.broken, _list_broken_nodes(service, results)
    # Both have had their time already. A running project gets more to heal a split, since no other row could follow otherwise.
    is_overdue = bool(broken) or (is_split and is_replaceable)
    part.unhealthy = describe(await_health(service, is_overdue, Excuses(broken)))
    if part.unhealthy and is_split:
        part.other_trouble = describe(await_health(service, bool(broken), Excuses(broken, is_split=True)))


def _list_broken_nodes(service: Service, results: Results) -> Collection[str]:
    """Return the containers of the service that the run has seen not to recover."""
    rows = service.system.nodes if service.system is not None else []
    named = {anomaly.witness.get("node") for anomaly in results.anomalies if anomaly.type == NOT_RECOVERED}
    is_all = None in named and not results.broken_containers  # the system as a whole has not
    return [row.name for row in rows if is_all or row.node in named or row.name in results.broken_containers]
