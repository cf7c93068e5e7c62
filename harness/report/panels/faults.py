"""The faults panel: which faults were injected, which failed, what no fault could reach, and what stays damaged.

A verdict is only as strong as what the system was exposed to. The data is `coverage` in results.json, from `coverage.py`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from splitbrain.harness.called import in_short, some
from splitbrain.harness.judge.commands import COMMAND
from splitbrain.harness.planes.damaged_files import STAY, in_words
from splitbrain.harness.report.panel import Panel, RunData
from splitbrain.harness.words import printable


def panel(run: RunData) -> Iterable[Panel]:
    """Yield a panel with the fault coverage, and a section for files that stay damaged."""
    coverage, nodes = run.results.coverage, run.results.nodes
    if lines := [*_where(coverage), *_kinds(coverage), *_around(coverage), *_power(coverage)]:
        yield Panel("Faults", lines)
    if damaged := coverage.get("damaged"):
        files = [f"{nodes.get(node, node)}  {printable(name)}" for node, names in damaged.items() for name in names]
        yield Panel("Damaged files", full=["No heal mends them:", *files])


def _where(coverage: Mapping[str, Any]) -> Iterator[str]:
    if where := coverage.get("cluster"):
        yield f"cluster {where}"


def _kinds(coverage: Mapping[str, Any]) -> Iterator[str]:
    for kind, facts in (coverage.get("faults") or {}).items():
        if kind == COMMAND and facts["asked"]:  # commands have their own panel
            continue
        if not facts["possible"]:
            yield f"{kind}: cannot be made here: {facts['why']}"
            continue
        how = f" (by {facts['mechanism']})" if facts.get("mechanism") else ""
        counts = f"{facts['asked']} tried, {facts['in_place']} in place by probe, {facts['exercised']} exercised"
        yield f"{kind}{how}: {counts}{_missed(facts)}"
        if intact := facts.get("left_whole"):
            yield f"{kind} left whole the links of {in_short(intact.items())}"
        if also_affected := facts.get("along"):
            yield f"{kind} also struck {some(also_affected)}: one network with others"


def _missed(facts: Mapping[str, Any]) -> str:
    missed = facts["asked"] - facts["in_place"]
    return f" ({missed} not: {facts['why']})" if missed and facts["why"] else ""


def _around(coverage: Mapping[str, Any]) -> Iterator[str]:
    if without_clients := coverage.get("apart"):
        yield f"no client talked to {in_short(without_clients.items())}"
    if unreachable := coverage.get("out_of_reach"):
        yield f"no fault could reach {in_short((each['name'], each['why']) for each in unreachable)}"
    if moved := coverage.get("primary_moved"):
        yield f"the primary is {some(moved['now'])} now, and was {some(moved['before'])}: a failover stays when its fault is over"
    yield from (str(says) for says in coverage.get("idle_lines") or ())
    if damaged := coverage.get("damaged"):
        yield f"{STAY}: {in_words(damaged)}"


def _power(coverage: Mapping[str, Any]) -> Iterator[str]:
    """Yield figures on how likely the run was to expose a bug: ok operations during faults, contended keys and primary changes."""
    power: dict[str, Any] = coverage.get("power") or {}
    for kind, nodes in (power.get("ok_per_node_during") or {}).items():
        yield f"ok ops during {kind}: " + ", ".join(f"{node} {count}" for node, count in nodes.items())
    if power:
        yield f"contended keys: {power['contended_keys']}, primary changes seen: {power['primary_changes']}"
