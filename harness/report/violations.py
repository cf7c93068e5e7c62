"""Ranks what an invalid history violates, writes the headline about the worst of it, and chooses the anomaly that illustrates that."""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple

from splitbrain.harness.check.final_reads.final_state import ON_NO_NODE, describe_complete_data, describe_losses, may_only_be_late
from splitbrain.harness.check.final_reads.final_wait import get_expired_limit_s
from splitbrain.harness.check.interface.inside import INSIDE_TYPES
from splitbrain.harness.check.losses.write_account import may_hide_loss
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.fault_costs import LOSS_NOT_ACCEPTED, FaultCost
from splitbrain.harness.core.verdicts.verdict import Anomaly, Loss, Reason
from splitbrain.harness.report.cause import LOCK_ANOMALY_PREFIX, has_several_candidates, needs_no_fault
from splitbrain.harness.report.crashes import CRASH
from splitbrain.harness.report.fault_costs import describe_accepted_loss, describe_occasion
from splitbrain.harness.report.headline import MAX_HEADLINE_CHARS
from splitbrain.harness.report.meanings import describe_anomaly, describe_anomaly_type, format_anomaly_count, misses_own_write
from splitbrain.harness.report.statements import count_statements
from splitbrain.harness.store.results import Results

MAX_MEANING_CHARS = 118  # of a message that stands in for the description of a user's type
MAX_DESCRIBED_TYPES = 4  # further types are only named and counted
SEVERITY_ORDER = ("lost-write", "lost-update", "dirty-update", "G1a", "G0", "duplicate-elements")  # types that a reader should see first
SEARCH_TYPES = frozenset({"nonlinearizable", "nonsequential", "nonserializable", "not-snapshot-isolated"})  # reported once per object
STALE_READ_TYPES = frozenset({"stale-read", "nonlinearizable"})  # types about stale reads, if these are not allowed
# These types break no consistency model. They come after all others, in this order.
RECOVERY_TYPES = (
    "erases-data",
    "not-recovered",
    "stays-down",
    "step-failed",
    "login-removed",
    "no-failover",
    "two-primaries",
    "replicas-differ",
    "outage-too-long",
    "majority-outage",
    "latency-too-high",
)
MAX_HEADLINE_FAULTS = 2  # more overlapping ones could only be counted, which would say nothing
STORED_MARGIN_S = 2.0  # how far from a fault earlier releases allowed the last lost write to be
COUNTED_WRITES = ("adds", "appends", "sends")  # values of `AtEnd.of` whose items are one write each


class Violations(NamedTuple):
    """What an invalid verdict reports.

    sentences    the headline, followed by the other sentences about lost data and the checkers' own headlines
    other_types  the types that none of these describes, the commonest first
    reason       the checker's record that gave the headline, if one did
    names_cause  the headline names the cause, or is about no moment at which the data went wrong
    """

    sentences: list[str]
    other_types: list[str]
    reason: Reason | None
    names_cause: bool


def rank_violations(results: Results) -> Violations:
    """Return the violations with the worst one first: lost data if there is any, else the most severe type."""
    sentences = _name_lost_data(results)
    types = list_violated_types(results)
    reasons = [reason for type_ in types for reason in results.list_reasons() if reason.code == type_]
    described = {reason.code for reason in reasons}
    leading_reason = None
    if sentences:
        described.update(_list_types_of_lost_data(results))
    elif types and types[0] not in described:
        sentences = [_write_type_headline(results, types[0])]
        described.add(types[0])
    elif reasons:  # the checker of the worst type has written its own headline
        leading_reason = reasons[0]
    sentences += [reason.headline for reason in reasons]
    if sentences:
        sentences += [doubt.describe() for counts in results.at_end if may_hide_loss(counts) for doubt in counts.doubts]
    others = sorted((type_ for type_ in types if type_ not in described), key=lambda type_: -results.counts.get(type_, 0))
    if defect := results.tested.get("defect", {}).get("says"):  # the target saw the cause itself, so the anomalies are only its effects
        return Violations([defect, *sentences], others, None, names_cause=True)
    if not sentences:
        sentences = [results.reason or "a checker rejected the history"]
    return Violations(_add_loss_limit(sentences, results), others, leading_reason, names_cause=bool(leading_reason))


def _add_loss_limit(sentences: list[str], results: Results) -> list[str]:
    """Add to the headline that a loss was accepted, or why it was not."""
    headline, *rest = sentences
    if accepted := describe_accepted_loss(results):
        return [f"{headline}; {accepted}", *rest]
    for reason in results.list_reasons():
        if reason.code == LOSS_NOT_ACCEPTED:
            return [f"{headline}; {reason.headline}", *filter(None, [reason.detail]), *rest]
    return sentences


def describe_types(results: Results, types: list[str], most: int = MAX_DESCRIBED_TYPES) -> list[str]:
    """Return a line that explains each of the first `most` types and each type found inside the nodes, and one that counts the rest."""
    quoted = _quote_inside_findings(results, types)
    others = [type_ for type_ in types if type_ not in quoted]
    described = [_describe_type(results, type_) for type_ in others[:most]]
    return [*described, *quoted.values(), name_types(results, others[most:])]


def _quote_inside_findings(results: Results, types: list[str]) -> dict[str, str]:
    """Return type -> its first finding, for those inside the nodes. Their values often are the whole diagnosis."""
    quoted: dict[str, str] = {}
    for anomaly in results.anomalies:
        if anomaly.type in INSIDE_TYPES and anomaly.type in types:
            quoted.setdefault(anomaly.type, f"{anomaly.message} ({_format_name(results, anomaly.type)})")
    return quoted


def name_types(results: Results, types: list[str]) -> str:
    """Name and count types in one line: `G-single-item ×14, G2-item ×3`."""
    return ", ".join(_format_name(results, type_) for type_ in types)


def breaks_model(results: Results) -> bool:
    """Return False if only a user's rules, the nodes themselves or the recovery failed, which says nothing about a consistency model."""
    types = list_violated_types(results)
    if not types:
        return True
    types = [type_ for type_ in types if type_ not in (CRASH, *INSIDE_TYPES, *RECOVERY_TYPES)]
    return bool(types and results.not_) or any(type_ not in results.meanings for type_ in types)


def find_losing_fault(results: Results) -> FaultCost | None:
    """Return the fault that cost all lost writes, if there is one, and the final reads of all nodes show that they are lost."""
    if describe_accepted_loss(results):
        return None
    losses = [counts for counts in results.at_end if counts.on_no_node]
    if len(losses) != 1 or losses[0].of not in COUNTED_WRITES:
        return None
    if losses[0].unread or not losses[0].nodes:  # a node that was not read may have them
        return None
    if results.convergence.get("still"):  # so may a replica that differs from the others
        return None
    row = next((row for row in results.availability if row.lost == losses[0].on_no_node), None)
    if row is None or not 0 < len(row.ops) <= MAX_HEADLINE_FAULTS:
        return None
    if any(loss.may_need_no_fault for loss in losses[0].lost):
        return None
    if len(row.ops) > 1 and any(has_several_candidates(loss.happened) for loss in losses[0].lost):  # one may be a bystander
        return None
    candidates = {injection for loss in losses[0].lost for injection in _list_candidates(loss, results.availability)}
    return row if candidates == set(row.ops) else None


def _list_candidates(loss: Loss, rows: list[FaultCost]) -> list[int]:
    """Return a loss's candidates. An earlier release stored none, so the faults at its last acknowledgement stand in."""
    if loss.candidates is not None:
        return loss.candidates
    last_s = loss.acknowledged_s[1]
    begun = [row for row in rows if row.from_s - STORED_MARGIN_S <= last_s]
    near = [row for row in begun if row.to_s is None or last_s <= row.to_s + (row.rejoined_s or 0.0) + STORED_MARGIN_S]
    return [injection for row in near for injection in row.ops]


def describe_kept_data(results: Results) -> list[str]:
    """Return sentences about the data that was complete at the end."""
    return describe_complete_data(results.at_end, replicas_differ=_may_replicas_differ(results))


def _may_replicas_differ(results: Results) -> bool:
    """Return whether the final reads do not speak for every node: replicas differ, or each read is routed to its shard's primary."""
    return bool(results.convergence.get("still") or results.tested.get("sharded"))


def is_data_missing(results: Results) -> bool:
    """Return whether some final read lacks acknowledged data, beyond an accepted loss."""
    if describe_accepted_loss(results):
        return False
    return any(counts.on_no_node or counts.on_some_nodes for counts in results.at_end)


def has_lost_only_unacknowledged(results: Results) -> bool:
    """Return whether writes are lost, but only ones that a read had shown and that were never acknowledged."""
    return 0 < sum(counts.unacknowledged for counts in results.at_end) == results.counts.get("lost-write")


def illustrates_headline(results: Results, anomaly: Anomaly) -> bool:
    """Return False if the headline is about missing or late data, and the anomaly that was chosen for it shows something else."""
    if is_data_missing(results):
        return anomaly.type == "lost-write"
    return not describe_lost_data(results) or anomaly.type in _list_types_of_lost_data(results)


def _name_lost_data(results: Results) -> list[str]:
    """Return the sentences about lost and late data, with the fault that cost it or the name of the anomaly."""
    sentences = describe_lost_data(results)
    types = _list_types_of_lost_data(results)
    if (row := find_losing_fault(results)) is not None:
        total = next(counts.acknowledged for counts in results.at_end if counts.on_no_node)
        lost = f"{row.lost:,} of {format_count(total, 'acknowledged write')} {'was' if row.lost == 1 else 'were'} lost"
        sentences[0] = f"{lost} when {describe_occasion(row)}"
    elif is_data_missing(results) and "lost-write" in types and not may_only_be_late(results.at_end):
        sentences[0] += " (lost-write)"
    if sentences and set(types) - {"lost-write"} and any(counts.late_reads for counts in results.at_end):
        sentences[-1] += " (stale-read)"
    return sentences


def _write_type_headline(results: Results, type_: str) -> str:
    """Describe the worst type, with the number of transactions or reads that were checked if there is room."""
    if type_ == "duplicate-element" and "application" in results.tested and any(row.doubled for row in results.availability):
        return _describe_doubled_writes(results)
    if type_ == "not-recovered" and (
        stuck := [each.witness for each in results.anomalies if each.type == type_ and "line" in each.witness]
    ):
        return f'{stuck[0]["node"]} never served again, and keeps logging "{stuck[0]["line"]}" ({_format_name(results, type_)})'
    headline = _describe_type(results, type_, among=True)
    if len(headline) > MAX_HEADLINE_CHARS and _format_transaction_count(results, type_):
        return _describe_type(results, type_)
    return headline


def _describe_doubled_writes(results: Results) -> str:
    """Say how many writes an application doubled, and under which fault if there is only one."""
    rows = [row for row in results.availability if row.doubled]
    count = results.counts["duplicate-element"]
    headline = f"{results.tested['application']} stored {format_count(count, 'write')} more than once"
    if rows[0].doubled == count and rows[0].occasion:
        return f"{headline} when {describe_occasion(rows[0])}"
    return f"{headline} (duplicate-element)"


def list_violated_types(results: Results) -> list[str]:
    """Return the anomaly types that make the verdict invalid, the most severe first."""
    types = results.broken or sorted(results.counts) or sorted({anomaly.type for anomaly in results.anomalies})
    unranked = [type_ for type_ in types if type_ not in (*SEVERITY_ORDER, *INSIDE_TYPES, *RECOVERY_TYPES)]
    return [type_ for type_ in (*SEVERITY_ORDER, *unranked, *INSIDE_TYPES, *RECOVERY_TYPES) if type_ in types]


def _list_types_of_lost_data(results: Results) -> list[str]:
    """Return the types that the sentences about lost and late data describe."""
    builtin_types = (type_ for type_ in list_violated_types(results) if type_ not in results.meanings)
    return [type_ for type_ in builtin_types if type_ == "lost-write" or (_find_commonest_kind(results, type_) or type_) == "stale-read"]


def choose_headline_anomaly(results: Results) -> Anomaly | None:
    """Return the anomaly that best illustrates the headline, or None if there are no anomalies."""
    if not results.anomalies:
        return None
    types = (_list_types_of_lost_data(results) if describe_lost_data(results) else []) or list_violated_types(results)
    return _choose_example(results, types[0])


def _choose_example(results: Results, worst_type: str) -> Anomaly:
    """Return a violation of this type: one that the likely cause is about if possible, else the one with the fewest operations."""
    candidates = _prefer(results.anomalies, lambda anomaly: not anomaly.allowed)
    candidates = _prefer(candidates, lambda anomaly: anomaly.type == worst_type)
    # An example that needs no assumption settles the verdict.
    candidates = _prefer(candidates, lambda anomaly: not anomaly.rests_on)
    if lost := [anomaly for anomaly in candidates if anomaly.kind == ON_NO_NODE]:
        return _prefer(lost, lambda anomaly: _is_of_largest_loss(results, anomaly))[0]
    if worst_type in (CRASH, *INSIDE_TYPES):  # the earliest comes first, and the others may be its effects
        return candidates[0]
    kind = _find_commonest_kind(results, worst_type)
    candidates = _prefer(candidates, lambda anomaly: anomaly.kind == kind)
    if explained := [anomaly for anomaly in candidates if _is_subject_of_cause(results, anomaly)]:
        return min(explained, key=lambda anomaly: max(anomaly.ops, default=0))
    if worst_type in results.meanings:  # a user's checker has chosen the order
        return candidates[0]
    return min(candidates, key=lambda anomaly: (len(anomaly.ops), count_statements(anomaly)))


def _prefer(anomalies: Sequence[Anomaly], is_preferred: Callable[[Anomaly], bool]) -> Sequence[Anomaly]:
    """Return the preferred anomalies, or all of them if there is none."""
    return [anomaly for anomaly in anomalies if is_preferred(anomaly)] or anomalies


def _is_of_largest_loss(results: Results, lost_write: Anomaly) -> bool:
    """Return whether a lost write is among those that vanished together in the largest loss, which the timeline describes."""
    known_at = lost_write.witness.get("known") or -1
    largest = (counts.lost[0] for counts in results.at_end if counts.lost)
    return any(loss.ops[0] <= known_at <= loss.ops[1] for loss in largest if loss.ops)


def _is_subject_of_cause(results: Results, anomaly: Anomaly) -> bool:
    """Return whether the likely cause describes the faults around an anomaly like this one. It does so for the earliest violation."""
    earliest = results.example
    if earliest is None or needs_no_fault(earliest):
        return False
    return (anomaly.type, anomaly.kind, anomaly.key) == (earliest.type, earliest.kind, earliest.key)


def describe_lost_data(results: Results) -> list[str]:
    """Return sentences about data that is lost, missing on some nodes, or was seen late, worst first."""
    if describe_accepted_loss(results):  # the headline states it
        return []
    # A dequeue with unknown outcome may or may not have taken one of a queue's missing elements.
    at_least = any("emptied" in each.witness and each.witness.get("crashed") for each in results.anomalies)
    late = not STALE_READ_TYPES.isdisjoint(results.broken)
    return describe_losses(
        results.at_end,
        get_expired_limit_s(results.final_reads),
        late=late,
        at_least=at_least,
        replicas_differ=_may_replicas_differ(results),
    )


def _describe_type(results: Results, type_: str, among: bool = False) -> str:
    """Describe and count a type, as in `3 lost updates: two transactions changed ... (lost-update)`. `among` adds the total checked."""
    of_type = [anomaly for anomaly in results.anomalies if anomaly.type == type_]
    if type_ in INSIDE_TYPES and of_type and "headline" in of_type[0].witness:
        return _quote_own_headline(results, of_type[0])
    if type_ == "lost-write" and has_lost_only_unacknowledged(results):
        writes = format_count(results.counts[type_], "unacknowledged write")
        return f"a read showed {writes} that later reads lack ({type_})"
    representative = _choose_representative(results, type_)
    if type_ == "not-recovered" and of_type and not among:  # no example will say which node it is, and why
        return f"{representative.message} ({_format_name(results, type_)})"
    meaning = describe_anomaly(representative, results.meanings)
    if not meaning and type_ in results.meanings:
        meaning = _shorten_message(representative)
    name = name_type(results, type_)
    description = f"{meaning} ({name})" if meaning else name
    amount = _format_amount(results, type_, among)
    if not amount:
        return description
    if any(anomaly.allowed for anomaly in of_type):
        amount += " (including allowed ones)"
    if meaning and _is_meaning_only_a_sample(results, type_):
        amount += ", for example"
    return f"{amount}: {description}"


def _quote_own_headline(results: Results, first: Anomaly) -> str:
    """Describe a type by the headline that its first anomaly has brought along."""
    count = results.counts.get(first.type, 0)
    first_of = f", the first of {count:,}" if count > 1 else ""
    return f"{first.witness['headline']} ({first.type}{first_of})"


def _list_of_commonest_kind(results: Results, type_: str) -> list[Anomaly]:
    """Return the stored anomalies of a type's commonest kind, or all of the type if it has no kinds."""
    kind = _find_commonest_kind(results, type_)
    return [anomaly for anomaly in results.anomalies if anomaly.type == type_ and kind in (None, anomaly.kind)]


def _choose_representative(results: Results, type_: str) -> Anomaly:
    """Return the anomaly whose meaning stands for a type, or an empty one if none was stored."""
    # Prefer an anomaly that is not explained by a failed write, since that has its own description.
    candidates = _prefer(_list_of_commonest_kind(results, type_), lambda anomaly: not anomaly.failed)
    return candidates[0] if candidates else Anomaly(type_, "")


def _format_amount(results: Results, type_: str, among: bool) -> str:
    """Return how often a type was found, as in `3 lost updates among 2,827 transactions`, or "" if the count is better left out."""
    if keys := format_key_count(results, type_):
        return f"violations on {keys}"
    count = results.counts.get(type_, 0)
    total = _format_transaction_count(results, type_) if among else ""
    if count == 0:
        return ""
    # A search stops at its first violation, so a count of 1 would say too much.
    if count == 1 and type_ in SEARCH_TYPES:
        return ""
    # In the headline, a count of 1 is worth its room only beside the total.
    if count == 1 and among and not total:
        return ""
    return format_anomaly_count("" if type_ in results.meanings else type_, count) + total


def _is_meaning_only_a_sample(results: Results, type_: str) -> bool:
    """Return whether a type's meaning is that of one message or one kind, so that it may not apply to all that were counted."""
    count = results.counts.get(type_, 0)
    if count < 2:
        return False
    if results.meanings.get(type_) == "":  # a user's type without a description
        return True
    if type_ == "nonlinearizable" and _find_commonest_kind(results, type_):
        return len(_list_of_commonest_kind(results, type_)) < count
    return misses_own_write(_choose_representative(results, type_))


def _shorten_message(anomaly: Anomaly) -> str:
    """Return the start of a message, for the headline of a custom type that has no description. The example has all of it."""
    return textwrap.shorten(anomaly.message, MAX_MEANING_CHARS, placeholder=" …")


def _format_transaction_count(results: Results, type_: str) -> str:
    """Return a suffix such as ` among 2,827 transactions`, if the checker counted them, or the reads that it counts this type in."""
    for checker in results.checkers.values():
        facts = checker.get("facts") or {}
        if type_ in (checker.get("counts") or {}) and isinstance(facts.get("txns"), int) and facts["txns"]:
            return f" among {format_count(facts['txns'], 'transaction')}"
        if type_ in (checker.get("counts") or {}) and type_ in facts and isinstance(facts.get("reads"), int):
            return f" among {format_count(facts['reads'], 'read')}"
    return ""


def name_type(results: Results, type_: str) -> str:
    """Return the most specific name of a type's anomalies, such as `stale-read` for `nonlinearizable`."""
    kind = _find_commonest_kind(results, type_)
    if kind and kind.startswith(LOCK_ANOMALY_PREFIX):  # these names are ours, and say less than their descriptions
        return type_
    return kind if type_ == "nonlinearizable" and kind and describe_anomaly_type(type_, kind) else type_


def _format_name(results: Results, type_: str) -> str:
    """Return an anomaly's name and count, as in `G2-item ×12` or `stale-read; nonlinearizable on 34 of 64 keys`."""
    name = name_type(results, type_)
    count = results.counts.get(type_, 0)
    keys = format_key_count(results, type_)
    mixed = ", including allowed ones" if any(each.allowed for each in results.anomalies if each.type == type_) else ""
    amount = f" on {keys}" if keys else f" ×{count:,}{mixed}" if count > 1 else ""
    # The count is of the type. Kinds are known only for the stored examples, so it must not be attached to one.
    return f"{name}; {type_}{amount}" if amount and name != type_ else name + amount


def _find_commonest_kind(results: Results, type_: str) -> str | None:
    kinds = Counter(anomaly.kind for anomaly in results.anomalies if anomaly.type == type_ and anomaly.kind)
    return max(kinds, key=lambda each: kinds[each], default=None)


def format_key_count(results: Results, type_: str) -> str:
    """Return how many keys have this type, as in `34 of 64 keys`, if keys are checked separately."""
    for checker in results.checkers.values():
        keys = (checker.get("facts") or {}).get("keys")
        count = (checker.get("counts") or {}).get(type_, 0)
        # Each key has at most one such finding. Mention keys only if there are several.
        if type_ == "nonlinearizable" and isinstance(keys, int) and keys >= count > 0 < keys - 1:
            return (
                f"{count:,} of {keys:,} {'locks' if str(_find_commonest_kind(results, type_)).startswith(LOCK_ANOMALY_PREFIX) else 'keys'}"
            )
    return ""
