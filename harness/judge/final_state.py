"""Describes the state of acknowledged data at the end of a run: lost, missing on some nodes, or only seen late.

"lost-write ×6128" could mean lost data, a replica that is still catching up, or a slightly stale read. Checkers count these separately
(`AtEnd`), from the last final read of each node, and headlines and reports use the sentences made here. Nodes without a final read are
pointed out, since they may have the missing data.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.registry import declared
from splitbrain.harness.verdict import AtEnd
from splitbrain.harness.words import share

NOWHERE, PARTLY = "on-no-node", "on-some-nodes"  # kinds of `lost-write`


# Nouns for counted things: (singular, plural), and for overwritten things a phrase for the latest version. Checkers may declare more.
THINGS: dict[str, tuple[str, ...]] = {
    "adds": ("acknowledged add", "acknowledged adds"),
    "appends": ("acknowledged append", "acknowledged appends"),
    "enqueues": ("acknowledged element", "acknowledged elements"),
    "keys": ("key", "keys", "the latest acknowledged write"),
}
COUNTED, OUT = "amount", "enqueues"  # values of `AtEnd.of`: a counter's sum; the elements put into a queue


def _called(of: str) -> tuple[str, ...]:
    """Return (singular, plural) for a counted thing, followed by the phrase for its latest version if it has one."""
    more = (things[of] for things in declared("checkers", "THINGS").values() if of in things)
    return THINGS.get(of) or next(more, (of, of))


def losses(found: Sequence[AtEnd], limit_s: float | None = None, *, late: bool = True) -> list[str]:
    """Describe the problems in short sentences, worst first: lost data, data missing on some nodes, data that appeared late.

    `limit_s` is how long the final reads waited in vain for lagging nodes, if they did. `late` is False if stale reads are allowed.
    """
    gone = [_gone(one) for one in found if one.on_no_node]
    partly = [_partly(one, limit_s) for one in found if one.on_some_nodes]
    return [*gone, *partly, *(_late(one) for one in found if late and one.late_reads)]


def whole(found: Sequence[AtEnd]) -> list[str]:
    """Describe, in short sentences, the data that was complete at the end."""
    said = []
    for one in found:
        if one.acknowledged and one.nodes and not one.on_no_node + one.on_some_nodes:
            who = f"all nodes that could be read ({', '.join(one.nodes)}) show" if one.unread else "every node shows"
            who = "every final read shows" if all(node.startswith("process ") for node in one.nodes) else who
            said.append(f"{who} {_all(one)} at the end")
    return said


def _all(one: AtEnd) -> str:
    if one.of == COUNTED:
        return f"at least the {one.acknowledged:,} that were acknowledged"
    thing, things, *latest = _called(one.of)
    what = f"all {one.acknowledged:,} {things}" if one.acknowledged > 1 else f"the one {thing}"
    return f"{latest[0]} of {what}" if latest else what


def _subject(one: AtEnd, number: int, *, more: bool) -> str:
    """Format a sentence's subject: `12 of 481 acknowledged adds are`, or with `more`, `12 more are`.

    For overwritten things: `the latest acknowledged write of 3 of 64 keys is`, or `that of 3 more is`.
    """
    thing, things, *latest = _called(one.of)
    what = f"{number:,} more" if more else f"{number:,} of {one.acknowledged:,} {thing if one.acknowledged == 1 else things}"
    if latest:
        return f"{'that' if more else latest[0]} of {what} is"
    if not more and 100 <= one.acknowledged != number:
        what += f" ({share(number, one.acknowledged)})"
    return f"{what} {'is' if number == 1 else 'are'}"


def _gone(one: AtEnd) -> str:
    if one.of == COUNTED:
        return f"every node counts at least {one.on_no_node:,} too few of {one.acknowledged:,} that were acknowledged"
    if one.of == OUT:
        return f"{one.on_no_node:,} of {one.acknowledged:,} {THINGS[OUT][one.acknowledged > 1]} never came out"
    subject = _subject(one, one.on_no_node, more=False)
    if not one.nodes:
        return f"{subject} in no later read"
    return f"{subject} on no node" if not one.unread else f"{subject} on none of the nodes that could be read ({', '.join(one.nodes)})"


def _partly(one: AtEnd, limit_s: float | None) -> str:
    after = f" after {limit_s:g} s" if limit_s else ""
    by_node = ", ".join(f"{node} lacks {number:,}" for node, number in one.not_on.items())
    if one.of == COUNTED:
        few = ", ".join(f"{node} at least {number + one.on_no_node:,}" for node, number in one.not_on.items())
        return f"nodes count differently: {few} too few{after}"
    alike = all(number == one.on_some_nodes for number in one.not_on.values())  # each of these nodes lacks all of them
    where = f"not on {' and '.join(one.not_on)}" if alike else f"not on all nodes ({by_node})"
    return f"{_subject(one, one.on_some_nodes, more=bool(one.on_no_node))} {where}{after}"


def _late(one: AtEnd) -> str:
    of = f" of {one.reads:,}" if one.reads else ""
    part = f" ({share(one.late_reads, one.reads)})" if one.reads >= 100 else ""
    reads = (
        f"{one.late_reads:,}{of} read{'s' if one.late_reads > 1 or of else ''}{part} {'was' if one.late_reads == 1 else 'were'} out of date"
    )
    return reads if one.late_s is None else f"{reads}, by {'' if one.late_reads == 1 else 'up to '}{age(one.late_s)}"


def age(seconds: float) -> str:
    """Format a duration: `0.1 s`, `3 ms`."""
    return f"{seconds:.1f} s" if seconds >= 0.1 else f"{max(1, round(seconds * 1000))} ms"
