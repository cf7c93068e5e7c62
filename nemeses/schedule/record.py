"""Writes what really happened in a run as a schedule, with absolute times, concrete nodes and the exact blocked pairs.

A schedule that says "primary" would affect a different node next time, whereas one with n2 at 12.43 s repeats the finding. Only the
history's nemesis operations are used, so that a killed run gets its schedule too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from splitbrain.harness.check.timeline.intervals import get_line_name, has_killed_nodes
from splitbrain.harness.clusters.backends.client_names import involves_clients
from splitbrain.harness.core.nemesis.fault import Fault
from splitbrain.harness.core.op import FAIL, INVOKE, Op
from splitbrain.harness.core.settings.durations import LIMITS, format_time, parse_seconds
from splitbrain.harness.core.settings.options import get_options


def record_schedule(ops: Iterable[Op], start_ns: int, faults: Mapping[str, Fault], named: Collection[str] | None = None) -> str:
    """Return the text of a schedule.toml with the injections that took effect or may have. Times count from `start_ns`.

    `named` has the faults that the user asked for by name, or is None if the user asked for each of the lines.
    """
    import tomli_w

    lines: dict[int, dict[str, Any]] = {}  # history index of an injection -> its line
    names: dict[int, str] = {}  # the same -> the name that the user gave it
    pending: dict[int | str, Op] = {}  # nemesis process -> its open invocation
    for op in ops:
        if op.is_client:
            continue
        if op.type == INVOKE:
            pending[op.process] = op
            if op.f == "heal":  # a fault lasts until its heal begins; the heal's duration is measured again in the replay
                _set_duration(lines, op.value, op.time)
            continue
        invoke = pending.pop(op.process, None)
        if invoke is None:
            continue
        if op.f != "heal" and op.f in faults and isinstance(op.value, dict) and (op.type != FAIL or _has_run(op)):
            lines[invoke.index] = _injection_to_line(invoke, op, start_ns, faults[op.f])
            names[invoke.index] = get_line_name(invoke.value)
    for line in lines.values():
        _arm_by_cause(line, lines)
    uses = Counter([*names.values(), *(line.get("name") for line in lines.values())])
    for index, name in names.items():
        if name and uses[name] == 1:  # two lines cannot have the same name
            lines[index].setdefault("name", name)
    ordered = [lines[index] for index in sorted(lines)]  # in the order in which they began
    for line in ordered:
        line.pop("began_ns")
    if named is None:
        return tomli_w.dumps({"line": ordered})
    return tomli_w.dumps({"named": sorted({line["fault"] for line in ordered} & set(named)), "line": ordered})


def _has_run(failed: Op) -> bool:
    """Return True if a failed operation may have had an effect: a command that did run, or a stop that had to kill."""
    evidence = failed.value.get("evidence") or {}
    return has_killed_nodes(evidence) if failed.f == "stop" else bool(evidence.get("ran"))


def _injection_to_line(invoke: Op, completion: Op, start_ns: int, fault: Fault) -> dict[str, Any]:
    """Return the schedule line that repeats an injection, with only the parameters that differ from the defaults.

    The extra key "began_ns" is for computing the duration; the caller removes it.
    """
    options = get_options(fault)
    defaults = {key: option.default for key, option in options.items()}
    times = [key for key, option in options.items() if option.is_time]
    defaults |= {key: parse_seconds(defaults[key], 1.0, key, signed=True) for key in times if defaults[key]}  # no default is given in T
    evidence = completion.value.get("evidence")
    # random choices that the fault made during the injection
    sampled = (evidence.get("replay") or {}) if isinstance(evidence, dict) else {}
    given = {**(completion.value.get("params") or {}), **sampled}
    params = {key: value for key, value in given.items() if value != defaults.get(key)}
    for key in times:
        if key in params:
            params[key] = format_time(params[key])
    line = {
        "at": format_time(max(0, invoke.time - start_ns) / 1e9),
        "fault": invoke.f,
        "target": completion.value.get("nodes") or completion.value.get("target") or "",
    }
    for name in LIMITS:
        if isinstance(invoke.value, dict) and f"{name}_s" in invoke.value:
            line[name] = format_time(invoke.value[f"{name}_s"])
    # With --via, the fault `clients` cuts links between proxies and servers. Those follow from its target too.
    cuts_proxies = fault.effect == "clients" and not involves_clients(completion.value.get("pairs") or ())
    # Replace a shape by the exact pairs that it blocked. A delay or reset of the clients' links, in a run by URL, follows from its target.
    if (pairs := completion.value.get("pairs")) and (fault.of_clients or not involves_clients(pairs)) and not cuts_proxies:
        exact = {"pairs": [list(pair) for pair in pairs]}
        timeout = {key: params[key] for key in times if key in params}  # the pairs replace the other parameters of a shape
        params = {"shape": "custom", **exact, **timeout} if "shape" in options else {**params, **exact}
    if point := completion.value.get("point"):  # the same call of the same node, instead of the same time
        del line["at"]
        timing = {"when": f"{point['when']} on {point['node']}", "from": format_time(point["armed_s"]), "times": 1, "since": point["since"]}
        if "place" in point:  # another node may lead in the replay, or a fix may have removed that call
            timing["optional"] = True
        line = {**timing, **({"after": format_time(point["held_s"])} if point["held_s"] else {}), **line}
    if completion.type == FAIL and invoke.f == "stop":  # it has killed its nodes, and started them again without a heal
        params |= {"force": True, "for": format_time((completion.time - invoke.time) / 1e9)}
    return {**line, **params, "began_ns": invoke.time}


def _arm_by_cause(line: dict[str, Any], lines: Mapping[int, dict[str, Any]]) -> None:
    """Let a point be armed by the same fault as in the run, if that is recorded too. A time could miss the node's start-up."""
    cause = line.pop("since", None)
    if cause and cause["of"] in lines:
        name = lines[cause["of"]].setdefault("name", f"fault{cause['of']}")
        line["when"] += f" since {name} {cause['event']}"
        del line["from"]


def _set_duration(lines: dict[int, dict[str, Any]], heal_value: Any, time: int) -> None:
    """Set the duration of the lines that a heal ends. `heal_value["of"]` is the history index of one injection, or "all"."""
    healed = heal_value.get("of") if isinstance(heal_value, dict) else None
    for index, line in lines.items():
        if healed in (index, "all") and "for" not in line:
            line["for"] = format_time((time - line["began_ns"]) / 1e9)
