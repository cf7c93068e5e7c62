"""Generates smaller variants of a run: fewer faults, shorter faults, less load, fewer nodes, simpler SQL.

One two-second partition is easier to understand than eleven faults in a minute. Variants that remove the most come first. The input is a
recorded schedule. Each of its *lines* is one fault, with the keys `fault` (its kind), `at` and `for` (its start and duration), `target`
(the selected nodes) and, for links, `shape` and `pairs`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.protocols.varied_sql import SQL, HasVariedSql
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.experiments.relative_lines import describe_relative_line
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target

MIN_FAULT_S, MIN_RATE = 0.2, 20.0
SINGLE_NODE_FAULTS = ("kill", "restart", "stop", "pause", "power", "clock", "clients")  # faults that need no second node
Line = Mapping[str, Any]


class EpisodeCase(NamedTuple):
    """An episode of a test case, with the lines that are left of it."""

    name: str
    lines: Sequence[Line]


class ShrinkCase(NamedTuple):
    """A test case to shrink: a plan and its schedule lines.

    If it `is_relative`, its lines are not recorded ones, it may have `episodes`, and `relative_cases.py` reduces it.
    """

    plan: Plan
    lines: Sequence[Line]
    episodes: Sequence[EpisodeCase] = ()
    is_relative: bool = False

    @property
    def all_lines(self) -> list[Line]:
        """Its own lines, and those of its episodes."""
        return [*self.lines, *(line for episode in self.episodes for line in episode.lines)]

    def with_changes(self, lines: Sequence[Line] | None = None, **settings: Any) -> ShrinkCase:
        """Return a copy with other schedule lines or plan settings."""
        plan = msgspec.structs.replace(self.plan, **settings)
        return self._replace(plan=plan, lines=self.lines if lines is None else _drop_lost_causes(lines))


class Variant(NamedTuple):
    """A smaller case, with a description of the reduction."""

    what: str
    case: ShrinkCase


def parse_schedule_time(text: Any) -> float:
    """Parse a time from a recorded schedule ("1902ms", "1.9s" or 2) into seconds."""
    word = str(text)
    return float(word[:-2]) / 1000 if word.endswith("ms") else float(word.removesuffix("s"))


def _drop_lost_causes(lines: Sequence[Line]) -> list[Line]:
    """Let the crash points that a removed line had armed ("... since NAME ends") wait from the start."""
    names = {line.get("name") for line in lines}

    def detach(when: str) -> str:
        words = when.rsplit(" ", 3)
        return words[0] if len(words) == 4 and words[1] == "since" and words[2] not in names else when

    return [{**line, "when": detach(line["when"])} if isinstance(line.get("when"), str) else line for line in lines]


def read_node_roles(events: Events) -> dict[str, str]:
    """Return the role of each node of a run. A target may have more nodes than the plan counts."""
    at_start = events.first(Nodes) or Nodes([])
    return {node: at_start.roles.get(node, "node") for node in at_start.nodes}


def simplify_line(line: Line, nodes: Sequence[str]) -> dict[str, Any]:
    """Simplify a recorded line: round times to a tenth of a second, and drop a list of pairs that just isolates the selected nodes."""
    simplified = dict(line)
    for key in ("at", "for"):
        if key in simplified:
            simplified[key] = f"{max(0.1 if key == 'for' else 0.0, round(parse_schedule_time(simplified[key]), 1)):g}s"
    selected = simplified.get("target") or []
    isolating_pairs = {(a, b) for a in selected for b in nodes if b not in selected} | {
        (b, a) for a in selected for b in nodes if b not in selected
    }
    if simplified.get("shape") == "custom" and isolating_pairs and {(a, b) for a, b in simplified.get("pairs", ())} == isolating_pairs:
        del simplified["shape"], simplified["pairs"]
    if isinstance(selected, list) and len(selected) == 1:
        simplified["target"] = selected[0]
    return simplified


def remove_faults(case: ShrinkCase) -> Iterator[Variant]:
    """Yield variants with each half of the faults, then variants without one fault, starting from the last."""
    lines, count = list(case.lines), len(case.lines)
    if count > 3:
        yield Variant("the first half of the faults", case.with_changes(lines[: count // 2]))
        yield Variant("the second half of the faults", case.with_changes(lines[count // 2 :]))
    for i in reversed(range(count)):
        yield Variant(f"no {describe_fault_line(lines[i])}", case.with_changes([*lines[:i], *lines[i + 1 :]]))


def shorten_faults(case: ShrinkCase) -> Iterator[Variant]:
    """Yield variants in which one fault lasts half as long."""
    for i, line in enumerate(case.lines):
        half = parse_schedule_time(line.get("for", 0)) / 2
        if half >= MIN_FAULT_S:
            halved = {**line, "for": f"{half:.1f}s"}
            yield Variant(
                f"{describe_fault_line(halved)} instead of {2 * half:.1f} s",
                case.with_changes([*case.lines[:i], halved, *case.lines[i + 1 :]]),
            )


def trim_idle_time(case: ShrinkCase) -> Iterator[Variant]:
    """Yield variants in which the faults start earlier, the run ends soon after them, or the healthy phase is shorter."""
    if all("at" in line for line in case.lines):  # nobody knows when a crash point comes
        yield from _trim_fault_phase(case)
    if case.plan.healthy > 1.0:
        yield Variant("1 s before the faults begin", case.with_changes(healthy=1.0))


def _trim_fault_phase(case: ShrinkCase) -> Iterator[Variant]:
    # Leave one second before the first fault, and one after the last.
    shift_s = min((parse_schedule_time(line["at"]) for line in case.lines), default=0.0) - 1.0
    if shift_s >= 1.0:
        moved = [{**line, "at": f"{parse_schedule_time(line['at']) - shift_s:.1f}s"} for line in case.lines]
        yield Variant(f"all faults {shift_s:.1f} s earlier", case.with_changes(moved, time_limit=max(1.0, case.plan.time_limit - shift_s)))
    end_s = max((parse_schedule_time(line["at"]) + parse_schedule_time(line.get("for", 0)) for line in case.lines), default=0.0) + 1.0
    if end_s + 1.0 < case.plan.time_limit:
        yield Variant(f"{end_s:.1f} s instead of {case.plan.time_limit:g} s", case.with_changes(time_limit=round(end_s, 1)))


def reduce_load(case: ShrinkCase, nodes: int) -> Iterator[Variant]:
    """Yield a variant with half the clients, and one with half the operation rate."""
    threads = case.plan.threads(nodes)
    if threads > 2:
        yield Variant(f"{format_count(threads // 2, 'client')} instead of {threads}", case.with_changes(concurrency=str(threads // 2)))
    if case.plan.rate / 2 >= MIN_RATE:
        yield Variant(f"{case.plan.rate / 2:g} operations per second", case.with_changes(rate=case.plan.rate / 2))


def simplify_sql(case: ShrinkCase) -> Iterator[Variant]:
    """Yield variants with plain SQL, and then without one of the run's SQL variants."""
    if SQL in case.plan.target_options and isinstance(target := make_target(case.plan), HasVariedSql):
        for description, option in target.simplify_sql():
            yield Variant(description, case.with_changes(target_options={**case.plan.target_options, SQL: option}))


def remove_nodes(case: ShrinkCase, min_nodes: int) -> Iterator[Variant]:
    """Yield variants with only the first 1, 3 or 5 nodes, unless a fault selects a removed node without selecting all nodes."""
    plan = case.plan
    for count in (1, 3, 5):
        if (
            plan.attach
            or not min_nodes <= count < plan.nodes
            or (count == 1 and any(line["fault"] not in SINGLE_NODE_FAULTS for line in case.lines))
        ):
            continue
        kept_nodes = {f"n{number}" for number in range(1, count + 1)}
        if all(set(_list_selected_nodes(line)) <= kept_nodes or len(_list_selected_nodes(line)) == plan.nodes for line in case.lines):
            lines = [_restrict_to_nodes(line, kept_nodes) for line in case.lines]
            yield Variant(f"{format_count(count, 'node')} instead of {plan.nodes}", case.with_changes(lines, nodes=count))


def _list_selected_nodes(line: Line) -> Sequence[str]:
    target = line.get("target") or []
    return [target] if isinstance(target, str) else target


def _restrict_to_nodes(line: Line, kept_nodes: set[str]) -> Line:
    if isinstance(line.get("target"), list):
        line = {**line, "target": [node for node in line["target"] if node in kept_nodes]}
    if "pairs" not in line:
        return line
    endpoints = kept_nodes | {"all clients"} | {f"clients of {node}" for node in kept_nodes}
    return {**line, "pairs": [pair for pair in line["pairs"] if endpoints.issuperset(pair)]}


def describe_fault_line(line: Line) -> str:
    """Describe a fault briefly, such as `partition of n1 at 1.9 s for 2.4 s`."""
    selected = ", ".join(_list_selected_nodes(line))
    duration_text = f" for {parse_schedule_time(line['for']):.1f} s" if "for" in line else ""
    when = line.get("when") or f"at {parse_schedule_time(line['at']):.1f} s"
    stall_text = "".join(f" with {key} = {line[key]}" for key in ("stall", "hold_syncs") if key in line)
    return f"{line['fault']}{f' of {selected}' if selected else ''} {when}{duration_text}{stall_text}"


def list_case_faults(case: ShrinkCase) -> list[str]:
    """Describe each fault of a case on a line of its own, below the name of its episode."""
    texts = list(map(describe_relative_line if case.is_relative else describe_fault_line, case.lines))
    for episode in case.episodes:
        texts += [f"again and again, from the episode {episode.name}:", *(f"  {describe_relative_line(line)}" for line in episode.lines)]
    return texts


def describe_case(case: ShrinkCase) -> str:
    """Describe a case in one line."""
    plan = case.plan
    load = f"{format_count(plan.threads(plan.nodes), 'client')}, {plan.rate:g} operations per second"
    sql = f", sql={plan.target_options[SQL]}" if SQL in plan.target_options else ""
    faults = f"{format_count(len(case.all_lines), 'fault')}{', repeated for' if case.episodes else ' in'} {plan.time_limit:g} s"
    return f"{faults}, {format_count(plan.nodes, 'node')}, {load}{sql}"
