"""Faults as time intervals: which was active when, on which nodes, and whether it affected the system's traffic (was *exercised*).

Coverage, explanations and the report all use these. They are derived from the nemesis's ops. An injection has `f: <kind>` and completes ok
if it was verified. It ends with an op `f: "heal"` whose value is {"of": the index of the injection's invocation} or {"of": "all"}. The
heal's completion says whether it was exercised.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import pairwise
from math import inf
from typing import Any, NamedTuple

from splitbrain.harness.check.timeline.fault_words import MAX_NAMED_NODES, PARTICIPLES, name_nodes
from splitbrain.harness.check.timeline.impacts import UNKNOWN_IMPACT, read_impact
from splitbrain.harness.check.timeline.stalls import describe_stall
from splitbrain.harness.clusters.backends.client_names import involves_clients, is_client_group
from splitbrain.harness.core.op import INFO, OK
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.hosts import RESCHEDULE, START_FIRST, STOP_FIRST
from splitbrain.harness.core.util.formatting import join_with_and
from splitbrain.harness.history.history import Call, History

DISPLAY_NAMES = {  # for faults whose name does not fit into a phrase
    "address_change": "change of address",
    "bit_flip": "bit flip",
    "clients": "broken connection",
    "compose_down": "Compose shutdown",
    "disk_eio": "failing disk",
    "disk_full": "full disk",
    "disk_slow": "slow disk",
    "host_restart": "reboot",
    "power": "power cut",
}
ISOLATING_SHAPES = ("split", "one", "halves", "majority", "minority", "minority-third", "primary", "alone")
MAX_NAMED_LINKS = 2
TASK_KINDS = {RESCHEDULE: "reschedule", STOP_FIRST: "update", START_FIRST: "update"}  # by the `how` of a change of membership
TURN_KINDS = {"rolling": "restart", "upgrade": "upgrade"}  # a fault that takes the nodes in turn -> what it does to each


class FaultInterval(NamedTuple):
    """One injection. Times are in ns since the start of the run. `end` and `last` say when it was lifted, or are None.

    in_place   the fault was verified to be in effect
    exercised  it affected the system's traffic
    value      the value of the injection's completion: `nodes` or `pairs` (links), `params` and `evidence`
    why        the completion's error, or ""
    over       it began and ended within its own op, as a restart does
    certain    the times between which it was certainly in effect: from its completion until its heal began. If it is `over`, these are the
    times of its op, and it was in effect at some moment between them.
    unverified why it does not count although it was `in_place`: it had lapsed, traffic had bypassed it, or it failed after it had acted
    impact     what it does to its nodes
    """

    kind: str
    invoked: int  # op index of the injection's invocation, which identifies it
    start: int
    end: int | None
    first: int  # op index from which it was (or may have been) in effect
    last: int | None  # op index up to which it may have been in effect
    in_place: bool
    exercised: bool
    skipped: bool  # nothing was done; the completion says why
    value: Any
    why: str
    certain: tuple[int, int | None] = (0, 0)
    over: bool = False
    unverified: str = ""
    impact: Impact = UNKNOWN_IMPACT

    @property
    def evidence(self) -> dict[str, Any]:
        """The evidence that the injection recorded."""
        return _get_evidence(self.value)

    @property
    def is_forced_stop(self) -> bool:
        """Whether it is a stop that had to kill its nodes. That does not count as a stop, but the nodes were down all the same."""
        if self.kind != "stop" or self.in_place:
            return False
        return has_killed_nodes(self.evidence)

    def text(self) -> str:
        """Format the kind, the affected nodes and the times."""
        until = f"to {self.end / 1e9:.1f} s" if self.end is not None else "to the end"
        return f"{to_noun(self.kind)} {describe_value(self.value)} from {self.start / 1e9:.1f} s {until}".replace("  ", " ")


def list_turns(fault: FaultInterval) -> list[FaultInterval]:
    """Return one fault for each node's turn in a rolling restart or upgrade, or [] for any other fault."""
    if fault.kind not in TURN_KINDS:
        return []
    timed = {node: report for node, report in fault.evidence.get("nodes", {}).items() if "began_after_s" in report}
    starts = sorted({report["began_after_s"] for report in timed.values()})
    turns = []
    for began_s, next_s in pairwise([*starts, inf]):
        nodes = [node for node, report in timed.items() if report["began_after_s"] == began_s]
        ended_s = min(next_s, max(timed[node].get("ended_after_s", began_s) for node in nodes))
        start, end = (fault.start + round(after_s * 1e9) for after_s in (began_s, ended_s))
        value = fault.value | {"nodes": nodes}
        turns.append(fault._replace(kind=TURN_KINDS[fault.kind], start=start, end=end, certain=(start, end), value=value))
    return turns


def has_killed_nodes(evidence: Mapping[str, Any]) -> bool:
    """Return whether the evidence of a stop shows a running node that had to be killed."""
    return any(report.get("was_up") and report.get("graceful") is False for report in evidence.get("nodes", {}).values())


def format_fault_phrase(fault: FaultInterval) -> str:
    """Format a fault as a phrase: `partition isolating n1 (4.1 to 6.8 s)`, `kill of n2 (from 3.0 s on)`."""
    start, until = f"{fault.start / 1e9:.1f}", f"{fault.end / 1e9:.1f} s" if fault.end is not None else ""
    when = f"{start} to {until}" if until else f"from {start} s on"
    if _applies_override(fault):
        return f"change ({when})"
    kind, links = _get_worded_kind(fault), _format_links(fault)
    location = f"{links} {describe_point(fault.value)}".strip() if links else describe_value(fault.value)
    return f"{DISPLAY_NAMES.get(kind, kind)} {location} ({when})".replace("  ", " ")


def _format_links(fault: FaultInterval) -> str:
    """Summarize a fault's links. Return "" if they are few enough to be listed."""
    if isolated := find_isolated(fault, None):
        return f"isolating {_format_side(isolated)}"
    if sides := _format_partition(fault.value):
        return sides
    count, shape = len(_list_links(fault.value)), _get_shape(fault.value)
    if count <= MAX_NAMED_LINKS:
        return ""
    return f"({shape}) of {count} links" if shape else f"of {count} links"


def name_fault(fault: FaultInterval, node_count: int) -> str:
    """Say in a few words what a fault did, without times: `n2 isolated`, `n3 killed`."""
    nodes, participle = _find_action(fault, node_count)
    return f"{name_nodes(nodes, node_count)} {participle}" if nodes else _name_kind(fault)


def describe_fault_clause(fault: FaultInterval, node_count: int, primaries: Collection[str]) -> str:
    """Return a clause that can follow "when": `n2, the primary, was isolated`. `primaries` are all that the system had then."""
    nodes, participle = _find_action(fault, node_count)
    if not nodes:
        return f"the {_name_kind(fault)} {'ran' if fault.kind == 'command' else 'was injected'}"
    role = "the primary" if len(primaries) == 1 else "a primary"
    if len(nodes) == 1:
        subject = f"{nodes[0]}, {role}," if nodes[0] in primaries and node_count > 1 else nodes[0]
        return f"{subject} was {participle}"
    names = [f"{node} ({role})" if node in primaries else node for node in nodes]
    if len(nodes) == node_count or len(nodes) > MAX_NAMED_NODES:
        return f"{name_nodes(names, node_count)} were {participle}"
    return f"{join_with_and(names)} were {participle}"


def _name_kind(fault: FaultInterval) -> str:
    name = fault.value.get("name") if isinstance(fault.value, dict) else None
    if _applies_override(fault):
        return "change"
    return f"command {name}" if fault.kind == "command" and name else to_noun(fault.kind)


def get_line_name(value: Any) -> str:
    """Return the name that the user's schedule has given to an injection, or "", given its invocation's value."""
    return str(value.get("name") or "") if isinstance(value, dict) and not value.get("episode") else ""


def _get_worded_kind(fault: FaultInterval) -> str:
    """Return the kind whose words fit the fault. A host whose containers are restarted by hand has not rebooted."""
    params = fault.value.get("params") if fault.kind == "membership" and isinstance(fault.value, dict) else None
    if isinstance(params, dict) and params.get("how") in TASK_KINDS:
        return TASK_KINDS[params["how"]]
    return "restart" if fault.kind == "host_restart" and fault.impact.is_staggered else fault.kind


def _applies_override(fault: FaultInterval) -> bool:
    params = fault.value.get("params") if isinstance(fault.value, dict) else None
    return fault.kind == "compose_down" and isinstance(params, dict) and bool(params.get("apply"))


def to_noun(kind: str) -> str:
    """Return a kind of fault as a noun."""
    return DISPLAY_NAMES[kind] if kind == "power" else kind


def _name_new_version(fault: FaultInterval) -> str:
    """Return the version that the upgraded nodes report if it has changed, or else what was asked for; "" if neither is known."""
    reports = fault.evidence.get("nodes", {}).values()
    versions = {str(report["says"]) for report in reports if report.get("says") and report["says"] != report.get("before")}
    if versions:
        return f"version {' and '.join(sorted(versions))}"
    params = fault.value.get("params") or {}
    return f"version {params['version']}" if params.get("version") else str(params.get("image") or "")


def _find_action(fault: FaultInterval, node_count: int) -> tuple[list[str], str]:
    """Return the nodes that a fault singles out, and what it did to them."""
    if isolated := find_isolated(fault, node_count):
        return isolated, "isolated"
    struck = sorted(get_struck_nodes(fault.value))
    if fault.kind == "membership" and fault.evidence.get("added"):
        return struck, "added"
    if fault.kind == "upgrade" and struck and (version := _name_new_version(fault)):
        return struck, f"moved to {version}"
    if fault.kind == "command" or _applies_override(fault):
        return struck, f"given the {_name_kind(fault)}"
    if fault.kind in PARTICIPLES and (stall := describe_stall(fault.value, is_brief=True)):
        return struck, f"{PARTICIPLES[fault.kind]} {stall}"
    if fault.kind != "partition":
        return struck, PARTICIPLES.get(_get_worded_kind(fault), f"hit by {_name_kind(fault)}")
    if (sides := _find_node_sides(fault.value)) is not None:
        if not sides.is_one_way:
            return sides.first, f"cut off from {name_nodes(sides.second, node_count)}"
        if struck == sides.first:
            return struck, f"unable to send to {name_nodes(sides.second, node_count)}"
        return struck, f"unable to hear {name_nodes(sides.first, node_count)}"
    links = _list_links(fault.value)
    if links and all(involves_clients([link]) for link in links):
        return struck, PARTICIPLES["clients"]
    return struck, "partitioned in a ring" if _get_shape(fault.value) == "majorities-ring" else PARTICIPLES["partition"]


def find_isolated(fault: FaultInterval, node_count: int | None) -> list[str]:
    """Return the nodes that a partition cut off from all others, or []. The shape tells, even if a proxy still reaches both sides."""
    if fault.impact.state != "isolated":
        return []
    sides, shape = _find_node_sides(fault.value), _get_shape(fault.value)
    if sides is None:
        return sorted(get_struck_nodes(fault.value)) if shape == "alone" else []
    has_all_nodes = node_count is not None and len(sides.first) + len(sides.second) >= node_count
    if sides.is_one_way or not (shape in ISOLATING_SHAPES or has_all_nodes):
        return []
    return sorted(get_struck_nodes(fault.value))


def get_struck_nodes(value: Any) -> frozenset[str]:
    """Return the nodes that a fault singles out, given its completion's value. Of two sides, that is the smaller or the selected one."""
    affected = frozenset(node for node in get_affected_nodes(value) if not is_client_group(node))
    if not _list_links(value):
        return affected
    selected = affected.intersection(value.get("nodes") or ())
    if (sides := _find_node_sides(value)) is None:
        return selected or affected
    return frozenset(min(sides.first, sides.second, key=lambda side: (len(side), selected != set(side))))


def _list_links(value: Any) -> list[tuple[str, str]]:
    pairs = value.get("pairs") if isinstance(value, dict) else None
    return [(pair["src"], pair["dst"]) if isinstance(pair, dict) else (pair[0], pair[1]) for pair in pairs or ()]


def _get_shape(value: Any) -> str:
    return str((value.get("params") or {}).get("shape", "")) if isinstance(value, dict) else ""


def _find_node_sides(value: Any) -> _Sides | None:
    """Return the two sides of a fault's links, leaving out the clients."""
    return _find_sides({"pairs": [link for link in _list_links(value) if not involves_clients([link])]})


def list_fault_labels(fault: FaultInterval, node_count: int) -> list[str]:
    """Return ways to say which of the nodes a fault hit, the longest first: `n1 cut off from n2, n3`, `n1 cut off`, `n1`."""
    if not fault.in_place or fault.unverified:
        return ["not verified"]
    if (sides := _find_sides(fault.value)) is None:
        value = fault.value if isinstance(fault.value, dict) else {}
        short = (value.get("params") or {}).get("shape") if value.get("pairs") else ", ".join(value.get("nodes") or ())
        return [str(label) for label in (describe_value(value).removeprefix("of "), short) if label]
    first, second = ", ".join(sides.first), ", ".join(sides.second)
    if sides.is_one_way:
        return [f"from {first} to {second}", f"{first}→{second}"]
    if fault.kind != "partition":  # the links are slow or lossy, but not cut
        return [f"between {first} and {second}", f"{first}↔{second}"]
    is_from_all = bool(find_isolated(fault, node_count))
    return [f"{first} cut off from {second}", *([f"{first} cut off", first] if is_from_all else [f"{first} | {second}"])]


class _Sides(NamedTuple):
    """Two groups of nodes. `first` is the sending one, or the smaller one if both directions are affected."""

    first: list[str]
    second: list[str]
    is_one_way: bool


def _format_partition(value: Any) -> str:
    """Format blocked links as `between n1 and {n2, n3}` or, if one-way, `from n1 to {n2, n3}`. Return "" if they form no two sides."""
    if (sides := _find_sides(value)) is None:
        return ""
    return ("from {} to {}" if sides.is_one_way else "between {} and {}").format(_format_side(sides.first), _format_side(sides.second))


def _find_sides(value: Any) -> _Sides | None:
    """Return the two sides between which a fault's links run, or None if they form no two sides."""
    blocked = set(_list_links(value))
    if not blocked:
        return None
    # Guess the two sides from any one source: the nodes that it cannot reach, and the nodes that cannot reach those. The
    # guess holds if the blocked links are exactly those between the sides, in one direction or both.
    first = min(blocked)[0]
    destinations = {to for source, to in blocked if source == first}
    sources = {source for source, to in blocked if to in destinations}
    one_way = {(source, to) for source in sources for to in destinations}
    if sources & destinations or blocked not in (one_way, one_way | {(to, source) for source, to in one_way}):
        return None
    if len(blocked) == len(one_way):
        return _Sides(sorted(sources), sorted(destinations), True)
    smaller, larger = sorted((sorted(sources), sorted(destinations)), key=len)
    return _Sides(smaller, larger, False)


def _format_side(nodes: Sequence[str]) -> str:
    return nodes[0] if len(nodes) == 1 else f"{{{', '.join(nodes)}}}"


def describe_value(value: Any) -> str:
    """Format the nodes or links that a fault affected, given its completion's value."""
    if not isinstance(value, dict):
        return ""
    params = value.get("params") or {}
    parts = [str(value["name"])] if params.get("run") and value.get("name") else []  # a command's name says more than "command"
    if shape := params.get("shape"):
        parts.append(f"({shape})")
    if pairs := value.get("pairs"):
        links = [f"{pair[0]}→{pair[1]}" if not isinstance(pair, dict) else f"{pair['src']}→{pair['dst']}" for pair in pairs]
        parts.append(", ".join(links[:6]) + (f" and {len(links) - 6} more" if len(links) > 6 else ""))
    elif nodes := value.get("nodes"):
        parts.append("of " + ", ".join(nodes))
    return " ".join([*parts, describe_point(value)]).strip()


def describe_point(value: dict[str, Any]) -> str:
    """Format the crash point or the stall at which a fault was injected, or return ""."""
    point = value.get("point")
    if not isinstance(point, dict):
        return describe_stall(value)
    says = str(point.get("says", ""))
    location = says.removesuffix(f" on {point.get('node')}")
    if value.get("nodes") == [point.get("node")]:
        return location
    return f"while {point['node']} was held {location}" if "place" in point else says


def get_affected_nodes(value: Any) -> frozenset[str]:
    """Return the nodes that a fault affected, given its completion's value. For links, these are the nodes at both ends."""
    if not isinstance(value, dict):
        return frozenset()
    pairs = [(pair["src"], pair["dst"]) if isinstance(pair, dict) else pair for pair in value.get("pairs") or ()]
    left_out = _get_evidence(value).get("left_out") or ()
    return frozenset(node for pair in pairs for node in pair) or frozenset(value.get("nodes") or ()).difference(left_out)


def fault_intervals(history: History) -> list[FaultInterval]:
    """Return all injections of a run, in order of invocation."""
    injections: list[Call] = []
    heals: dict[Any, list[Call]] = {"all": []}  # by the injection that they end, in order
    for call in history.calls(nemesis=True):
        if call.invoke.f != "heal":
            injections.append(call)
        elif isinstance(call.invoke.value, dict) and isinstance(healed_index := call.invoke.value.get("of"), int | str):
            heals.setdefault(healed_index, []).append(call)
    intervals = []
    for injection in injections:
        heal = _find_heal(injection, heals)
        intervals.append(_exclude_recovery(_make_interval(injection, heal), heal, history))
    return intervals


def _exclude_recovery(fault: FaultInterval, heal: Call | None, history: History) -> FaultInterval:
    """End a fault when it was lifted, if its heal went on to wait for the nodes, as the final heal of earlier releases did."""
    if heal is None or heal.completion is None or fault.over:
        return fault
    value = heal.completion.value
    if not isinstance(value, dict) or "not_recovered" not in value:
        return fault
    lasted_s = get_heal_evidence(value, fault.invoked).get("lasted_s")
    if not isinstance(lasted_s, int | float):
        return fault
    end = round(min(heal.completion.time, max(heal.invoke.time, fault.certain[0] + lasted_s * 1e9)))
    first_after = bisect_right(history.ops, end, heal.invoke.index, heal.completion.index + 1, key=lambda op: op.time)
    return fault._replace(end=end, last=first_after - 1)


def get_heal_evidence(value: Any, injection_index: int) -> dict[str, Any]:
    """Return the evidence on one injection, given the value of its heal's completion."""
    evidence = _get_evidence(value)
    by_fault_id = evidence.get("tokens")  # a heal of everything has evidence for each fault id
    return (by_fault_id.get(str(injection_index)) or {}) if isinstance(by_fault_id, dict) else evidence


def _find_heal(injection: Call, heals: Mapping[Any, Sequence[Call]]) -> Call | None:
    """Return the injection's first heal with a known outcome, or else its first heal, or None."""
    injection_index = injection.invoke.index
    # Either a later heal of everything or a heal of this very injection may have ended it.
    later_full_heals = heals["all"][bisect_right(heals["all"], injection_index, key=_get_invoke_index) :]
    own_heals = [heal for heal in heals.get(injection_index, ()) if heal.invoke.index > injection_index]
    candidates = sorted([*own_heals, *later_full_heals], key=_get_invoke_index)
    return next((heal for heal in candidates if heal.outcome != INFO), candidates[0] if candidates else None)


def _get_invoke_index(call: Call) -> int:
    return call.invoke.index


def _make_interval(injection: Call, heal: Call | None) -> FaultInterval:
    completion = injection.completion
    value = completion.value if completion is not None and completion.value is not None else injection.invoke.value
    heal_completion = heal.completion if heal is not None else None
    evidence = get_heal_evidence(heal_completion.value, injection.invoke.index) if heal_completion is not None else {}
    unverified = str(evidence.get("unverified") or "")
    exercised = bool(evidence.get("exercised")) and not unverified
    in_place = completion is not None and completion.type == OK
    certain = (completion.time if completion is not None else injection.invoke.time, heal.invoke.time if heal is not None else None)
    over = in_place and (injection.invoke.f == "restart" or (isinstance(value, dict) and bool(value.get("over"))))
    if over and completion is not None:  # within its own op
        exercised, heal_completion, certain = (
            bool(_get_evidence(value).get("exercised", True)),
            completion,
            (injection.invoke.time, completion.time),
        )
    fault = FaultInterval(
        kind=injection.invoke.f,
        invoked=injection.invoke.index,
        start=injection.invoke.time,
        end=heal_completion.time if heal_completion is not None else None,
        first=injection.invoke.index,
        last=heal_completion.index if heal_completion is not None else None,
        in_place=in_place,
        exercised=exercised,
        skipped=bool(isinstance(value, dict) and value.get("result") == "skipped"),
        value=value,
        why=str(completion.error or "") if completion is not None else "the run ended before it completed",
        certain=certain,
        over=over,
        unverified=unverified,
        impact=read_impact(injection.invoke.f, value),
    )
    if fault.is_forced_stop and completion is not None:  # a failed injection undoes itself
        return fault._replace(end=completion.time, last=completion.index, certain=(completion.time, completion.time))
    if _has_failed_after_cut(fault) and completion is not None:  # it tests nothing, but what it has dropped is gone
        fault = fault._replace(in_place=True, over=True, exercised=False, unverified=fault.why)
        return fault._replace(end=completion.time, last=completion.index, certain=(fault.start, completion.time))
    return fault


def _has_failed_after_cut(fault: FaultInterval) -> bool:
    """Return whether a power cut failed only once it had shut down the disks and killed the nodes, as when a disk stays busy."""
    return fault.kind == "power" and not fault.in_place and "killed_ms" in fault.evidence


def _get_evidence(value: Any) -> dict[str, Any]:
    evidence = value.get("evidence") if isinstance(value, dict) else None
    return evidence if isinstance(evidence, dict) else {}


def select_active(intervals: Iterable[FaultInterval], first: int, last: int) -> list[FaultInterval]:
    """Return the verified faults that were active at some moment between two op indices."""
    return [i for i in intervals if i.in_place and i.first <= last and (i.last is None or i.last >= first)]
