"""Judges recovery by what the clients saw: an operation that succeeded before the faults must succeed again after them.

It has not recovered if, after the last fault was lifted, it was refused until the end of the load, for several failover times. If the load
ended sooner, the verdict is unknown. Nodes that are not ready, and faults that could not be healed, are left to the checker
`not-recovered`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from splitbrain.checkers.availability.costs import has_ended
from splitbrain.checkers.availability.findings import Findings, name_subject
from splitbrain.checkers.availability.groups import get_end
from splitbrain.checkers.availability.outages import Measured, Service
from splitbrain.checkers.availability.requests import Ints
from splitbrain.checkers.availability.run import Run
from splitbrain.checkers.availability.spans import SECOND, Span, measure_within, subtract_spans
from splitbrain.checkers.not_recovered import find_final_heal
from splitbrain.harness.check.timeline.intervals import TURN_KINDS, FaultInterval
from splitbrain.harness.core.decisions.load_way import has_looping_proxy
from splitbrain.harness.core.decisions.overload import OVERLOAD_HINT, is_wait_spoiled
from splitbrain.harness.core.events.exits import MayExit
from splitbrain.harness.core.events.load import FixedLoad, Via
from splitbrain.harness.core.events.run import Interrupted
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.verdicts.service import MIN_RECOVERY_S, get_recovery_allowance_s
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.history.keys import has_named_key

MIN_ATTEMPTS = 5
UNDECIDED = "recovery-undecided"
HINT = "find the cause of that error in the nodes' logs; if the system only needs more time, raise -o ready_timeout"
KEYS_HINT = "find the cause of that error in the nodes' logs: they serve other keys, and failed less often before the faults"
VIA_HINT = "the servers are ready, so check the entry point's health checks and its list of servers; or raise -o ready_timeout"


def judge_recovery(run: Run, services: Mapping[str, Service], outages: Sequence[Measured], findings: Findings) -> None:
    """Report the operations and the keys that never came back."""
    heal = find_final_heal(run.history)
    if not run.faults or heal is None or heal.type != OK or heal.value["not_recovered"] or has_looping_proxy(run.events):
        return
    for service in services.values():
        for subject, outage in _list_refused_operations(service):
            _judge_refusal(run, service, subject, outage, findings)
    for outage in outages:
        if outage.keys and _has_lasted(services[outage.kind], outage):
            _judge_refusal(run, services[outage.kind], name_subject(outage), outage, findings)


def _has_lasted(service: Service, outage: Measured) -> bool:
    """Return whether keys that had been served at first were down at the end."""
    return outage.down[0].start + service.resolution > service.observation.first_fault and not has_ended(service, outage)


def _list_refused_operations(service: Service) -> Iterator[tuple[str, Measured]]:
    """Yield each operation that succeeded before the first fault and failed at the end, with the time since its last success."""
    requests = service.requests
    served_fs = requests.f[service.served]
    early_fs = served_fs[: np.searchsorted(service.served_at, service.observation.first_fault)]
    for f in np.flatnonzero(np.bincount(early_fs)).tolist():
        last_success = int(service.served[np.flatnonzero(served_fs == f)[-1]])
        later = last_success + np.flatnonzero(requests.start[last_success:] >= requests.end[last_success])
        later = later[(later > last_success) & (requests.f[later] == f) & (requests.is_read[later] == requests.is_read[last_success])]
        attempts = later[service.is_member[later]]
        refused = requests.drop_answered(attempts)
        refused = np.setdiff1d(refused, service.usual_refusals.select_coincidences(refused))
        if len(refused) < len(attempts):  # an answer shows that the system served this operation until then
            refused = refused[refused > np.setdiff1d(attempts, refused)[-1]]
        # So does a final read, unless it went around the entry point that refused the load.
        final_successes = later[requests.is_served[later]]
        if len(refused) < MIN_ATTEMPTS or np.isin(requests.node[final_successes], requests.node[refused]).any():
            continue
        gap = Span(int(requests.end[last_success]), int(requests.end[refused].max()))
        outage = service.measure(gap, gap.start, refused, last_success, None)
        if outage.at_most >= service.resolution:
            name = requests.names[f]
            yield (service.kind if name in ("read", "write") else f"{service.kind} ({name})"), outage


def _judge_refusal(run: Run, service: Service, subject: str, outage: Measured, findings: Findings) -> None:
    requests, observation = service.requests, run.observation
    lifted = max(map(get_end, run.faults))
    attempts = outage.unserved[requests.start[outage.unserved] >= lifted]
    if len(attempts) < MIN_ATTEMPTS:
        return
    # Pauses between the attempts count here: the question is how much time the system had, not how long clients waited.
    since = max(lifted, outage.gap.start)
    had = measure_within(subtract_spans([Span(since, int(requests.start[attempts[-1]]))], observation.blind))
    is_long = had >= get_recovery_allowance_s(run.failover_s) * SECOND
    # A run waits for its clients only if they have not been served since the faults. Otherwise a few last failures mean nothing.
    was_awaited = outage.gap.start <= lifted and _has_lasting_keys(run, service, outage) and not run.events.has(FixedLoad)
    if not was_awaited and had < MIN_RECOVERY_S * SECOND:
        return
    after_s = (outage.gap.end - lifted) / SECOND
    headline = f"{subject} were still failing {after_s:.0f} s after the last fault was lifted"
    if excuse := _find_excuse(run, service, outage, attempts, is_long):
        hint = HINT if _has_lasting_keys(run, service, outage) else KEYS_HINT  # no wait of the run is for such keys
        findings.doubts.append(Reason(UNDECIDED, f"{headline}, but {excuse}", findings.describe(outage), hint))
    elif is_wait_spoiled(run.events, since, outage.gap.end):
        findings.doubts.append(Reason(UNDECIDED, f"{headline}, but the machine was overloaded", findings.describe(outage), OVERLOAD_HINT))
    else:
        findings.add_violation("not-recovered", headline, outage, VIA_HINT if run.events.has(Via) else HINT)


def _has_lasting_keys(run: Run, service: Service, outage: Measured) -> bool:
    """Return whether the outage is of all keys, or ends with failures on a key that was served before the first fault."""
    if not outage.keys:
        return True
    requests = service.requests
    last_value = run.history.ops[int(requests.invoke[outage.unserved[-1]])].value
    if not has_named_key(last_value):
        return False
    early = service.served[: np.searchsorted(service.served_at, run.observation.first_fault)]
    values = (run.history.ops[position].value for position in requests.invoke[early].tolist())
    return any(has_named_key(value) and value["key"] == last_value["key"] for value in values)


def _is_failed_step(fault: FaultInterval) -> bool:
    """Return whether an operator's own step, such as a promotion or a new image, went wrong. A mere restart excuses nothing."""
    is_restart = fault.kind in TURN_KINDS and not fault.value.get("params", {}).get("image")
    return bool(fault.evidence.get("ran")) and not fault.in_place and not is_restart


def _find_excuse(run: Run, service: Service, outage: Measured, attempts: Ints, is_long: bool) -> str:
    """Return why the refusals do not prove that the system failed to recover, or ""."""
    if run.is_by_url:
        return "a run by URL cannot tell why"
    if any(allowance.is_damage for allowance in run.events.select(MayExit)):
        return "a fault had damaged or removed nodes"
    if any(map(_is_failed_step, run.faults)):
        return "a command of the schedule had failed"
    if not is_long or run.events.has(Interrupted):
        return "the load ended too soon to be sure"
    if not _has_lasting_keys(run, service, outage):
        return "this workload cannot wait for single keys, as `set` does"
    asked = {service.requests.names[node] for node in set(service.requests.node[attempts].tolist())}
    if not outage.keys and not run.events.has(Via) and not asked.issuperset(run.context.nodes):
        return "not every node was asked"
    return ""
