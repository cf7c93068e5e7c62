"""Selects, among the risky settings that a run recorded, those that fit its evidence.

A *symptom* is a lost write or a stale read. A risk explains a symptom if the rule of one of its mechanisms (mechanisms.py) blames a node
that has the risk. A few symptoms can fit by chance, so nothing is named unless most are explained.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from math import inf
from pathlib import Path
from typing import NamedTuple, TypeVar

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.losses.mechanisms import LOSS_RULES, READ_RULES, Evidence, blame_crash, is_last_before_total_power_cut
from splitbrain.harness.check.losses.write_fates import Write, find_fates, take_sample
from splitbrain.harness.check.remedies.repairs import BROKEN_NODE_TYPES, TWO_PRIMARIES, list_unsaved_nodes, select_repairs
from splitbrain.harness.check.remedies.retention import select_retention_fixes
from splitbrain.harness.check.remedies.shared_data import list_shared_data_risks
from splitbrain.harness.check.timeline.primary_polls import Polls
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.subject import RisksRead, SettingsOverridden
from splitbrain.harness.core.failures.declaration import Expectation, Failure
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.protocols.repairs import FAILED_SAVE, TORN_FILE
from splitbrain.harness.core.verdicts.fixes import Fix, FoundRisk, Mechanism, RecordedRisks
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.results import Results

MIN_EXPLAINED_SHARE = 0.5  # of the symptoms, by all named risks together; it must be exceeded
# These anomalies are not about data.
AVAILABILITY_TYPES = frozenset(
    {
        "outage-too-long",
        "latency-too-high",
        "majority-outage",
        "not-recovered",
        "unexpected-exit",
        "stays-down",
        "no-failover",
        "erases-data",
    }
)
GENERAL_CASES = {"power-cut": "crash", "lone-primary": "failover", "replica-read": "stale-read"}  # of these special mechanisms
DURABILITY = ("crash", "power-cut", "torn-page")
COMPANIONS = {"crash": DURABILITY, "power-cut": DURABILITY, TORN_FILE: ("power-cut", "torn-page")}
Symptom = TypeVar("Symptom")


class Match(NamedTuple):
    """A risk, one of its mechanisms, and the positions in a list of symptoms of those that this explains."""

    found: FoundRisk
    mechanism: Mechanism
    explained: frozenset[int]


def select_fixes(case: Case, results: Results) -> list[Fix]:
    """Return the fixes that fit the violations, best first. Add a warning to the results if one may be missing for lack of settings."""
    events = case.context.log
    if results.valid is not False:
        return []
    recorded = _read_recorded(events)
    is_about_data = not AVAILABILITY_TYPES.issuperset(results.broken)
    has_suspects = is_about_data and (recorded.found or recorded.unread)
    if not has_suspects and {*BROKEN_NODE_TYPES, TWO_PRIMARIES}.isdisjoint(results.broken):
        return []
    fates = find_fates(case.timeline, results.at_end)
    evidence = Evidence(case.timeline, fates, case.context.servers)
    fixes = _explain_symptoms(case, results, recorded, evidence) if has_suspects else []
    repairs = select_repairs(case, results, evidence, recorded.found)
    if any(fix.mechanism == FAILED_SAVE for fix in repairs):  # with that save, the stop would have lost nothing
        fixes = [fix for fix in fixes if fix.mechanism != "crash"]
    # If no setting repairs a torn file, syncing it at least makes the damage rare.
    preventions = list_companions([fix for fix in repairs if fix.change and fix.change.obstacle], events)
    retentions = select_retention_fixes(case, results, evidence.serving if recorded.fails_over else ())
    return [*fixes, *repairs, *retentions, *(fix for fix in preventions if fix not in fixes)]


def list_open_risks(run: Path, failure: Failure) -> list[Fix]:
    """Return the risks that this run recorded, and that could lose writes in its failure, whether or not they did."""
    events = read_events(run / "events.jsonl")
    recorded = _read_recorded(events)
    polls = Polls(events)  # the history is not needed, and may be large
    mechanisms = set(failure.loses_by)
    if polls.has_promotion or (failure.expects is Expectation.RETURN and recorded.fails_over):  # any node may be the first to return
        mechanisms.add("failover")
    elif polls.seen or len(_list_serving(events)) == 1:  # otherwise the node catches up from the others
        mechanisms.update(failure.loses_unreplaced_by)
    return _list_risks(events, mechanisms)


def list_standing_risks(events: Events) -> list[Fix]:
    """Return the risks that this run recorded, and that no failure provokes."""
    serving = _list_serving(events)
    return [*list_shared_data_risks(events), *(_make_fix(found, "", serving, events) for found in _read_recorded(events).standing)]


def list_outage_risks(events: Events) -> list[Fix]:
    """Return the risks that this run recorded, and by which writes stop while one node is away."""
    return _list_risks(events, ["outage"])


def list_spreading_risks(events: Events) -> list[Fix]:
    """Return the settings by which a mere crash of one server loses writes, if there are other servers that could copy the loss."""
    return _list_risks(events, ["crash"]) if len(_list_serving(events)) > 1 else []


def list_companions(fixes: Sequence[Fix], events: Events) -> list[Fix]:
    """Return the servers' other risks that would lose the same writes once these fixes are made."""
    mechanisms = {mechanism for fix in fixes for mechanism in COMPANIONS.get(fix.mechanism, ())}
    return [fix for fix in _list_risks(events, mechanisms) if not fix.client and fix not in fixes]


def _list_risks(events: Events, mechanisms: Collection[str]) -> list[Fix]:
    recorded = _read_recorded(events)
    read_nodes = _list_serving(events) - recorded.unread.keys()
    fixes = []
    for found in recorded.found:
        if fitting := [mechanism for mechanism in found.risk.mechanisms if mechanism in mechanisms]:
            fixes.append(_make_fix(found, fitting[0], read_nodes, events))
    return fixes


def _read_recorded(events: Events) -> RecordedRisks:
    event = events.first(RisksRead)
    return event.risks if event else RecordedRisks()


def _list_serving(events: Events) -> set[str]:
    return {node for event in events.select(Nodes) for node in event.serving}


def _explain_symptoms(case: Case, results: Results, recorded: RecordedRisks, evidence: Evidence) -> list[Fix]:
    lost, stale = take_sample(evidence.fates.lost), _list_stale_reads(case, results)
    loss_matches = _prefer_failover(_match(lost, LOSS_RULES, recorded.found, evidence), lost, evidence)
    loss_matches = [_withdraw_saved(match, lost, case, evidence) for match in loss_matches]
    if TWO_PRIMARIES in results.broken:
        loss_matches = _withdraw_split_brain(loss_matches, lost, evidence)
    matches = _keep_if_most_explained(loss_matches, len(lost))
    matches += _keep_if_most_explained(_match(stale, READ_RULES, recorded.found, evidence), len(stale))
    if recorded.unread and (lost or stale) and not matches:
        reason = next(iter(recorded.unread.values()))
        results.warnings.append(f"the settings of {', '.join(recorded.unread)} could not be read, so a fix may be missing: {reason}")
    read_nodes = evidence.serving - recorded.unread.keys()
    return [_make_fix(match.found, match.mechanism, read_nodes, case.context.log) for match in matches]


def _list_stale_reads(case: Case, results: Results) -> list[Op]:
    """Return one stale read for each reported violation that is one. A read that misses what a crash has destroyed does not count."""
    ops = case.history.ops
    reads = []
    for anomaly in results.anomalies:
        if anomaly.allowed or anomaly.type not in results.broken or anomaly.all_down:
            continue
        if anomaly.witness.get("is_beside"):  # a read beside a row's load is not in the history
            reads.append(Op(-1, round(anomaly.witness["began_s"] * 1e9), 0, OK, "read", None, None, anomaly.witness["node"]))
        elif "stale-read" in (anomaly.type, anomaly.kind) or anomaly.type == "too-stale":
            # An earlier read of the witness only shows that the newer value existed.
            reads += [ops[index] for index in sorted(anomaly.ops) if (ops[index].type, ops[index].f) == (OK, "read")][-1:]
    return reads


def _match(
    symptoms: Sequence[Symptom],
    rules: Mapping[Mechanism, Callable[[Symptom, Evidence], set[str]]],
    risks: Sequence[FoundRisk],
    evidence: Evidence,
) -> list[Match]:
    """Return what each mechanism of each risk explains."""
    matches = []
    for found in risks:
        for mechanism in found.risk.mechanisms:
            if rule := rules.get(mechanism):
                explained = (at for at, symptom in enumerate(symptoms) if not rule(symptom, evidence).isdisjoint(found.nodes))
                matches.append(Match(found, mechanism, frozenset(explained)))
    return matches


def _prefer_failover(matches: Sequence[Match], lost: Sequence[Write], evidence: Evidence) -> list[Match]:
    """Withdraw from power cuts the writes that an asynchronous failover lost: syncing them on the old primary would not have helped."""
    by_failover = {at for match in matches if match.mechanism == "failover" for at in match.explained}
    withdrawn = {at for at in by_failover if not is_last_before_total_power_cut(lost[at], evidence)}
    return [match._replace(explained=match.explained - withdrawn) if match.mechanism == "power-cut" else match for match in matches]


def _withdraw_saved(match: Match, lost: Sequence[Write], case: Case, evidence: Evidence) -> Match:
    """Withdraw from crashes the writes of servers that saved everything before they ended."""
    if match.mechanism != "crash" or not match.explained:
        return match
    unsaved = list_unsaved_nodes(case, evidence, match.found)
    return match._replace(explained=frozenset(at for at in match.explained if not blame_crash(lost[at], evidence).isdisjoint(unsaved)))


def _withdraw_split_brain(matches: Sequence[Match], lost: Sequence[Write], evidence: Evidence) -> list[Match]:
    """Withdraw the writes that two primaries took after the failure had ended. No replica was behind: there was none."""
    ended = max((fault.certain[1] or fault.end or inf for fault in evidence.faults), default=inf)
    withdrawn = {at for at, write in enumerate(lost) if write.call.time > ended}
    return [match._replace(explained=match.explained - withdrawn) for match in matches]


def _keep_if_most_explained(matches: Sequence[Match], count: int) -> list[Match]:
    """Return each risk's best match, the best first; or none, unless together they explain most of the `count` symptoms."""
    explained = {at for match in matches for at in match.explained}
    if len(explained) <= MIN_EXPLAINED_SHARE * count:
        return []
    best: list[Match] = []
    for match in sorted(matches, key=lambda match: -len(match.explained)):
        if _adds_to(match, best) and not any(other.found is match.found for other in best):
            best.append(match)
    return best


def _adds_to(match: Match, better: Sequence[Match]) -> bool:
    """Return whether a match explains anything that no better one puts down to another cause.

    Settings that act through the same cause are all named, since each of them alone does the harm.
    """
    if match.mechanism == "lone-copy":  # it never acts alone, but always with a failover or a power cut
        return bool(match.explained)
    allies = {_get_cause(match), "lone-copy"}
    if _get_cause(match) == "crash":  # it shares writes with a failover only if all nodes were down, and then no replica would keep them
        allies.add("failover")
    rivals = [other for other in better if _get_cause(other) not in allies]
    return bool(match.explained.difference(*(other.explained for other in rivals)))


def _get_cause(match: Match) -> str:
    return GENERAL_CASES.get(match.mechanism, match.mechanism)


def _make_fix(found: FoundRisk, mechanism: str, read_nodes: Collection[str], events: Events) -> Fix:
    is_attached = events.has(SettingsOverridden)
    says = found.risk.says
    if not set(found.nodes).issuperset(read_nodes):
        says = f"on {', '.join(found.nodes)}, {says}"
    # An option configures only the servers that a run starts.
    options = [] if is_attached and not found.client else list(found.risk.options)
    nodes = found.nodes if found.risk.change is not None else []
    return Fix(says, found.risk.action, mechanism, found.client, options, found.risk.cost, nodes, found.risk.change)
