"""Describes the likely cause of a violation: known behavior, and what happened between the last correct state and the first wrong one.

Someone deciding whether to ship wants to know what caused an anomaly and whether it needs a fault. This module reports what coincided with
the anomaly, and the reader decides whether that was the cause. It uses only `Results`, in which `circumstances.py` has stored each `Loss`
(items that disappeared at one moment), the `Example` (the earliest violation) and what `Happened` around them.

A change of primary is a dict with `before` and `now` (lists of nodes), `at_s` (when it was seen), `since_s` (when `before` was first seen)
and `held` (node -> its number of entries).
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from math import inf
from typing import Any

from msgspec.structs import replace

from splitbrain.harness.check.timeline.intervals import DISPLAY_NAMES
from splitbrain.harness.core.util.formatting import format_count, format_name_list, join_with_and, merge_repeats
from splitbrain.harness.core.verdicts.fault_costs import FULLY_COUNTED_TYPES
from splitbrain.harness.core.verdicts.verdict import (
    SERVING,
    Anomaly,
    AtEnd,
    Downtime,
    Episode,
    Example,
    Happened,
    Known,
    Loss,
    Primaries,
    Scene,
    Tally,
)
from splitbrain.harness.store.results import Results

LOG_LABEL = "node logs"  # of quoted log lines, in which node names are not replaced
MAX_QUOTES = 2
CAUSE_LABEL = "likely cause"
DOMINANT_SHARE = 0.6  # a node is singled out if it served this share of the stale reads
MAX_KEY_CHARS = 40  # characters of a key
MAX_BRIEF_CANDIDATES = 8  # --details names all
MAX_CANDIDATES_BESIDE_FIX = 1  # the fix names the cause better than a list of candidates
MAX_LISTED = 2  # changes of primary, periods or drops that are listed
MAX_EPISODE_FAULTS = 5
LOCK_ANOMALY_PREFIX = "held-twice"  # prefix of the lock anomaly types
WITHOUT_FAULTS = "so they also occur without faults"
NO_FAULT = "no fault"  # the staleness checker's label for reads outside any fault


def describe_cause(results: Results, shown: Anomaly | None = None, most: int | None = None) -> Iterator[tuple[str, list[str]]]:
    """Yield (label, lines) pairs: when data was lost, the likely cause, and what the nodes logged.

    `shown` is the verdict's example, and `most` limits the candidates that are named.
    """
    known = [_describe_known(results.known, shown)] if results.known is not None else []
    # Lost data comes first.
    if (at_end := _find_timed_losses(results)) is not None:
        # Later losses may follow from the first one.
        loss = min(at_end.lost, key=lambda each: each.noticed_s)
        yield "timeline", [_describe_loss(at_end, loss, results), _describe_drops(loss), _describe_preceding(loss)]
        yield CAUSE_LABEL, [*known, *_describe_losses(results, at_end, loss, most)] if results.coverage else []
        yield LOG_LABEL, _quote_logs(loss.happened, results)
        return
    # Otherwise describe the earliest violation.
    if results.example is None:
        yield CAUSE_LABEL, [*known, *_describe_untimed_cause(results, shown)]
        return
    yield CAUSE_LABEL, [*known, *_describe_earliest(results, results.example, shown, most)]
    yield LOG_LABEL, _quote_logs(results.example.happened, results)


def _find_timed_losses(results: Results) -> AtEnd | None:
    """Return the first final state that lacks writes, unless the history has no timestamps."""
    return next((at_end for at_end in results.at_end if at_end.lost and at_end.lost[0].between_s[1]), None)


def _describe_earliest(results: Results, example: Example, shown: Anomaly | None, most: int | None) -> Iterator[str]:
    """Yield what happened around the earliest violation, and what the others have in common with it."""
    if needs_no_fault(example):
        yield "not an injected fault: this happened during normal operation"
        if example.tally is not None and example.tally.before < example.tally.of:
            yield _describe_other_cases(example, results)
        return
    happened = example.happened
    if shown is not None and shown.scene is not None and not _is_earliest(shown, example):
        yield _describe_shown(shown.scene, most)
        yield _describe_stale_reads(results) or _describe_other_cases(example, results)
        return
    # If it came before the first fault and nothing happened then, the next sentence says all.
    if happened or not example.before:
        events = _describe_events(happened, moves=not happened.faults, most=most)
        yield f"{_describe_onset(results, example, shown)}: {events}{_suggest_shrink(results, happened, example.type)}"
    if not happened.episodes:
        yield _describe_stale_reads(results) or _describe_other_cases(example, results)
    elif example.before:  # otherwise nothing follows from a common kind of fault: most episodes have a partition or a crash
        yield _describe_other_cases(example, results)


def _is_earliest(shown: Anomaly, example: Example) -> bool:
    is_alike = (shown.type, shown.kind, shown.key) == (example.type, example.kind, example.key)
    return is_alike and (shown.scene is None or shown.scene.at_s == example.between_s[1])


def _describe_shown(scene: Scene, most: int | None) -> str:
    """Describe the candidates for the verdict's example, if that is not the earliest violation."""
    named = scene.candidates[:most]
    more = f"; or {len(scene.candidates) - len(named)} more (--details)" if len(named) < len(scene.candidates) else ""
    return f"when the example went wrong (by {scene.at_s:.1f} s): {'; or '.join(named) or 'no fault was active'}{more}"


def describe_brief_cause(results: Results, shown: Anomaly | None, is_fault_named: bool) -> Iterator[tuple[str, list[str]]]:
    """Yield when the writes were lost, and the likeliest causes that neither the headline nor a fix names."""
    if results.fixes:  # a fix says more precisely what a known finding would
        results = replace(results, known=None)
    most = MAX_CANDIDATES_BESIDE_FIX if results.fixes else MAX_BRIEF_CANDIDATES
    parts = dict(describe_cause(results, shown, most))
    if sum(counts.on_no_node for counts in results.at_end) > 1:  # the example has the time of a single one
        yield "timeline", parts.get("timeline", [])[:1]
    has_episode = results.example is not None and bool(results.example.happened.episodes)  # the headline does not name it
    if not is_fault_named or has_episode:
        yield CAUSE_LABEL, [cause for cause in parts[CAUSE_LABEL] if cause][:MAX_LISTED]
    elif results.known is not None:
        yield CAUSE_LABEL, [_describe_known(results.known, shown)]


def _describe_known(known: Known, shown: Anomaly | None) -> str:
    """Describe the matching known finding. If it was matched by other anomalies than the example, say by which."""
    is_other = shown is not None and known.finds and shown.type not in known.finds
    verb = "was" if len(known.finds) == 1 else "were"
    matched = f" (identified by the {join_with_and(known.finds)} that {verb} also found)" if is_other else ""
    return f"known behavior with these settings{matched}: {known.about}"


def _describe_untimed_cause(results: Results, shown: Anomaly | None) -> list[str]:
    """Describe the cause if it is not known when a violation arose: in a history file, or a run that an early release stored."""
    if shown is None or shown.rests_on or shown.failed or shown.type in results.meanings:  # these have their own explanation
        return []
    return [f"active during the example: {'; '.join(shown.faults[:MAX_LISTED])}"] if shown.faults else []


def _describe_losses(results: Results, at_end: AtEnd, first: Loss, most: int | None) -> Iterator[str]:
    """Yield the candidates for the first loss, and then those for the others. The short verdict only sums up many others."""
    others = [loss for loss in at_end.lost if loss is not first]
    is_summed_up = most is not None and len(others) > 1
    has_hint = False
    for loss in [first] if is_summed_up else [first, *others]:
        subject = "the write" if loss.count == 1 else "the writes"
        if others:
            subject = format_count(loss.count, "write" if loss is first else "more write")
        events = _describe_events(loss.happened, held=not loss.shrank, most=most)
        is_in_doubt = loss.may_need_no_fault and bool(loss.happened.faults)
        if is_in_doubt:
            events = f"perhaps no fault, since no read shows that the data was ever kept; or {events}"
        hint = "" if has_hint else _suggest_shrink(results, loss.happened, "lost-write", is_in_doubt)
        has_hint |= bool(hint)
        yield f"around the time {subject} disappeared: {events}{hint}"
    if len(others) > 1:
        rest = f"the others disappeared on {len(others)} more occasions (--details)" if is_summed_up else ""
        yield "; ".join(filter(None, [rest, _describe_common_faults([loss.happened for loss in at_end.lost])]))


def _list_candidates(happened: Happened) -> list[str]:
    """Name the candidates, the likeliest first. The faults of an episode count as one, and those of the first episode are listed."""
    if not happened.episodes:
        return happened.faults
    first, *others = happened.episodes
    episodes = [_describe_episode(first), *(f"{episode.name} (from {episode.from_s:.1f} s)" for episode in others)]
    leading = [fault for fault in happened.faults[:1] if fault in happened.beside]
    return [*leading, *episodes, *(fault for fault in happened.beside if fault not in leading)]


def has_several_candidates(happened: Happened) -> bool:
    """Return whether the evidence leaves alternatives. No line of a verdict may then state one of them, or all together, as the cause."""
    return len(_list_candidates(happened)) > 1


def _suggest_shrink(results: Results, happened: Happened, type_: str, is_in_doubt: bool = False) -> str:
    """Return the end of a sentence with the command that decides among a run's candidates, or "" if there is nothing to decide."""
    if not results.coverage or not (is_in_doubt or has_several_candidates(happened)):
        return ""
    if results.coverage.get("commands"):  # `shrink` refuses to repeat them
        return "; a run with only one of them decides"
    option = f" --anomaly {shlex.quote(type_)}" if type_ in results.broken[1:] else ""  # the first one is the default
    return f"; `splitbrain shrink {shlex.quote(results.path)}{option}` decides"


def _describe_episode(episode: Episode) -> str:
    """Describe an episode as in `the episode handover (4.1 to 6.8 s): n2 isolated, then n1 (primary) killed`."""
    when = f"from {episode.from_s:.1f} s on" if episode.to_s is None else f"{episode.from_s:.1f} to {episode.to_s:.1f} s"
    faults = list(episode.faults)
    if len(faults) > MAX_EPISODE_FAULTS:  # the first ones set the scene, and the last ones led to the violation
        omitted = format_count(len(faults) - 4, "more fault")
        # Any of the places may be the bug, so none is left out.
        if places := dict.fromkeys(episode.places[fault] for fault in faults[2:-2] if fault in episode.places):
            omitted += f" ({', '.join(places)})"
        faults[2:-2] = [omitted]
    return f"the episode {episode.name} ({when}): {', then '.join(merge_repeats(faults))}"


def needs_no_fault(example: Example) -> bool:
    """Return whether all reported violations occurred before the first fault, or without any."""
    return example.before == example.of and not example.happened


def _describe_common_faults(moments: Sequence[Happened]) -> str:
    """Describe the faults that were active at all these moments, or else at how many of them none was."""
    common_kinds = sorted(set.intersection(*({*happened.kinds} for happened in moments)))
    if common_kinds and not any(happened.episodes for happened in moments):  # episodes have most kinds in common anyway
        return f"each loss coincided with {' and '.join(map(_name_fault, common_kinds))}"
    count = sum(not happened for happened in moments)
    if count == len(moments):
        return "no fault was active when the writes disappeared"
    return f"no fault was active on {count:,} of the {len(moments):,} occasions when writes disappeared" if count else ""


def _name_fault(kind: str) -> str:
    """Name a kind of fault, as in `a partition fault` or `a broken connection`."""
    return f"a {DISPLAY_NAMES[kind]}" if kind in DISPLAY_NAMES else f"{'an' if kind[:1] in 'aeio' else 'a'} {kind} fault"


def _describe_loss(at_end: AtEnd, loss: Loss, results: Results) -> str:
    """Describe when the lost items were acknowledged and when they went missing."""
    last_seen, missing = loss.between_s
    first, last = loss.acknowledged_s
    subject = f"{loss.count:,} of the {at_end.on_no_node:,} lost writes"
    if loss.count == at_end.on_no_node:
        subject = "the lost write" if loss.count == 1 else "both lost writes" if loss.count == 2 else f"all {loss.count:,} lost writes"
    clients_text = f" to clients of {format_name_list(list(loss.by))}" if 0 < len(loss.by) <= 2 and results.tested.get("nodes") != 1 else ""
    span = f"between {first:.1f} s and {last:.1f} s" if last - first >= 0.1 else f"at {first:.1f} s"
    were = "was" if loss.count == 1 else "were"
    seen = f"still readable at {last_seen:.1f} s, " if loss.seen else ""
    found = f"found missing at {missing:.1f} s"
    if loss.first_missed_s is not None:
        found = f"some were found missing at {loss.first_missed_s:.1f} s, and the last at {missing:.1f} s"
    elif missing < last:  # as earlier releases stored it
        found = f"some were {found}"
    return f"{subject} {were} acknowledged{clients_text} {span}; {seen}{found}"


def _describe_preceding(loss: Loss) -> str:
    """Describe the last fault on an acknowledging node that is no candidate. It did not destroy the writes, but may have prepared that."""
    faults = [fault for fault in loss.after if fault not in loss.happened.faults]
    return f"earlier, on a node that acknowledged them: {faults[0]}" if faults else ""


def _describe_drops(loss: Loss) -> str:
    """Describe drops in the nodes' entry counts, as in `n1 dropped from 1,264 to 0 entries between 11.0 s and 12.8 s`."""
    parts = []
    for moment in loss.shrank[:MAX_LISTED]:
        worst = min(moment.nodes, key=lambda node: moment.nodes[node][1] - moment.nodes[node][0])
        before, after = moment.nodes[worst]
        begin, end = moment.between_s
        others = [node for node in moment.nodes if node != worst]
        others_text = f", and {join_with_and(others)} lost entries too" if others else ""
        parts.append((begin, f"{worst} dropped from {before:,} to {after:,} entries between {begin:.1f} s and {end:.1f} s{others_text}"))
    more = len(loss.shrank) - len(parts)
    return "; ".join([text for _, text in sorted(parts)]) + (f"; and {format_count(more, 'more time')}" if more else "")


def _count_violations(results: Results) -> int:
    return sum(count for type_, count in results.counts.items() if type_ in results.broken)


def _describe_onset(results: Results, example: Example, shown: Anomaly | None) -> str:
    """Say when the earliest violation arose, and which one that is unless it is the example shown."""
    last_good_s, first_bad_s = example.between_s
    digits = 1 if last_good_s is None or first_bad_s - last_good_s >= 0.1 else 3
    when = f"at {first_bad_s:.1f} s or earlier"
    if last_good_s is not None:
        when = f"between {last_good_s:.{digits}f} s and {first_bad_s:.{digits}f} s"
    if shown is not None and _is_earliest(shown, example):
        return f"when the example went wrong ({when})"
    name = str(example.key)
    key = f" on key {name if len(name) <= MAX_KEY_CHARS else f'{name[:MAX_KEY_CHARS]}…'}" if example.key is not None else ""
    scope = " kept as an example" if _count_violations(results) > example.of else ""  # the others may be earlier
    return f"at the earliest violation{scope} ({example.kind or example.type}{key}, {when})"


def _describe_events(happened: Happened, *, moves: bool = True, held: bool = True, most: int | None = None) -> str:
    """Describe the candidates for a violation. If there are not several, add the downtimes and changes of primary.

    `moves` says whether to include changes of primary, and `held` whether to add how many entries the nodes had then.
    """
    candidates = _list_candidates(happened)
    if has_several_candidates(happened):
        named = candidates[:most]
        omitted = len(candidates) - len(named) + (0 if happened.episodes else happened.others)
        more = f"; or {omitted} more (--details)" if omitted else ""
        return f"{'; or '.join(named)}{more}"
    if happened.episodes:
        return candidates[0] if happened.faults else f"no fault was active; before that came {candidates[0]}"
    changes = _list_primary_changes(happened) if moves else []
    downtimes = _list_downtimes(happened, has_faults=bool(candidates))
    parts = [*(down.text() for down in downtimes[:MAX_LISTED]), *candidates]
    parts += [_describe_observed_change(change, held) for change in changes[:MAX_LISTED]]
    if parts:
        if more := _count_omitted(happened.others, len(downtimes) - MAX_LISTED, len(changes) - MAX_LISTED):
            parts.append(f"and {more}")
        if remark := _explain_omitted_downtime(happened, downtimes):
            parts.append(remark)
    if happened.earlier:
        parts.append(f"no fault was active; the most recent one was the {happened.earlier}")
    return "; ".join(parts) or "no fault was active"


def _list_primary_changes(happened: Happened) -> list[dict[str, Any]]:
    """Return the changes of primary that need a description of their own."""
    changes = happened.primaries
    return [change for i, change in enumerate(changes) if not _is_covered_by_next(change, changes[i + 1 :])]


def _list_downtimes(happened: Happened, has_faults: bool) -> list[Downtime]:
    """Return the times at which all nodes were down, as far as they explain something."""
    # An outage that later writes survived is not the cause.
    if happened.lost_last is False:
        return []
    # The downtime of a single node would only repeat the fault that caused it.
    if has_faults:
        return [down for down in happened.all_down if len(down.nodes) > 1]
    return happened.all_down


def _explain_omitted_downtime(happened: Happened, downtimes: Sequence[Downtime]) -> str:
    """Return what is said in the place of a downtime that is not among these, or ""."""
    if happened.lost_last is False:
        return "later writes survived the outage of all nodes"
    single = next((down for down in happened.all_down if down not in downtimes), None)
    if single is None:
        return ""
    return f"{single.nodes[0]} is the only node{' that clients talk to' if single.of == SERVING else ''}"


def _count_omitted(faults: int, outages: int, changes: int) -> str:
    """Count the events that are not listed, as in `2 more faults, 1 more outage`."""
    counts = []
    if faults > 0:
        counts.append(format_count(faults, "more fault"))
    if outages > 0:
        counts.append(format_count(outages, "more outage"))
    if changes > 0:
        counts.append(format_count(changes, "more change of primary", "more changes of primary"))
    return ", ".join(counts)


def _describe_observed_change(change: dict[str, Any], with_entries: bool) -> str:
    text = f"{_describe_primary_change(change)} (observed at {change['at_s']:g} s)"
    return text + _describe_entry_counts(change) if with_entries else text


def _describe_entry_counts(change: dict[str, Any]) -> str:
    """Describe how many entries each node held at a change of primary, if the counts differed."""
    held = change.get("held") or {}
    if len(set(held.values())) < 2:
        return ""
    (first, most_entries), *others = sorted(held.items(), key=lambda pair: -pair[1])
    return f": {first} held {most_entries:,} entries then, " + ", ".join(f"{node} {entries:,}" for node, entries in others)


def _is_covered_by_next(change: dict[str, Any], later: Sequence[dict[str, Any]]) -> bool:
    """Return whether the next change's description covers this one, by saying since when there were several primaries."""
    return bool(later) and set(later[0]["now"]) < set(later[0]["before"]) == set(change["now"])


def _quote_logs(happened: Happened, results: Results) -> list[str]:
    """Quote the most relevant lines of the nodes' logs."""
    return [f'{results.names.get(line.node, line.node)} at {line.at_s:.1f} s: "{line.text}"' for line in happened.wrote[:MAX_QUOTES]]


def _describe_primary_change(change: dict[str, Any]) -> str:
    """Describe a change in the set of nodes that claim to be primary."""
    before, now = change["before"], change["now"]
    if set(now) < set(before):
        both = f"{join_with_and(before)} had {'both' if len(before) == 2 else 'all'} been primary since {change.get('since_s', 0):g} s"
        return f"{both}, then {join_with_and([node for node in before if node not in now])} stopped being one"
    if set(before) < set(now):
        return f"{join_with_and([node for node in now if node not in before])} became primary in addition to {join_with_and(before)}"
    return f"the primary changed from {join_with_and(before)} to {join_with_and(now)}"


def describe_multiple_primaries(periods: Sequence[Primaries]) -> str:
    """Describe the longest periods with several primaries, as in `n1 and n3 both claimed to be primary from 20.0 s to 35.0 s`."""
    longest = sorted(periods, key=lambda period: period.from_s - (inf if period.to_s is None else period.to_s))[:MAX_LISTED]
    parts = []
    for period in sorted(longest, key=lambda period: period.from_s):
        until = "on, for as long as the nodes were polled" if period.to_s is None else f"to {period.to_s:.1f} s"
        subject = f"{join_with_and(period.nodes)} {'both' if len(period.nodes) == 2 else 'all'}"
        usual = f" (the run began with {period.usual} primaries)" if period.usual > 1 else ""
        parts.append(f"{subject} claimed to be primary from {period.from_s:.1f} s {until}{usual}")
    return "; ".join(parts) + (f"; and {format_count(more, 'more time')}" if (more := len(periods) - len(longest)) else "")


def _describe_other_cases(example: Example, results: Results) -> str:
    """Describe whether the violations had a fault in common, or occurred without one."""
    tally = example.tally or Tally(example.of, example.before, example.during)
    without_fault_count = tally.during.get("", 0)
    if tally.of < 2 or tally.of == without_fault_count:
        return ""
    total = _count_violations(results)
    which = "" if total == tally.of else " that were dated" if example.tally else " kept as examples"
    if not which and not FULLY_COUNTED_TYPES.issuperset(results.broken):
        which = " that were counted (each may stand for many, also at other times)"
    cases = f"the {tally.of:,} violations{which}"
    if tally.before:
        return f"{tally.before:,} of {cases} happened before the first fault, {WITHOUT_FAULTS}"
    if without_fault_count:
        return f"{without_fault_count:,} of {cases} happened while no fault was active"
    common_kinds = sorted(kind for kind, count in tally.during.items() if count == tally.of)
    return f"each of {cases} coincided with {' and '.join(map(_name_fault, common_kinds))}" if common_kinds else ""


def _describe_stale_reads(results: Results) -> str:
    """Describe which node served most stale reads, and how many occurred during each kind of fault."""
    facts = (results.checkers.get("staleness") or {}).get("facts") or {}
    count = facts.get("behind", 0)
    by_fault = {name: reads["behind"] for name, reads in (facts.get("faults") or {}).items() if reads["behind"]}
    late_reads = sum(at_end.late_reads for at_end in results.at_end)
    if not count or not late_reads or not by_fault:
        return ""
    parts = [_count_stale_reads(count, late_reads, by_fault)]
    if facts.get("before"):
        parts.append(f"{facts['before']:,} of the {count:,} happened before the first fault, {WITHOUT_FAULTS}")
    by_node = {name: reads["behind"] for name, reads in facts.get("nodes", {}).items()}
    worst = max(by_node, key=lambda node: by_node[node], default="")
    if len(by_node) > 1 and by_node[worst] >= DOMINANT_SHARE * count:
        parts.append(f"{worst} served {by_node[worst]:,} of the {count:,}")
    return "; ".join(parts)


def _count_stale_reads(count: int, late_reads: int, by_fault: Mapping[str, int]) -> str:
    """Count the stale reads during each kind of fault, and say why their sum differs from the headline's `late_reads`."""
    subject = "stale reads"
    # The headline counts a stale final read as missing data.
    if count > late_reads:
        subject = f"{count:,} stale reads, including {format_count(count - late_reads, 'final read')}"
    counts = []
    for name, number in by_fault.items():
        when = "while no fault was active" if name == NO_FAULT else f"during {_name_fault(name)}"
        counts.append(f"{number:,} {when}")
    text = f"{subject}: {', '.join(counts)}"
    # A read during two faults is counted for both.
    if sum(by_fault.values()) > count:
        text += " (faults overlapped)"
    return text
