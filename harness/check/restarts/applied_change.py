"""Judges what only applying an override can break: its steps, a server's password, and the services beside the tested ones."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

import msgspec

from splitbrain.harness.core.events.cluster import LeftBroken
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.node_names import get_nodes
from splitbrain.harness.core.events.projects import AppliedChange, ChangeDoubt, ChangePending, LoginRemoved
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.protocols.applying import LOGIN_REMOVED, STEP_FAILED, read_applied_change
from splitbrain.harness.core.protocols.node_changes import CONTAINER_REMOVED
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.store.results import Results

CHECKER = "applied-change"
ERASURE, FAILED_START = "change-erases", "change-fails"  # mechanisms of fixes
NOT_RECOVERED = "not-recovered"
KEEP_THE_DATA = "Do not apply it this way to a project with data: move the data first, or dump it and load it afterwards"


def check_applied_change(events: Events) -> dict[str, Verdict]:
    """Return the verdict on a run's override, under its name. A run without one has none, nor has one that could not rehearse it."""
    if events.has(ChangeDoubt):
        return {}
    change = read_applied_change(events)
    if change is None and events.has(ChangePending):
        reason = Reason("change-pending", "the override of --apply was never applied", "so this run has tested only the unchanged project")
        return {CHECKER: Verdict("unknown", reasons=[reason])}
    if change is None:
        return {}
    anomalies = list(_list_anomalies(change, events))
    if not anomalies:
        return {CHECKER: Verdict(True)}
    reasons = [Reason(anomaly.type, anomaly.message) for anomaly in anomalies if anomaly.type != NOT_RECOVERED]
    counts = dict(Counter(anomaly.type for anomaly in anomalies))
    return {CHECKER: Verdict(False, anomalies=anomalies, counts=counts, reasons=reasons)}


def _list_anomalies(change: AppliedChange, events: Events) -> Iterator[Anomaly]:
    if change.failed_step:
        yield Anomaly(STEP_FAILED, change.failed_step, witness={"says": change.failed_step})
    for event in events.select(LoginRemoved):
        says = f"{event.node} demanded a password before, and now serves clients without one"
        yield Anomaly(LOGIN_REMOVED, says, witness={"node": event.node})
    # A service may break only after it has seemed ready. In other runs, that is a mere remark.
    nodes = {label: node for node, label in get_nodes(events).labels.items()}
    reported = {event.node for event in events.select(NotRecovered)}
    for broken in events.select(LeftBroken):
        if broken.problem == CONTAINER_REMOVED:  # the override has scaled its service down
            continue
        if (node := nodes.get(broken.container, broken.container)) not in reported:
            says = f"it {broken.problem}"
            yield Anomaly(NOT_RECOVERED, f"{node} did not come back after the change: {says}", witness={"node": node, "says": says})


def explain_applied_change(results: Results, events: Events) -> None:
    """Say what the override did, in place of the advice on the old settings, which the other rows give for the new ones."""
    change = read_applied_change(events)
    if change is None:
        return
    results.tested["applied"] = msgspec.to_builtins(change)
    results.fixes, results.cures, results.standing_risks = [], [], []
    if results.valid is not False:
        return
    if any(burst.is_initial for counts in results.at_end for loss in counts.lost for burst in loss.bursts):
        results.fixes += [Fix(says, KEEP_THE_DATA, ERASURE, cost="downtime while the data is moved") for says in _explain_erasure(change)]
    if LOGIN_REMOVED in results.broken:
        action = "Keep the password in the override. `docker compose config` shows whether a variable is blank there"
        results.fixes.append(Fix(f"{change.file} removes the password", action, LOGIN_REMOVED, cost="none"))
    if NOT_RECOVERED in results.broken and not change.failed_step:
        says = f"the project worked until {change.file} was applied"
        action = "Correct the override; if the server refuses its old data, first convert that as its manual says"
        results.fixes.append(Fix(says, action, FAILED_START, cost="downtime, if the data must be converted"))
    if change.failed_step:
        results.fixes.append(Fix(f"the steps of {change.file} end at the first that fails", "Correct that step", FAILED_START, cost="none"))


def _explain_erasure(change: AppliedChange) -> list[str]:
    services_by_cause: dict[str, list[str]] = {}
    for service, cause in change.emptied.items():
        services_by_cause.setdefault(cause, []).append(service)
    causes = [f"{change.file} recreates {format_name_list(services)}, and {cause}" for cause, services in services_by_cause.items()]
    return causes or [f"the data was there until {change.file} was applied; the run does not show what erased it"]
