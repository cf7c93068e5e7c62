"""The faults panel: which faults were injected, which failed, what no fault could reach, and what stays damaged.

A verdict is only as strong as what the system was exposed to. The data is `coverage` in results.json, from `coverage.py`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from splitbrain.harness.check.timeline.operator_commands import COMMAND
from splitbrain.harness.clusters.backends.crash_states import format_crash_state
from splitbrain.harness.clusters.backends.damaged_files import DAMAGE_REMAINS, format_damaged_files
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.util.formatting import escape_line, format_name_list
from splitbrain.harness.report.panel import Panel, RunData


def panel(run: RunData) -> Iterable[Panel]:
    """Yield a panel with the fault coverage, and a section for files that stay damaged."""
    coverage = run.results.coverage
    nodes = run.results.names
    if lines := [
        *_describe_cluster(coverage),
        *_describe_fault_kinds(coverage),
        *_describe_gaps_and_aftermath(coverage),
        *_describe_test_strength(coverage),
    ]:
        yield Panel("Faults", lines)
    if damaged := coverage.get("damaged"):
        files = [f"{nodes.get(node, node)}  {escape_line(name)}" for node, names in damaged.items() for name in names]
        yield Panel("Damaged files", full=["Healing does not repair these files:", *files])
    if states := coverage.get("crash_states"):
        yield Panel("Crash states", full=[format_crash_state(state) for state in states])


def _describe_cluster(coverage: Mapping[str, Any]) -> Iterator[str]:
    if cluster := coverage.get("cluster"):
        yield f"cluster {cluster}"


def _describe_fault_kinds(coverage: Mapping[str, Any]) -> Iterator[str]:
    for kind, facts in (coverage.get("faults") or {}).items():
        if kind == COMMAND and facts["asked"]:  # commands have their own panel
            continue
        if facts.get("withheld"):
            yield f"{kind}: {facts['why']}"
            continue
        if not facts["possible"]:
            yield f"{kind}: cannot be injected here: {facts['why']}"
            continue
        mechanism_text = f" (by {facts['mechanism']})" if facts.get("mechanism") else ""
        counts = f"{facts['asked']} attempted, {facts['in_place']} verified, {facts['exercised']} exercised"
        yield f"{kind}{mechanism_text}: {counts}{_describe_failed_injections(facts)}"
        if intact := facts.get("left_whole"):
            yield f"{kind} did not affect the links of {format_exclusions(intact.items())}"
        if also_affected := facts.get("along"):
            yield f"{kind} also affected {format_name_list(also_affected)} (shared network namespace)"


def _describe_failed_injections(facts: Mapping[str, Any]) -> str:
    missed = facts["asked"] - facts["in_place"]
    return f" ({missed} not verified: {facts['why']})" if missed and facts["why"] else ""


def _describe_gaps_and_aftermath(coverage: Mapping[str, Any]) -> Iterator[str]:
    if without_clients := coverage.get("apart"):
        yield f"no client connected to {format_exclusions(without_clients.items())}"
    if unreachable := coverage.get("out_of_reach"):
        yield f"no fault could reach {format_exclusions((entry['name'], entry['why']) for entry in unreachable)}"
    if moved := coverage.get("primary_moved"):
        before, now = format_name_list(moved["before"]), format_name_list(moved["now"])
        yield f"the primary moved from {before} to {now}; healing a fault does not undo a failover"
    yield from (str(message) for message in coverage.get("idle_lines") or ())
    if damaged := coverage.get("damaged"):
        yield f"{DAMAGE_REMAINS}: {format_damaged_files(damaged)}"


def _describe_test_strength(coverage: Mapping[str, Any]) -> Iterator[str]:
    """Yield figures on how likely the run was to expose a bug: ok operations during faults, contended keys and primary changes."""
    power: dict[str, Any] = coverage.get("power") or {}
    for kind, nodes in (power.get("ok_per_node_during") or {}).items():
        yield f"ok ops during {kind}: " + ", ".join(f"{node} {count}" for node, count in nodes.items())
    if power:
        yield f"contended keys: {power['contended_keys']}, primary changes seen: {power['primary_changes']}"
