"""Mutates schedules that led to new behaviour, since they are good starting points for finding more.

The input is a recorded schedule, with absolute times and named nodes. The same random numbers give the same result. Each mutation operator
changes the list of lines in place and returns a description, or "" if it does not apply.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any, NamedTuple

from splitbrain.harness.experiments.smaller import seconds_of
from splitbrain.harness.words import counted

MOST_FAULTS = 12
SHORTEST_S = 0.1
OF_A_NODE = ("kill", "pause", "restart", "stop", "power", "clock", "partition")  # faults that can be applied to any single node
Line = Mapping[str, Any]
Roles = Mapping[str, str]


class Made(NamedTuple):
    """A generated schedule, and a description of how it was made."""

    lines: Sequence[Line]
    how: str


def varied(parent: Sequence[Line], others: Sequence[Sequence[Line]], nodes: Sequence[str] | Roles, limit_s: float, rng: Random) -> Made:
    """Apply one to four mutations to a schedule. Faults may be copied from `others`. If roles are given, permuting nodes preserves them."""
    roles = nodes if isinstance(nodes, Mapping) else dict.fromkeys(nodes, "node")
    lines, how = [dict(line) for line in parent], []
    operators: list[Callable[[list[dict[str, Any]]], str]] = [
        lambda now: _move(now, limit_s, rng),
        lambda now: _stretch(now, limit_s, rng),
        lambda now: _aim(now, roles, rng),
        lambda now: _spread(now, list(roles), rng),
        lambda now: _follow(now, others, roles, rng),
        lambda now: _meet(now, rng),
        lambda now: _borrow(now, others, rng),
        lambda now: _drop(now, rng),
        lambda now: _again(now, limit_s, rng),
    ]
    for _ in range(rng.choice((1, 2, 2, 3, 4))):
        how.append(rng.choice(operators)(lines))
    kept = sorted((line for line in lines if seconds_of(line["at"]) < limit_s), key=lambda line: seconds_of(line["at"]))
    return Made(kept[: max(MOST_FAULTS, len(parent))] or parent, ", ".join(word for word in how if word) or "the same again")


def _text(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"


def _move(lines: list[dict[str, Any]], limit_s: float, rng: Random) -> str:
    if not lines:
        return ""
    line = rng.choice(lines)
    line["at"] = _text(min(limit_s - SHORTEST_S, max(0.0, seconds_of(line["at"]) + rng.gauss(0, limit_s / 8))))
    return f"{line['fault']} at another time"


def _stretch(lines: list[dict[str, Any]], limit_s: float, rng: Random) -> str:
    candidates = [line for line in lines if "for" in line]
    if not candidates:
        return ""
    line = rng.choice(candidates)
    line["for"] = _text(min(limit_s, max(SHORTEST_S, seconds_of(line["for"]) * 4 ** rng.uniform(-1, 1))))
    return f"{line['fault']} of another length"


def _aim(lines: list[dict[str, Any]], roles: Roles, rng: Random) -> str:
    """Move a fault to other nodes, or to whichever node is the primary at that time."""
    candidates = [line for line in lines if line.get("target")]
    if not candidates:
        return ""
    line = rng.choice(candidates)
    if rng.random() < 0.3 and line["fault"] in OF_A_NODE and "exact" not in line:
        line["target"] = "primary-or-one"
        if line.get("shape") == "custom":
            del line["shape"], line["pairs"]
        return f"{line['fault']} of the primary"
    _shuffle(line, roles, rng)
    return f"{line['fault']} of other nodes"


def _shuffle(line: dict[str, Any], roles: Roles, rng: Random) -> None:
    """Permute the nodes of a fault randomly, within each role."""
    other: dict[str, str] = {}
    for role in dict.fromkeys(roles.values()):
        nodes = [node for node in roles if roles[node] == role]
        other.update(zip(nodes, rng.sample(nodes, len(nodes)), strict=True))
    other |= {f"clients of {a}": f"clients of {b}" for a, b in other.items()}
    if "exact" in line:
        line["exact"] = {other.get(node, node): acts for node, acts in line["exact"].items()}
    target = line.get("target", "")
    line["target"] = other.get(target, target) if isinstance(target, str) else [other.get(node, node) for node in target]
    if "pairs" in line:
        line["pairs"] = [[other.get(name, name) for name in pair] for pair in line["pairs"]]


def _spread(lines: list[dict[str, Any]], nodes: Sequence[str], rng: Random) -> str:
    """Apply a fault to a random number of random nodes."""
    candidates = [line for line in lines if line["fault"] in OF_A_NODE and "pairs" not in line and "exact" not in line]
    if not candidates:
        return ""
    line = rng.choice(candidates)
    most = max(1, len(nodes) - 1) if line["fault"] == "partition" else len(nodes)
    line["target"] = sorted(rng.sample(list(nodes), rng.randint(1, most)))
    return f"{line['fault']} of {counted(len(line['target']), 'node')}"


def _follow(lines: list[dict[str, Any]], others: Sequence[Sequence[Line]], roles: Roles, rng: Random) -> str:
    """Add a fault on random nodes just when another ends, before the system has recovered from that one."""
    candidates = [line for other in (lines, *others) for line in other]
    if not lines:
        return ""
    before, line = rng.choice(lines), dict(rng.choice(candidates))
    line["at"] = _text(max(0.0, seconds_of(before["at"]) + seconds_of(before.get("for", 0)) + rng.gauss(0, 0.2)))
    _shuffle(line, roles, rng)
    lines.append(line)
    return f"{line['fault']} after {before['fault']}"


def _meet(lines: list[dict[str, Any]], rng: Random) -> str:
    """Move a fault so that it begins when another begins or ends. Many bugs need such a coincidence."""
    if len(lines) < 2:
        return ""
    one, other = rng.sample(lines, 2)
    moment = seconds_of(other["at"]) + rng.choice((0.0, seconds_of(other.get("for", 0))))
    one["at"] = _text(max(0.0, moment + rng.gauss(0, 0.2)))
    return f"{one['fault']} meets {other['fault']}"


def _borrow(lines: list[dict[str, Any]], others: Sequence[Sequence[Line]], rng: Random) -> str:
    candidates = [line for other in others for line in other]
    if not candidates:
        return ""
    lines.append(dict(rng.choice(candidates)))
    return f"{lines[-1]['fault']} too"


def _drop(lines: list[dict[str, Any]], rng: Random) -> str:
    if len(lines) < 2:
        return ""
    return f"no {lines.pop(rng.randrange(len(lines)))['fault']}"


def _again(lines: list[dict[str, Any]], limit_s: float, rng: Random) -> str:
    if not lines:
        return ""
    line = dict(rng.choice(lines))
    line["at"] = _text(min(limit_s - SHORTEST_S, seconds_of(line["at"]) + seconds_of(line.get("for", 0)) + rng.uniform(0.1, 1.5)))
    lines.append(line)
    return f"{line['fault']} again"
