"""Describes when a run went wrong: the last time all was correct, the first time it was not, and what happened in between.

Someone deciding whether to ship wants to know what caused an anomaly and whether it needs a fault. This module reports what coincided with
the anomaly, and the reader decides whether that was the cause. It uses only `Results`, in which `circumstances.py` has stored each `Loss`
(items that disappeared at one moment), the `Example` (the earliest violation) and what `Happened` around them.

A change of primary is a dict with `before` and `now` (lists of nodes), `at_s` (when it was seen), `since_s` (when `before` was first seen)
and `held` (node -> its number of entries).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf
from typing import Any

from splitbrain.harness.core.aliases import format_name_list
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdict import AtEnd, Example, Happened, Loss, Primaries
from splitbrain.harness.store.results import Results

LOG_LABEL, MAX_QUOTES = "logged", 2  # label for quoted log lines, in which node names are not replaced; maximum number of quotes
DOMINANT_SHARE = 0.6  # a moment (or node) is singled out if it accounts for this share of the losses (or stale reads)
MAX_KEY_CHARS = 40  # characters of a key
MAX_LISTED = 2  # changes of primary, periods or drops that are listed
LOCK_ANOMALY_PREFIX = "held-twice"  # prefix of the lock anomaly types
NO_FAULT = "no fault"  # the staleness checker's label for reads outside any fault


def describe_cause(results: Results) -> Iterator[tuple[str, str]]:
    """Yield (label, text) pairs that say when it went wrong, what happened meanwhile, and what the nodes logged."""
    # Lost data comes first. If one moment accounts for most of it, describe only that moment.
    for at_end in results.at_end:
        if at_end.lost and at_end.lost[0].between_s[1]:  # false for a history without timestamps
            loss = at_end.lost[0]
            if loss.count >= DOMINANT_SHARE * at_end.on_no_node:
                yield "when", _describe_loss(at_end, loss)
                yield "shrank", _describe_drops(loss)
                if results.coverage:  # only runs have faults; history files do not
                    mentioned = loss.during[:1] or loss.since[:1]
                    yield "meanwhile", _describe_events(loss.happened, told=mentioned, held=not loss.shrank)
                yield LOG_LABEL, _quote_logs(loss.happened, results)
                return
            moments = _describe_common_faults([each.happened for each in at_end.lost])
            yield "when", f"not all at once: at {len(at_end.lost)} different moments at least{moments}"
            break
    # Otherwise describe the earliest violation.
    example = results.example
    if example is None:
        return
    if needs_no_fault(example):
        yield "meanwhile", "no fault was in place, and none is needed for this"
    else:
        several = example.of > 1 or any(at_end.lost for at_end in results.at_end)
        if not str(example.kind).startswith(LOCK_ANOMALY_PREFIX):  # a lock violation's description already has the times
            yield "for example" if several else "when", _describe_onset(example)
        yield (
            "meanwhile",
            _describe_events(example.happened, moves=not example.happened.faults)
            + ("" if _describe_stale_reads(results) else _describe_other_cases(example)),
        )
        yield "in all", _describe_stale_reads(results)
    yield LOG_LABEL, _quote_logs(example.happened, results)


def needs_no_fault(example: Example) -> bool:
    """Return whether all reported violations occurred before the first fault, or without any."""
    return example.before == example.of and not example.happened


def _describe_common_faults(moments: Sequence[Happened]) -> str:
    """Describe the faults that were active at all these moments, or else at how many of them none was."""
    common_kinds = sorted(set.intersection(*({*happened.kinds} for happened in moments)))
    if common_kinds:
        return f", a {' and a '.join(common_kinds)} fault in place at each"
    without_fault_count = sum(not happened for happened in moments)
    return f", {without_fault_count} of them with no fault in place" if without_fault_count else ""


def _describe_loss(at_end: AtEnd, loss: Loss) -> str:
    """Describe when the lost items were acknowledged and when they went missing."""
    last_seen, missing = loss.between_s
    first, last = loss.acknowledged_s
    subject = (
        "all of them" if loss.count == at_end.on_no_node > 1 else "it" if loss.count == at_end.on_no_node else f"{loss.count:,} of them"
    )
    clients_text = f" to clients of {format_name_list(list(loss.by))}" if 0 < len(loss.by) <= 2 else ""
    span = f"between {first:.1f} s and {last:.1f} s" if last - first >= 0.1 else f"at {first:.1f} s"
    during = f", during the {loss.during[0]}" if loss.during else f", after the beginning of the {loss.since[0]}" if loss.since else ""
    were = "was" if loss.count == 1 else "were"
    seen = f"still there at {last_seen:.1f} s, " if loss.seen else ""
    return f"{subject} {were} acknowledged{clients_text} {span}{during}; {seen}missing at {missing:.1f} s"


def _describe_drops(loss: Loss) -> str:
    """Describe drops in the nodes' entry counts, as in `n1 from 1,264 to 0 entries between 11.0 s and 12.8 s, n2 and n3 too`."""
    parts = []
    for moment in loss.shrank[:MAX_LISTED]:
        worst = min(moment.nodes, key=lambda node: moment.nodes[node][1] - moment.nodes[node][0])
        (before, after), (begin, end) = moment.nodes[worst], moment.between_s
        others = [node for node in moment.nodes if node != worst]
        others_text = f", {_join_with_and(others)} too" if others else ""
        parts.append((begin, f"{worst} from {before:,} to {after:,} entries between {begin:.1f} s and {end:.1f} s{others_text}"))
    more = len(loss.shrank) - len(parts)
    return "; ".join([text for _, text in sorted(parts)]) + (f"; and {format_count(more, 'more time')}" if more else "")


def _describe_onset(example: Example) -> str:
    last_good_s, first_bad_s = example.between_s
    name = str(example.key)
    key = f" (key {name if len(name) <= MAX_KEY_CHARS else f'{name[:MAX_KEY_CHARS]}…'})" if example.key is not None else ""
    digits = 1 if last_good_s is None or first_bad_s - last_good_s >= 0.1 else 3
    return (f"right until {last_good_s:.{digits}f} s, " if last_good_s is not None else "") + f"wrong at {first_bad_s:.{digits}f} s{key}"


def _describe_events(happened: Happened, *, told: Sequence[str] = (), moves: bool = True, held: bool = True) -> str:
    """Describe the faults and changes of primary around a violation.

    `told` lists faults that were already mentioned and are left out. `moves` says whether to include changes of primary, and `held` whether
    to add how many entries the nodes had then.
    """
    faults = [fault for fault in happened.faults if fault not in told]
    changes = [
        change for i, change in enumerate(happened.primaries) if moves and not _is_covered_by_next(change, happened.primaries[i + 1 :])
    ]
    parts = [down.text() for down in happened.all_down]
    # Aim for four parts in all, but always name one fault.
    parts += faults[: max(1, 4 - len(parts) - len(changes))]
    parts += [
        f"{_describe_primary_change(change)} (seen at {change['at_s']:g} s){_describe_entry_counts(change) if held else ''}"
        for change in changes[:MAX_LISTED]
    ]
    more = len(faults) + len(happened.all_down) + len(changes) + happened.others - len(parts)
    after = f"no fault was active then; the last one before was the {happened.earlier}" if happened.earlier else ""
    if not parts:
        return "" if told else after or "no fault was in place"
    return "; ".join(parts) + (f"; and {more} more" if more > 0 else "") + (f"; {after}" if after and not told else "")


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


def _quote_logs(happened: Happened, results: Results) -> str:
    """Quote the most relevant lines of the nodes' logs."""
    lines = happened.wrote[:MAX_QUOTES]
    return "; ".join(f'{results.nodes.get(line.node, line.node)} at {line.at_s:.1f} s: "{line.text}"' for line in lines)


def _describe_primary_change(change: dict[str, Any]) -> str:
    """Describe a change in the set of nodes that claim to be primary."""
    before, now = change["before"], change["now"]
    if set(now) < set(before):
        both = f"{_join_with_and(before)} had {'both' if len(before) == 2 else 'all'} been primaries since {change.get('since_s', 0):g} s"
        return f"{both}, then {_join_with_and([node for node in before if node not in now])} stopped being one"
    if set(before) < set(now):
        return f"{_join_with_and([node for node in now if node not in before])} became a primary beside {_join_with_and(before)}"
    return f"the primary changed from {_join_with_and(before)} to {_join_with_and(now)}"


def describe_multiple_primaries(periods: Sequence[Primaries]) -> str:
    """Describe the longest periods with several primaries, as in `n1 and n3 both claimed to be primary from 20.0 s to 35.0 s`."""
    longest = sorted(periods, key=lambda period: period.from_s - (inf if period.to_s is None else period.to_s))[:MAX_LISTED]
    parts = []
    for period in sorted(longest, key=lambda period: period.from_s):
        until = "the last poll" if period.to_s is None else f"{period.to_s:.1f} s"
        subject = f"{_join_with_and(period.nodes)} {'both' if len(period.nodes) == 2 else 'all'}"
        usual = f" (the run began with {period.usual} primaries)" if period.usual > 1 else ""
        parts.append(f"{subject} claimed to be primary from {period.from_s:.1f} s to {until}{usual}")
    return "; ".join(parts) + (f"; and {format_count(more, 'more time')}" if (more := len(periods) - len(longest)) else "")


def _join_with_and(nodes: Sequence[str]) -> str:
    return " and ".join(filter(None, [", ".join(nodes[:-1]), *nodes[-1:]]))


def _describe_other_cases(example: Example) -> str:
    """Describe whether the reported violations had a fault in common, or occurred without one."""
    without_fault_count = example.during.get("", 0)
    if example.of < 2 or example.of == without_fault_count:
        return ""
    if example.before:
        return f"; {example.before} of the {example.of} reported cases arose before the first fault, so none is needed"
    if without_fault_count:
        return f"; {without_fault_count} of the {example.of} reported cases arose with no fault in place"
    common_kinds = [kind for kind, count in example.during.items() if count == example.of]
    return f"; a {common_kinds[0]} fault was in place in each of the {example.of} reported cases" if common_kinds else ""


def _describe_stale_reads(results: Results) -> str:
    """Describe which node served most stale reads, and how many occurred during each kind of fault."""
    facts = (results.checkers.get("staleness") or {}).get("facts") or {}
    count, during = facts.get("behind", 0), {name: each["behind"] for name, each in (facts.get("faults") or {}).items() if each["behind"]}
    if not count or not any(at_end.late_reads for at_end in results.at_end) or not during:
        return ""
    nodes = {name: each["behind"] for name, each in facts.get("nodes", {}).items()}
    worst = max(nodes, key=lambda node: nodes[node], default="")
    parts = (
        [f"{nodes[worst]:,} of the {count:,} old reads were on {worst}"]
        if len(nodes) > 1 and nodes[worst] >= DOMINANT_SHARE * count
        else []
    )
    first = f" ({facts['before']:,} before the first)" if facts.get("before") else ""
    counts = [f"{number:,} {f'without any{first}' if name == NO_FAULT else f'during a {name} fault'}" for name, number in during.items()]
    return "; ".join([*parts, format_name_list(counts)])
