"""Status invariants: the rules that a target declares over what its nodes report about themselves, such as "one vote per term".

A broken rule is the anomaly `broken-invariant`, which rules out no consistency model. Samples are compared only if no restart, loss of a
disk or unlucky order of reads can explain their difference. The verdict is `unknown` if a value went back, but the status has no field
`boot` to rule out a restart. A rule that no samples put to the test is listed as not exercised.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Any, ClassVar, NamedTuple

import msgspec

from splitbrain.checkers.status_series import NodeSeries, Series, divide_samples, get_boot
from splitbrain.harness.check.interface.inside import BROKEN_INVARIANT, STATUS_RUN
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.status import Rule, StatusRules
from splitbrain.harness.core.protocols.status import BOOT, GROUP, StatusSample, explain_wrong_type
from splitbrain.harness.core.util.formatting import format_count, shorten
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History

RUNS = frozenset({STATUS_RUN})
MEANS = {BROKEN_INVARIANT: "what the nodes reported about themselves breaks a rule that the target declares"}
MAX_REPORTED = 4  # violations of one rule
MAX_VALUE_CHARS = 80
ACROSS_NODES = ("one-leader", "same-state")
BOOT_HINT = f"add `{BOOT}` to the status: the pid or start time of the node's process, or a constant if only Splitbrain restarts it"


class Comparison(NamedTuple):
    """Two samples to which a rule was applied, and whether it held. For a rule about one status they are equal, or the same."""

    first: StatusSample
    second: StatusSample
    held: bool


class StatusInvariants:
    """Applies the invariants of a run's target to the samples of its nodes' status."""

    name: ClassVar[str] = "status-invariants"

    def __init__(self, **options: Any) -> None:
        self.options = options

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. Facts: {"samples", "unanswered", "rules": {name: {"comparisons", "violations"}}, "not_exercised"}."""
        declared, samples = context.log.first(StatusRules) or StatusRules([]), context.statuses.records
        series = divide_samples(samples, context.get_timeline(history).faults, context.log)
        answered = sum(sample.status is not None for sample in samples)
        facts: dict[str, Any] = {"samples": answered, "unanswered": len(samples) - answered, "rules": {}}
        anomalies, doubts, count = [], _list_missing_samples(declared, context), 0
        gaps: dict[str, list[str]] = {}  # why -> the rules that were not exercised
        for rule in declared.rules:
            comparisons = list(_compare(rule, series))
            failed = [comparison for comparison in comparisons if not comparison.held]
            violations = _drop_repeats(rule, [comparison for comparison in failed if not _may_span_restart(rule, comparison)])
            facts["rules"][rule.name] = {"comparisons": len(comparisons), "violations": len(violations)}
            anomalies += [_build_anomaly(rule, violation, _find_onset(rule, violation, samples)) for violation in violations[:MAX_REPORTED]]
            count += len(violations)
            if failed and not violations:
                headline = f'either "{rule.name}" is broken, or {failed[0].first.node} restarted unnoticed'
                doubts.append(Reason("restart-not-ruled-out", headline, _describe_samples(rule, failed[0]), BOOT_HINT))
            if gap := _explain_gap(rule, declared, samples, series, len(comparisons)):
                gaps.setdefault(gap, []).append(f'"{rule.name}"')
        facts["not_exercised"] = [f"{', '.join(names)} ({why})" for why, names in gaps.items()]
        if anomalies:
            anomalies.sort(key=lambda anomaly: anomaly.witness["time"])
            return Verdict(False, anomalies=anomalies, counts={BROKEN_INVARIANT: count}, facts=facts)
        return Verdict("unknown" if doubts else True, reasons=doubts, facts=facts)


def _list_missing_samples(declared: StatusRules, context: CheckContext) -> list[Reason]:
    """Return a reason if stored samples are lost, since they may have shown a violation."""
    if declared.rules and context.statuses.damaged:
        return [Reason("damaged-samples", f"status.jsonl has {format_count(context.statuses.damaged, 'damaged line')}")]
    return []


def _compare(rule: Rule, series: NodeSeries) -> Iterator[Comparison]:
    """Yield each application of a rule."""
    if rule.kind in ACROSS_NODES:
        samples = [sample for own in _select(rule, series, across_restarts=True) for sample in own]
        trusted = [sample for sample in samples if series.breach is None or sample.answered < series.breach.begin]
        yield from _compare_by_key(rule, sorted(trusted, key=lambda sample: sample.asked))
    elif rule.kind == "holds":
        for own in series.of_disks if rule.atomic else series.of_processes:
            pairs = zip(own, own, strict=True) if rule.atomic else _iter_confirmations(rule, own)
            yield from (Comparison(first, second, second.held[rule.name]) for first, second in pairs if rule.name in second.held)
    else:
        for own in _select(rule, series, across_restarts=rule.durable):
            yield from _compare_by_key(rule, own) if rule.kind == "one-vote" else _compare_in_turn(rule, own)


def _select(rule: Rule, series: NodeSeries, *, across_restarts: bool) -> Iterator[Series]:
    """Yield the series of the samples that a rule can rely on."""
    candidates = series.of_disks if across_restarts else series.of_processes
    if rule.atomic:
        yield from ([sample for sample in own if _is_usable(rule, sample)] for own in candidates)
        return
    confirmed = {id(first) for own in series.of_processes for first, _ in _iter_confirmations(rule, own)}
    yield from ([sample for sample in own if id(sample) in confirmed] for own in candidates)


def _iter_confirmations(rule: Rule, of_process: Series) -> Iterator[tuple[StatusSample, StatusSample]]:
    """Yield the successive samples that agree on a rule's fields.

    A status may have the term from before an election and the role from after it. The next sample then has the new term. If it has the
    same term, which never goes back, then that was the term when one of the two roles was read. The same holds for an index and a state.
    """
    for first, second in pairwise(of_process):
        if _is_usable(rule, first) and _get_values(rule, first) == _get_values(rule, second):
            yield first, second


def _is_usable(rule: Rule, sample: StatusSample) -> bool:
    return sample.status is not None and rule.applies_to(sample.status) and not explain_wrong_type(rule, sample.status)


def _get_values(rule: Rule, sample: StatusSample) -> list[Any]:
    return [(sample.status or {}).get(field) for field in rule.fields]


def _compare_in_turn(rule: Rule, samples: Series) -> Iterator[Comparison]:
    """Compare each sample of a node with the one before it."""
    for first, second in pairwise(samples):
        if rule.kind == "never-decreases":
            yield Comparison(first, second, _get_values(rule, first) <= _get_values(rule, second))
        elif rule.name in second.held:
            yield Comparison(first, second, second.held[rule.name])


def _compare_by_key(rule: Rule, samples: Series) -> Iterator[Comparison]:
    """Compare each sample with the first one of its term or index."""
    firsts: dict[str, StatusSample] = {}
    for sample in samples:
        if rule.kind == "one-leader" and not _get_values(rule, sample)[1]:
            continue
        first = firsts.setdefault(_get_key(rule, sample), sample)
        if rule.kind == "one-leader":
            yield Comparison(first, sample, first.node == sample.node)
            continue
        held = _get_values(rule, first) == _get_values(rule, sample)
        # That a node agrees with itself about its state does not exercise a rule about replicas.
        if not held or rule.kind == "one-vote" or first.node != sample.node:
            yield Comparison(first, sample, held)


def _get_key(rule: Rule, sample: StatusSample) -> str:
    return json.dumps([(sample.status or {}).get(GROUP), _get_values(rule, sample)[0]], sort_keys=True)


def _may_span_restart(rule: Rule, comparison: Comparison) -> bool:
    """Return whether a restart could explain a failed comparison, and nothing shows that there was none."""
    holds_across_restarts = rule.durable or rule.kind in (*ACROSS_NODES, "holds")
    return not holds_across_restarts and get_boot(comparison.second) is None


def _drop_repeats(rule: Rule, violations: Iterable[Comparison]) -> list[Comparison]:
    """Keep the first of the samples that show one wrong state again and again, in the order of time."""
    distinct: dict[str, Comparison] = {}
    for violation in sorted(violations, key=lambda violation: violation.second.answered):
        values = [_get_values(rule, sample) for sample in (violation.first, violation.second)]
        distinct.setdefault(json.dumps([violation.second.node, values], sort_keys=True), violation)
    return list(distinct.values())


def _explain_gap(rule: Rule, declared: StatusRules, samples: Sequence[StatusSample], series: NodeSeries, comparisons: int) -> str:
    """Return why a rule was not exercised, or from when on; "" if it was."""
    if rule.kind in ACROSS_NODES and series.breach is not None:
        return f"nodes are not compared after {series.breach.breach}"
    if comparisons:
        return ""
    statuses = [sample.status for sample in samples if sample.status is not None]
    if not statuses:
        return declared.unsampled or "no node reported its status"
    if missing := [field for field in rule.fields if all(status.get(field) is None for status in statuses)]:
        return f"no status had a value for {' or '.join(missing)}"
    if not any(_is_usable(rule, sample) for sample in samples):
        return "no status had usable values"
    if rule.kind == "same-state":
        return f"no two nodes were seen at the same {rule.fields[0]}"
    return "no leader was seen" if rule.kind == "one-leader" else "it could not be applied to any sample"


def _find_onset(rule: Rule, violation: Comparison, samples: Sequence[StatusSample]) -> int:
    """Return the time from which a violation may have arisen. A wrong state may be much older than the samples that show it."""
    first, second, _ = violation

    def list_earlier(shown: StatusSample) -> Series:
        return [sample for sample in samples if sample.node == shown.node and sample.asked < shown.asked and _is_usable(rule, sample)]

    if rule.kind == "holds":
        return max((sample.asked for sample in list_earlier(first) if sample.held.get(rule.name)), default=0)
    if rule.kind != "same-state" or first.node == second.node:
        return first.asked
    seen = {json.dumps(_get_values(rule, sample), sort_keys=True): sample.asked for sample in list_earlier(first)}
    states = ((json.dumps(_get_values(rule, sample), sort_keys=True), sample.asked) for sample in list_earlier(second))
    return max((min(seen[state], asked) for state, asked in states if state in seen), default=0)  # when both last had the same one


def _build_anomaly(rule: Rule, violation: Comparison, since: int) -> Anomaly:
    first, second, _ = violation
    nodes = list(dict.fromkeys((first.node, second.node)))
    witness = {
        "headline": f'{" and ".join(nodes)} broke the invariant "{rule.name}"',
        "rule": msgspec.to_builtins(rule),
        "nodes": nodes,
        "samples": msgspec.to_builtins([first, second]),
        "since": since,
        "time": max(first.answered, second.answered),
    }
    message = f'"{rule.name}" is broken: {_describe_samples(rule, violation)}'
    if rule.kind == "one-vote" and _get_values(rule, first)[1] in (0, "0"):  # it may also be a node's id, so it is not ignored
        message += '; if 0 means "no vote yet", report None instead'
    return Anomaly(BROKEN_INVARIANT, message, kind=rule.name, witness=witness)


def _describe_samples(rule: Rule, comparison: Comparison) -> str:
    """Return a text such as `n1 reported term=4, vote="n2" at 3.21 s, and term=4, vote="n3" at 3.62 s`."""
    first, second, _ = comparison
    text = f"{first.node} reported {_format_fields(rule, first)} at {first.answered / 1e9:.3f} s"
    if second is first:
        return text
    if rule.kind == "holds":
        return f"{text}, and again at {second.answered / 1e9:.3f} s"
    subject = "" if second.node == first.node else f"{second.node} reported "
    return f"{text}, and {subject}{_format_fields(rule, second)} at {second.answered / 1e9:.3f} s"


def _format_fields(rule: Rule, sample: StatusSample) -> str:
    texts = (shorten(json.dumps(value, ensure_ascii=False), MAX_VALUE_CHARS) for value in _get_values(rule, sample))
    return ", ".join(f"{field}={text}" for field, text in zip(rule.fields, texts, strict=True))


def report_rules(facts: dict[str, Any], in_full: bool) -> Iterator[str]:
    """Yield how many samples there were and, in full, how often each rule was applied."""
    yield f"{format_count(facts['samples'], 'sample')} of the nodes' status; {facts['unanswered']:,} calls were not answered"
    for name, counts in facts["rules"].items() if in_full else ():
        yield f"{name}: {format_count(counts['comparisons'], 'comparison')}, {format_count(counts['violations'], 'violation')}"


REPORT = report_rules


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the two quoted samples contradict the quoted rule. A history has no samples, so they cannot be looked up."""
    rule, (first, second) = anomaly.witness["rule"], anomaly.witness["samples"]
    before, after = ([sample["status"][field] for field in rule["fields"]] for sample in (first, second))
    is_in_order = first["node"] == second["node"] and first["answered"] <= second["asked"]
    is_same_process = rule.get("durable") or first["status"].get(BOOT) == second["status"].get(BOOT)
    match rule["kind"]:
        case "never-decreases":
            return bool(is_in_order and is_same_process and after[0] < before[0])
        case "one-vote":
            return bool(is_in_order and is_same_process and before[0] == after[0] and before[1] != after[1])
        case "one-leader":
            return bool(first["node"] != second["node"] and before[0] == after[0] and before[1] and after[1])
        case "same-state":
            return bool(before[0] == after[0] and before[1] != after[1])
    return second["held"][rule["name"]] is False
