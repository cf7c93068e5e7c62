"""The part of an assessment that `--apply` adds. Its row is played on the unchanged project, and all others on the changed one."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from splitbrain.harness.check.assessed_row import NOT_RECOVERED
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.experiments.assessment.episodes import SAYS
from splitbrain.harness.experiments.assessment.logbook import Logbook
from splitbrain.harness.experiments.assessment.parts import NOT_REACHED
from splitbrain.harness.experiments.assessment.wishes import explain_unwanted, list_failures
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.assessment import EPISODES, AssessedService, AssessmentRecord, Part

APPLYING_FAULT = "compose_down"


def list_waiting_changes(logbook: Logbook) -> list[Part]:
    """Return the rows `apply` that have yet to be played."""
    return [part for part in logbook.list_waiting() if part.failure == APPLY]


def miss_omitted_changes(request: Request, record: AssessmentRecord) -> None:
    """Let a row `apply` that cannot be played keep the assessment from being valid, since the user has asked for that very row."""
    if {APPLY, APPLYING_FAULT}.isdisjoint(request.plan.excluded_faults):
        for part in record.parts:
            if part.failure == APPLY and part.not_played:
                part.is_missing = True


def await_changed_rows(request: Request, logbook: Logbook) -> None:
    """Let something wait for the changed project, so that it is missed if that fails to start. No wanted row may apply to the old one."""
    if logbook.list_waiting():
        return
    unwanted = {APPLY, *(failure.name for failure in list_failures(request.plan) if explain_unwanted(request, failure))}
    wanted = [part for part in logbook.record.parts if part.failure not in unwanted]
    episodes = [Part(service.name, EPISODES, SAYS) for service in logbook.record.services]
    for part in wanted or episodes:
        logbook.update(replace(part, not_played=NOT_REACHED, is_missing=True))


def explain_failed_start(logbook: Logbook) -> str:
    """Return why the changed project has not come up, or "". A fresh copy might, but only because it has no old data."""
    for part in logbook.record.parts:
        own = logbook.results.get(part.folder)
        if part.failure != APPLY or own is None or own.valid is not False:
            continue
        for anomaly in own.anomalies:
            if anomaly.type == NOT_RECOVERED:
                node, says = anomaly.witness.get("node"), anomaly.witness.get("says")
                problem = f"{node} did not come back after the change: {says}" if node and says else anomaly.message
                return label_nodes(problem, own.names)
    return ""


def adopt_changed_record(record: AssessmentRecord, changed: AssessmentRecord) -> None:
    """Replace all but the rows `apply` by those of the changed project, which may have other services, and other failures that apply."""
    applied = [part for part in record.parts if part.failure == APPLY]
    record.parts = [*applied, *changed.parts]
    record.services = _merge_services(record.services, changed.services)
    record.untested = changed.untested


def _merge_services(before: Sequence[AssessedService], after: Sequence[AssessedService]) -> list[AssessedService]:
    services = {service.name: service for service in before}
    for service in after:
        was_store = service.name in services and not services[service.name].cache
        services[service.name] = replace(service, cache="") if was_store else service  # a change must not excuse its own loss
    return list(services.values())
