"""Judges the boot after a reboot or a power cut: `stays-down` is a needed service that Docker alone did not bring back.

A project that has restart policies has asked to come back, so there it is an anomaly. One without any has not. It only pays a cost, which
fails under --max-outage, since that outage would never end. `Host.list_needed` says which services are needed.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.remedies.crash_loops import suggest_repair
from splitbrain.harness.check.remedies.restart_policies import describe_missing_policy, suggest_policy
from splitbrain.harness.check.restarts.left_down import add_cure, note_left_down
from splitbrain.harness.check.timeline.log_evidence import quote_text
from splitbrain.harness.core.decisions.overload import OVERLOAD_HINT, measure_overload_s
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.projects import Booted
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.records.restarts import REBOOT, STAYS_DOWN, Absentee, Boot, Fate, Host
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.store.results import Results

UNDECIDED_HINT = "read its log; if it is only slow, allow more time: -o ready_timeout=SECONDS"


class Absence(NamedTuple):
    """A needed container that was not up after a boot, and why, in words."""

    host: Host
    container: str
    service: str
    cause: str
    absentee: Absentee
    occasion: str

    @property
    def is_certain(self) -> bool:
        """Whether it is down for good."""
        return self.absentee.fate is not Fate.UNDECIDED


def check_reboots(context: CheckContext) -> dict[str, Verdict]:
    """Return the verdict on a run's reboots, under its name. A run without one has none."""
    boots = _read_boots(context.log)
    if not boots:
        return {}
    absences = list(_list_absences(boots))
    failing = {each.service: each for each in absences if each.is_certain and (each.host.has_policies or context.max_outage)}
    if failing:
        anomalies = [_make_anomaly(absence) for absence in failing.values()]
        reason = Reason(STAYS_DOWN, f"Docker would leave {', '.join(failing)} down after a {next(iter(failing.values())).occasion}")
        return {STAYS_DOWN: Verdict(False, anomalies=anomalies, counts={STAYS_DOWN: len(anomalies)}, reasons=[reason])}
    if doubtful := [absence for absence in absences if not absence.is_certain]:
        headline = f"nothing shows whether {doubtful[0].service} comes back after a {doubtful[0].occasion}"
        return {STAYS_DOWN: Verdict("unknown", reasons=[Reason("recovery-undecided", headline, doubtful[0].cause, UNDECIDED_HINT)])}
    # A busy machine spaces the retries out, so they last longer than they would on the user's.
    if escapes := list(_describe_escapes(_read_overloaded_boots(context.log))):
        headline = "the machine was too busy to show whether the retries of a restart policy suffice"
        return {STAYS_DOWN: Verdict("unknown", reasons=[Reason("recovery-undecided", headline, escapes[0], OVERLOAD_HINT)])}
    return {STAYS_DOWN: Verdict(True)}


def explain_reboots(results: Results, context: CheckContext) -> None:
    """Add what the reboots left down to the results, with a fix if that is a finding, and otherwise with a cure."""
    boots = _read_boots(context.log)
    results.warnings += dict.fromkeys(_describe_unneeded(boots))
    _note_moves(results, boots, context.log)
    absences = [absence for absence in _list_absences(boots) if absence.is_certain]
    if not absences:
        _explain_escapes(results, boots, context.log)
        return
    host = absences[0].host
    note_left_down(results, host, [absence.container for absence in absences if absence.host is host], context.servers)
    loops = {each.service: each for each in absences if each.absentee.fate is Fate.LOOPS}
    results.fixes += [suggest_repair(each.cause, each.absentee.line) for each in loops.values()]
    unstarted = [each for each in absences if each.service not in loops]
    if STAYS_DOWN not in results.broken:
        add_cure(results, host, context.log)
    elif unstarted and (fix := suggest_policy(host, context.log, _join_causes(unstarted))):
        results.fixes.append(fix)
        results.cures = [cure for cure in results.cures if cure.action != fix.action]


def _explain_escapes(results: Results, boots: Sequence[Boot], events: Events) -> None:
    if escapes := list(_describe_escapes(boots)):
        results.warnings += [f"{escape}, so a slower start of what it needs would leave it down" for escape in escapes]
        add_cure(results, boots[0].host, events)


def _describe_escapes(boots: Sequence[Boot]) -> Iterator[str]:
    for boot in boots:
        for name, policy in boot.retried.items():
            (service,) = boot.host.name_services([name])
            retries = format_count(policy.max_retries, "retry", "retries")
            yield f"{service} needed {policy.retries} of its {retries} after the {boot.occasion}"


def _read_overloaded_boots(events: Events) -> list[Boot]:
    """Return the boots during which the machine was overloaded."""
    return [
        _drop_jobs(event.boot)
        for event in events.select(Booted)
        if measure_overload_s(events, event.time - event.boot.took_s * 1e9, event.time)
    ]


def _read_boots(events: Events) -> list[Boot]:
    return [_drop_jobs(event.boot) for event in events.select(Booted)]


def _drop_jobs(boot: Boot) -> Boot:
    """Leave out the containers that turned out to be jobs. They are no finding, and a fix must not make them run forever."""
    jobs = {name for name, absentee in boot.absent.items() if absentee.fate is Fate.FINISHED}
    containers = {name: container for name, container in boot.host.containers.items() if name not in jobs}
    absent = {
        name: replace(absentee, awaited=tuple(other for other in absentee.awaited if other not in jobs))
        for name, absentee in boot.absent.items()
        if name not in jobs
    }
    return replace(boot, host=replace(boot.host, containers=containers), absent=absent)


def _list_absences(boots: Sequence[Boot]) -> Iterator[Absence]:
    for boot in boots:
        for name in boot.host.list_needed():
            absentee = boot.absent.get(name)
            if absentee is not None:
                (service,) = boot.host.name_services([name])
                cause = _describe_cause(boot, service, absentee)
                if absentee.line:
                    cause += f"; it{LOGGED_MARKER}{quote_text(absentee.line)}"
                yield Absence(boot.host, name, service, cause, absentee, boot.occasion)


def _describe_cause(boot: Boot, service: str, absentee: Absentee) -> str:
    policy = absentee.policy
    if absentee.fate in (Fate.UNDECIDED, Fate.LOOPS):
        return f"{service} {absentee.says}"
    if not policy.is_set:
        return describe_missing_policy([service])
    if absentee.code == 0 and not policy.is_after_any_exit:
        when = _describe_end(boot.occasion) if absentee.fate is Fate.NOT_STARTED else "after the boot"
        return _describe_clean_exit([service], when)
    retries = format_count(policy.max_retries, "retry", "retries")
    if absentee.fate is Fate.NOT_STARTED:
        return f"{service} had already spent its {retries}"
    if awaited := boot.host.name_services(absentee.awaited):
        return f"{service} spent its {retries} before {', '.join(awaited)} {'was' if len(awaited) == 1 else 'were'} ready"
    return f"{service} spent its {retries}, and last exited with {absentee.code}"


def _join_causes(absences: Sequence[Absence]) -> str:
    """Return the causes in one sentence. Services without a policy share a clause, and so do those that were stopped cleanly."""
    without = [each for each in absences if not each.absentee.policy.is_set]
    clean = [each for each in absences if each not in without and each.absentee.fate is Fate.NOT_STARTED and each.absentee.code == 0]
    clean = [each for each in clean if not each.absentee.policy.is_after_any_exit]
    causes = []
    if without:
        causes.append(describe_missing_policy(sorted({each.service for each in without})))
    if clean:
        causes.append(_describe_clean_exit(sorted({each.service for each in clean}), _describe_end(clean[0].occasion)))
    causes += [each.cause for each in absences if each not in (*without, *clean)]
    return "; ".join(dict.fromkeys(causes))


def _describe_end(occasion: str) -> str:
    return "at the shutdown" if occasion == REBOOT else f"at the {occasion}, as this Engine records it"


def _describe_clean_exit(services: Sequence[str], when: str) -> str:
    return f"on-failure does not restart {', '.join(services)}, which exited with 0 {when}"


def _make_anomaly(absence: Absence) -> Anomaly:
    message = f"{absence.service} stays down after a {absence.occasion}: {absence.cause}"
    if not absence.host.has_policies:
        message += ", so the outage would outlast any --max-outage"
    return Anomaly(STAYS_DOWN, message, witness={"service": absence.service, "says": absence.cause})


def _describe_unneeded(boots: Sequence[Boot]) -> Iterator[str]:
    """Yield a warning for the services that stay down without being needed. The user may need them all the same."""
    for boot in boots:
        needed = boot.host.list_needed()
        if services := boot.host.name_services(name for name in boot.absent if name not in needed):
            yield f"a reboot leaves {', '.join(services)} down, for lack of a restart policy"


def _note_moves(results: Results, boots: Sequence[Boot], events: Events) -> None:
    """Mention the new addresses if the system did not recover. Nothing shows that they are the cause, so they get no fix."""
    services = sorted({service for boot in boots if not boot.after_power_cut for service in _list_moved_services(boot)})
    has_recovered = not events.has(NotRecovered)
    if not services or results.valid is True or results.fixes or (has_recovered and list(results.broken) == [STAYS_DOWN]):
        return
    says = f"the reboot changed the addresses of {', '.join(services)}, since Docker assigns them in the order of the starts"
    results.warnings.append(says)


def _list_moved_services(boot: Boot) -> list[str]:
    return boot.host.name_services(name for name in boot.moved if boot.host.containers[name].is_tested)
