"""Mutates schedules that led to new behaviour, since they are good starting points for finding more.

The input is a recorded schedule, with absolute times and named nodes. Each of its *lines* is one fault (`reductions.py` lists the keys).
The same random numbers give the same result. Each mutation operator changes the list of lines in place and returns a description, or "" if
it does not apply.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from random import Random
from typing import Any, NamedTuple

import tomli_w

from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.experiments.reductions import parse_schedule_time

MAX_FAULTS = 12
MIN_FAULT_S = 0.1
PER_NODE_FAULTS = ("kill", "pause", "restart", "stop", "power", "clock", "partition")  # faults that can be applied to any single node
Line = Mapping[str, Any]
Roles = Mapping[str, str]


class GeneratedSchedule(NamedTuple):
    """A generated schedule, and a description of how it was made. Its `episodes` are played beside its lines."""

    lines: Sequence[Line]
    how: str
    episodes: Sequence[str] = ()

    def format_toml(self, named: Collection[str] = ()) -> str:
        """Return the text of its file. `named` has the faults that the user has asked for by name."""
        origin = {"named": sorted(named)} if named else {}
        episodes = {"episode": [{"schedule": name} for name in self.episodes]} if self.episodes else {}
        return tomli_w.dumps({"drawn": True, **origin, **episodes, "line": [dict(line) for line in self.lines]})


def mutate_schedule(
    parent: Sequence[Line], others: Sequence[Sequence[Line]], nodes: Sequence[str] | Roles, limit_s: float, rng: Random
) -> GeneratedSchedule:
    """Apply one to four mutations to a schedule. Faults may be copied from `others`. If roles are given, permuting nodes preserves them."""
    roles = nodes if isinstance(nodes, Mapping) else dict.fromkeys(nodes, "node")
    lines, descriptions = [dict(line) for line in parent], []
    operators: list[Callable[[list[dict[str, Any]]], str]] = [
        lambda current: _shift_time(current, limit_s, rng),
        lambda current: _scale_duration(current, limit_s, rng),
        lambda current: _change_nodes(current, roles, rng),
        lambda current: _change_node_count(current, list(roles), rng),
        lambda current: _add_follow_up(current, others, roles, rng),
        lambda current: _align_faults(current, rng),
        lambda current: _copy_from_other(current, others, rng),
        lambda current: _drop_fault(current, rng),
        lambda current: _repeat_fault(current, limit_s, rng),
    ]
    for _ in range(rng.choice((1, 2, 2, 3, 4))):
        descriptions.append(rng.choice(operators)(lines))
    # Drop faults that were pushed past the time limit, and cap their number. If none is left, repeat the parent.
    kept = sorted((line for line in lines if parse_schedule_time(line["at"]) < limit_s), key=lambda line: parse_schedule_time(line["at"]))
    return GeneratedSchedule(
        kept[: max(MAX_FAULTS, len(parent))] or parent,
        ", ".join(description for description in descriptions if description) or "the same again",
    )


def format_ms(seconds: float) -> str:
    """Return a time for a schedule, in whole milliseconds."""
    return f"{round(seconds * 1000)}ms"


def _shift_time(lines: list[dict[str, Any]], limit_s: float, rng: Random) -> str:
    if not lines:
        return ""
    line = rng.choice(lines)
    line["at"] = format_ms(min(limit_s - MIN_FAULT_S, max(0.0, parse_schedule_time(line["at"]) + rng.gauss(0, limit_s / 8))))
    return f"{line['fault']} at a different time"


def _scale_duration(lines: list[dict[str, Any]], limit_s: float, rng: Random) -> str:
    candidates = [line for line in lines if "for" in line]
    if not candidates:
        return ""
    line = rng.choice(candidates)
    # Scale by a factor between 1/4 and 4, uniformly on a log scale.
    line["for"] = format_ms(min(limit_s, max(MIN_FAULT_S, parse_schedule_time(line["for"]) * 4 ** rng.uniform(-1, 1))))
    return f"{line['fault']} with a different duration"


def _change_nodes(lines: list[dict[str, Any]], roles: Roles, rng: Random) -> str:
    """Move a fault to other nodes, or to whichever node is the primary at that time."""
    candidates = [line for line in lines if line.get("target")]
    if not candidates:
        return ""
    line = rng.choice(candidates)
    if rng.random() < 0.3 and line["fault"] in PER_NODE_FAULTS and "exact" not in line:
        line["target"] = "primary-or-one"
        if line.get("shape") == "custom":
            del line["shape"], line["pairs"]
        return f"{line['fault']} of the primary"
    _permute_nodes(line, roles, rng)
    return f"{line['fault']} of other nodes"


def _permute_nodes(line: dict[str, Any], roles: Roles, rng: Random) -> None:
    """Permute the nodes of a fault randomly, within each role."""
    permutation: dict[str, str] = {}
    for role in dict.fromkeys(roles.values()):
        nodes = [node for node in roles if roles[node] == role]
        permutation.update(zip(nodes, rng.sample(nodes, len(nodes)), strict=True))
    permutation |= {f"clients of {a}": f"clients of {b}" for a, b in permutation.items()}
    if "exact" in line:
        line["exact"] = {permutation.get(node, node): acts for node, acts in line["exact"].items()}
    target = line.get("target", "")
    line["target"] = permutation.get(target, target) if isinstance(target, str) else [permutation.get(node, node) for node in target]
    if "pairs" in line:
        line["pairs"] = [[permutation.get(name, name) for name in pair] for pair in line["pairs"]]


def _change_node_count(lines: list[dict[str, Any]], nodes: Sequence[str], rng: Random) -> str:
    """Apply a fault to a random number of random nodes."""
    candidates = [line for line in lines if line["fault"] in PER_NODE_FAULTS and "pairs" not in line and "exact" not in line]
    if not candidates:
        return ""
    line = rng.choice(candidates)
    # A partition must leave a node on the other side.
    max_count = max(1, len(nodes) - 1) if line["fault"] == "partition" else len(nodes)
    line["target"] = sorted(rng.sample(list(nodes), rng.randint(1, max_count)))
    return f"{line['fault']} of {format_count(len(line['target']), 'node')}"


def _add_follow_up(lines: list[dict[str, Any]], others: Sequence[Sequence[Line]], roles: Roles, rng: Random) -> str:
    """Add a fault on random nodes just when another ends, before the system has recovered from that one."""
    candidates = [line for other in (lines, *others) for line in other]
    if not lines:
        return ""
    previous, line = rng.choice(lines), dict(rng.choice(candidates))
    line["at"] = format_ms(max(0.0, parse_schedule_time(previous["at"]) + parse_schedule_time(previous.get("for", 0)) + rng.gauss(0, 0.2)))
    _permute_nodes(line, roles, rng)
    lines.append(line)
    return f"{line['fault']} after {previous['fault']}"


def _align_faults(lines: list[dict[str, Any]], rng: Random) -> str:
    """Move a fault so that it begins when another begins or ends. Many bugs need such a coincidence."""
    if len(lines) < 2:
        return ""
    moved, anchor = rng.sample(lines, 2)
    moment = parse_schedule_time(anchor["at"]) + rng.choice((0.0, parse_schedule_time(anchor.get("for", 0))))
    moved["at"] = format_ms(max(0.0, moment + rng.gauss(0, 0.2)))
    return f"{moved['fault']} meets {anchor['fault']}"


def _copy_from_other(lines: list[dict[str, Any]], others: Sequence[Sequence[Line]], rng: Random) -> str:
    candidates = [line for other in others for line in other]
    if not candidates:
        return ""
    lines.append(dict(rng.choice(candidates)))
    return f"{lines[-1]['fault']} too"


def _drop_fault(lines: list[dict[str, Any]], rng: Random) -> str:
    if len(lines) < 2:
        return ""
    return f"no {lines.pop(rng.randrange(len(lines)))['fault']}"


def _repeat_fault(lines: list[dict[str, Any]], limit_s: float, rng: Random) -> str:
    if not lines:
        return ""
    line = dict(rng.choice(lines))
    line["at"] = format_ms(
        min(limit_s - MIN_FAULT_S, parse_schedule_time(line["at"]) + parse_schedule_time(line.get("for", 0)) + rng.uniform(0.1, 1.5))
    )
    lines.append(line)
    return f"{line['fault']} again"
