"""Describes the state of acknowledged data at the end of a run: lost, missing on some nodes, or only seen late.

"lost-write ×6128" could mean lost data, a replica that is still catching up, or a slightly stale read. Checkers count these three cases
separately, from the last final read of each node, and return the counts as `AtEnd`. This module turns them into sentences for headlines and
reports. The sentences point out nodes without a final read, since those may have the missing data.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.core.settings.registry import collect_declarations
from splitbrain.harness.core.util.formatting import format_count, format_percent
from splitbrain.harness.core.verdicts.verdict import AtEnd

ON_NO_NODE, ON_SOME_NODES = "on-no-node", "on-some-nodes"  # kinds of `lost-write`


# Nouns for counted things: (singular, plural), and for overwritten things a phrase for the latest version. Checkers may declare more.
THINGS: dict[str, tuple[str, ...]] = {
    "adds": ("acknowledged add", "acknowledged adds"),
    "appends": ("acknowledged append", "acknowledged appends"),
    "enqueues": ("acknowledged element", "acknowledged elements"),
    "sends": ("acknowledged record", "acknowledged records"),
    "keys": ("key", "keys", "the last acknowledged write"),
}
COUNTER_AMOUNT, ENQUEUES = "amount", "enqueues"  # values of `AtEnd.of`: a counter's sum; the elements put into a queue


def _get_nouns(thing: str) -> tuple[str, ...]:
    """Return (singular, plural) for a counted thing, followed by the phrase for its latest version if it has one."""
    declared = (things[thing] for things in collect_declarations("checkers", "THINGS").values() if thing in things)
    return THINGS.get(thing) or next(declared, (thing, thing))


def describe_losses(
    all_counts: Sequence[AtEnd], limit_s: float | None = None, *, late: bool = True, at_least: bool = False, replicas_differ: bool = False
) -> list[str]:
    """Describe the problems in short sentences, worst first: lost data, data missing on some nodes, data that appeared late.

    `limit_s` is how long the final reads waited in vain for lagging nodes, if they did. `late` is False if stale reads are allowed.
    `at_least` is True if a queue's count of lost elements is only a lower bound. `replicas_differ` is True if the nodes' dumps did: a
    read sent to a node then need not show what that node holds.
    """
    lost = [_describe_lost(counts, at_least, replicas_differ) for counts in all_counts if counts.on_no_node]
    partly_missing = [_describe_partly_missing(counts, limit_s) for counts in all_counts if counts.on_some_nodes]
    return [*lost, *partly_missing, *(_describe_late(counts) for counts in all_counts if late and counts.late_reads)]


def describe_complete_data(all_counts: Sequence[AtEnd], *, replicas_differ: bool = False) -> list[str]:
    """Describe, in short sentences, the data that was complete at the end."""
    sentences = []
    for counts in all_counts:
        if (
            counts.acknowledged
            and counts.nodes
            and not counts.on_no_node + counts.on_some_nodes + counts.undecided
            and not counts.is_disputed
        ):
            subject = f"all nodes that could be read ({', '.join(counts.nodes)}) show" if counts.unread else "every node shows"
            subject = f"{counts.nodes[0]} shows" if _is_single_node(counts) else subject
            subject = "every final read shows" if all(node.startswith("process ") for node in counts.nodes) else subject
            subject = "every final read shows" if replicas_differ else subject
            sentences.append(f"{subject} {_format_all(counts)} at the end")
    return sentences


def find_diverged_nodes(all_counts: Sequence[AtEnd]) -> list[str]:
    """Return a node that lacks acknowledged data and another one, if each has something that the other lacks; else []."""
    for counts in all_counts:
        for node in counts.not_on:
            for other in counts.behind.get(node, ()):
                if node in counts.behind.get(other, ()):
                    return sorted((node, other))
    return []


def may_only_be_late(all_counts: Sequence[AtEnd]) -> bool:
    """Return whether data is missing, but all of it is on some node, which may yet pass it on. That must not be called lost."""
    return any(counts.on_some_nodes for counts in all_counts) and not any(counts.on_no_node for counts in all_counts)


def _is_single_node(counts: AtEnd) -> bool:
    return len(counts.nodes) == 1 and not counts.unread and not counts.nodes[0].startswith("process ")


def _format_all(counts: AtEnd) -> str:
    if counts.of == COUNTER_AMOUNT:
        return f"at least the acknowledged total of {counts.acknowledged:,}"
    thing, things, *latest = _get_nouns(counts.of)
    amount = f"all {counts.acknowledged:,} {things}" if counts.acknowledged > 1 else f"the one {thing}"
    return f"{latest[0]} of {amount}" if latest else amount


def _is_overwritten(counts: AtEnd) -> bool:
    return len(_get_nouns(counts.of)) > 2


def _format_overwritten(counts: AtEnd, number: int, verb: str, *, more: bool) -> str:
    """Format `3 of 64 keys lost their last acknowledged write`, or with `more`, `3 more keys ...`."""
    thing, things, latest = _get_nouns(counts.of)
    if more:
        subject = format_count(number, f"more {thing}", f"more {things}")
    else:
        subject = f"{number:,} of {format_count(counts.acknowledged, thing, things)}"
    return f"{subject} {verb} {'its' if number == 1 else 'their'} {latest.removeprefix('the ')}"


def _format_missing(counts: AtEnd, number: int, place: str, *, more: bool = False, preposition: str = "on") -> str:
    """Say that things are missing from a place, without calling them lost."""
    if _is_overwritten(counts):
        verb = "lacks" if number == 1 else "lack"
        return f"{_format_overwritten(counts, number, verb, more=more)} {preposition} {place}"
    return f"{_format_subject(counts, number, more=more)} missing from {place}"


def _format_subject(counts: AtEnd, number: int, *, more: bool) -> str:
    """Format a sentence's subject: `12 of 481 acknowledged adds are`, or with `more`, `12 more are`."""
    thing, things = _get_nouns(counts.of)
    amount = f"{number:,} more" if more else f"{number:,} of {counts.acknowledged:,} {thing if counts.acknowledged == 1 else things}"
    if not more and 100 <= counts.acknowledged != number:
        amount += f" ({format_percent(number, counts.acknowledged)})"
    return f"{amount} {'is' if number == 1 else 'are'}"


def _describe_lost(counts: AtEnd, at_least: bool, replicas_differ: bool) -> str:
    if counts.of == COUNTER_AMOUNT:
        where = "in every final read" if replicas_differ else "on every node"
        return f"{where} the counter is at least {counts.on_no_node:,} below the acknowledged total of {counts.acknowledged:,}"
    if counts.of == ENQUEUES:
        verb = "was" if counts.on_no_node == 1 else "were"
        amount = f"{'at least ' if at_least else ''}{counts.on_no_node:,}"
        return f"{amount} of {counts.acknowledged:,} {THINGS[ENQUEUES][counts.acknowledged > 1]} {verb} never dequeued"
    if not counts.nodes:
        return _format_missing(counts, counts.on_no_node, "all later reads", preposition="in")
    if replicas_differ:
        return _format_missing(counts, counts.on_no_node, "every final read", preposition="in")
    if counts.unread:
        return _format_missing(counts, counts.on_no_node, f"all nodes that could be read ({', '.join(counts.nodes)})")
    if _is_overwritten(counts):
        return _format_overwritten(counts, counts.on_no_node, "lost", more=False)
    subject = _format_subject(counts, counts.on_no_node, more=False)
    return f"{subject} lost: missing from {f'the final read on {counts.nodes[0]}' if _is_single_node(counts) else 'every node'}"


def _describe_partly_missing(counts: AtEnd, limit_s: float | None) -> str:
    after = f" after {limit_s:g} s" if limit_s else ""
    by_node = ", ".join(f"{node} lacks {number:,}" for node, number in counts.not_on.items())
    if counts.of == COUNTER_AMOUNT:
        shortfalls = ", ".join(f"{node} at least {number + counts.on_no_node:,}" for node, number in counts.not_on.items())
        return f"nodes disagree on the counter: {shortfalls} too low{after}"
    same_items = all(number == counts.on_some_nodes for number in counts.not_on.values())  # each of these nodes lacks all of them
    place = " and ".join(counts.not_on) if same_items else f"some nodes ({by_node})"
    return _format_missing(counts, counts.on_some_nodes, place, more=bool(counts.on_no_node)) + after


def _describe_late(counts: AtEnd) -> str:
    total_text = f" of {counts.reads:,}" if counts.reads else ""
    percentage = f" ({format_percent(counts.late_reads, counts.reads)})" if counts.reads >= 100 else ""
    reads = (
        f"{counts.late_reads:,}{total_text} read{'s' if counts.late_reads > 1 or total_text else ''}{percentage} "
        f"{'was' if counts.late_reads == 1 else 'were'} stale"
    )
    if counts.late_s is None:
        return reads
    if counts.of == "keys":  # a key is used only for a while, so a node may have lagged for longer than its reads can show
        return f"{reads}, {'' if counts.late_reads == 1 else 'the worst '}by at least {format_age(counts.late_s)}"
    return f"{reads}, by {'' if counts.late_reads == 1 else 'up to '}{format_age(counts.late_s)}"


def format_age(seconds: float) -> str:
    """Format a duration: `0.1 s`, `3 ms`."""
    return f"{seconds:.1f} s" if seconds >= 0.1 else f"{max(1, round(seconds * 1000))} ms"
