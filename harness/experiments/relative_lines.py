"""Removes and describes the lines of a relative schedule: one whose lines wait for events, and select nodes by their role.

Such lines refer to each other by name, so removing one must not leave a dangling reference. A line that waited for the removed one starts
in its place, and a selector that named it gets the removed line's own selector. A line that cannot be repaired is removed too.

Example: `lag` isolates a follower at 0 s, and `old` isolates "primary of others of lag" when "lag begins". Without `lag`, `old` isolates
"primary" at 0 s.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.settings.durations import is_deadline

Line = Mapping[str, Any]
TRIGGER_KEYS = ("at", "every", "when", "after", "from", "times", "optional")
TIMING_KEYS = ("until", "linger", "for", "max_outage", "max-outage", "max_latency", "max-latency", "max_loss", "max-loss", *TRIGGER_KEYS)
_EVENT = re.compile(r"(?<![\w-])([A-Za-z][\w-]*) (?:begins|heals|ends|done)\b")
_NUMBERED_EVENT = re.compile(r"\bline (\d+) (?=begins|heals|ends|done)")
_UNION_SEPARATOR = re.compile(r"\s+and\s+|\s*,\s*")


def follows_primary(lines: Sequence[Line]) -> bool:
    """Return whether a line selects the primary, or waits for a new one."""
    return any("primar" in str(line.get(key, "")) for line in lines for key in ("target", "when", "until"))


def name_numbered_lines(lines: Sequence[Line]) -> list[Line]:
    """Replace references such as "line 2 ends" by names, since removing a line changes the numbers."""
    named = [dict(line) for line in lines]

    def refer(match: re.Match[str]) -> str:
        if not 1 <= int(match[1]) <= len(named):  # it is part of a log line's text
            return match[0]
        return f"{named[int(match[1]) - 1].setdefault('name', f'line-{match[1]}')} "

    for line in named:
        for key in line.keys() & {"when", "until"}:
            parts = [_NUMBERED_EVENT.sub(refer, part) if isinstance(part, str) else part for part in _as_list(line[key])]
            line[key] = parts if isinstance(line[key], list) else parts[0]
    return list(named)


def remove_lines(lines: Sequence[Line], positions: Collection[int]) -> list[Line]:
    """Return the lines without those at these positions, and without those that cannot do without them."""
    kept = dict(enumerate(lines))
    doomed = sorted(positions)
    while doomed:
        removed = kept.pop(doomed.pop(0), None)
        if removed is None or "name" not in removed:
            continue
        for position, line in list(kept.items()):
            if (detached := _detach(line, removed)) is not None:
                kept[position] = detached
            else:
                doomed.append(position)
    return list(kept.values())


def _detach(line: Line, removed: Line) -> Line | None:
    """Return a line without its references to the removed one, or None if it makes no sense then."""
    name, detached = removed["name"], dict(line)
    if "target" in line:
        detached["target"] = _replace_in_target(line["target"], name, removed.get("target"))
        if detached["target"] is None:
            return None
    endings = [part for part in _as_list(line.get("until", [])) if not _mentions(part, name)]
    if len(endings) < len(_as_list(line.get("until", []))):
        del detached["until"]
        detached |= {"until": endings} if endings else {}
        if not _has_ending_condition(detached):
            detached.pop("linger", None)
    triggers = _as_list(line.get("when", []))
    others = [text for text in triggers if not _mentions(text, name)]
    if len(others) == len(triggers):
        return detached
    if others:
        return detached | {"when": others}
    if not all(_EVENT.fullmatch(text) for text in triggers):  # a point or a count that only the removed fault arms
        return None
    return _inherit_trigger(detached, removed)


def _inherit_trigger(line: Line, removed: Line) -> Line | None:
    """Return a line that starts when the removed one did, or None if that would make it wait for itself."""
    if waits_for(removed, line):
        return None
    inherited = {key: removed[key] for key in TRIGGER_KEYS if key in removed}
    if "when" in removed and "every" in inherited:  # then it is the fault's parameter
        del inherited["every"]
    own = {key: value for key, value in line.items() if key not in (*TRIGGER_KEYS, "until")}
    # A time in `until` limits the trigger, whereas a condition there ends the fault.
    deadlines = [part for part in _as_list(removed.get("until", [])) if is_deadline(part)]
    conditions = [part for part in _as_list(line.get("until", [])) if not is_deadline(part)]
    if until := deadlines + conditions:
        own["until"] = until if len(until) > 1 else until[0]
    if "every" in line:  # likewise; a line cannot have both this parameter and that trigger
        return None if "every" in inherited else inherited | own | {"every": line["every"]}
    return inherited | own


def _replace_in_target(target: Any, name: str, removed_target: Any) -> Any:
    """Return a selector that does not name the removed line, or None if there is none."""
    if not isinstance(target, str):
        return target
    if "|" in target:
        alternatives = [_replace_in_target(each.strip(), name, removed_target) for each in target.split("|")]
        return "|".join(filter(None, alternatives)) or None
    prefixes, separator, union = target.rpartition(" of ")
    parts = _UNION_SEPARATOR.split(union)
    if name not in parts:
        return target
    stand_in = _simplify_target(removed_target)
    if len(parts) > 1:  # a union takes only single words
        words = [part for part in parts if part != name] + ([stand_in] if stand_in and " " not in stand_in else [])
        return prefixes + separator + " and ".join(dict.fromkeys(words))
    if prefixes.startswith("primary"):  # the removed line only kept a deposed primary from being chosen
        return _simplify_target(target)
    return prefixes + separator + stand_in if stand_in else None


def _simplify_target(target: Any) -> str:
    """Return a selector as one alternative that can stand in another selector: "primary" for "primary of others of old"."""
    text = " and ".join(target) if isinstance(target, list) else str(target or "").partition("|")[0].strip()
    return text.partition(" of ")[0] if text.startswith("primary") else text


def waits_for(line: Line, other: Line) -> bool:
    """Return whether an event of the other line starts this one."""
    return "name" in other and any(_mentions(text, other["name"]) for text in _as_list(line.get("when", [])))


def _mentions(condition: Any, name: str) -> bool:
    """Return whether a condition waits for the named line, or is a crash point on its nodes."""
    unquoted = str(condition).rpartition("'")[2]  # a log line may say anything
    nodes = unquoted.partition(" on ")[2].partition(" since ")[0].partition(" within ")[0]
    return name in _EVENT.findall(unquoted) or name in nodes.replace(",", " ").split()


def _has_ending_condition(line: Line) -> bool:
    """Return whether a condition may end the line's fault. A time in `until` only ends its repetitions."""
    return not all(map(is_deadline, _as_list(line.get("until", []))))


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def name_line(line: Line) -> str:
    """Name a line briefly: `partition of primary (old)`."""
    target = ", ".join(map(str, _as_list(line.get("target") or [])))
    text = f"{line['fault']} of {target}" if target else str(line["fault"])
    return f"{text} ({line['name']})" if "name" in line else text


def describe_relative_line(line: Line) -> str:
    """Describe a line in the words of its file: `partition of primary (old), when lag begins, after 0.2T, for 4T`."""
    parameters = [f"{key} {value}" for key, value in line.items() if key not in (*TIMING_KEYS, "name", "fault", "fallback", "target")]
    timing = [f"{key} {' or '.join(map(str, _as_list(line[key])))}" for key in ("at", "every", "when", "after") if key in line]
    endings = " or ".join(map(str, _as_list(line.get("until", []))))
    if endings:
        timing.append(f"until {endings}")
    if "for" in line:
        timing.append(f"for at most {line['for']}" if _has_ending_condition(line) else f"for {line['for']}")
    return ", ".join([name_line(line), *parameters, *timing])
