"""Says what a search has tried and what it has not, so that "no anomaly was found" is not taken for more than it means."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from splitbrain.harness.core.nemesis.fault import load_fault_class
from splitbrain.harness.core.settings.registry import list_registered
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.experiments.search.chains import CHAIN
from splitbrain.harness.experiments.search.composition import DEFAULT_NAMES, Moves
from splitbrain.harness.experiments.search.episodes import MEMBERSHIP_EPISODE
from splitbrain.harness.experiments.search.loop import SearchLoop
from splitbrain.harness.run.preflight.fault_notices import EFFECTS_NEEDING_OWN_NODES

# A command needs a line in a schedule, and the others change a copy for good.
UNSEARCHABLE_FAULTS = frozenset({"command", "address_change", "compose_down", "host_restart", "log_recycling", "release"})
MAX_LISTED = 10


def describe_coverage(loop: SearchLoop) -> Iterator[str]:
    """Yield the lines of the summary. Only runs with a verdict count. The lines quote the system's own text, unescaped."""
    if len(loop.workloads) > 1:
        counts = Counter(run.workload or loop.search.plan.workload for run in loop.corpus.runs if run.is_decided)
        yield f"runs with a verdict, by workload: {', '.join(f'{name} {counts[name]}' for name in loop.workloads)}"
    if (moves := loop.chooser.moves) is not None:
        if loop.chooser.episodes:
            yield from _describe_chains(loop)
        yield from _describe_untried(loop, moves)
    if tries := loop.corpus.count_place_tries():
        tried = sum(count > 0 for count in tries.values())
        yield f"nodes were crashed at {tried} of the {format_count(len(tries), 'rare file operation')} seen"
    if unexercised := loop.corpus.list_unexercised():
        more = f", and {len(unexercised) - MAX_LISTED} more" if len(unexercised) > MAX_LISTED else ""
        yield f"assertions that never held: {', '.join(map(repr, unexercised[:MAX_LISTED]))}{more}"
    if overloads := [run.overloaded_s for run in loop.corpus.runs if run.overloaded_s]:
        extent = f"{len(overloads)} of {format_count(len(loop.corpus.runs), 'run')}, for up to {max(overloads):.0f} s"
        yield f"the machine was overloaded in {extent}: the outage figures of those times describe the machine, not the system"


def _describe_chains(loop: SearchLoop) -> Iterator[str]:
    if loop.chooser.no_points:  # that has been said
        return
    learned = loop.chooser.election_lines
    if not learned:
        yield "no faults at log lines: no line of the nodes' output has repeatedly accompanied a change of primary"
        return
    hits = sum(step.fault == CHAIN and step.struck for run in loop.corpus.runs if run.is_decided for step in run.steps)
    best = ", ".join(f"{lines[0].text!r} ({role})" for role, lines in learned.items())
    yield f"{format_count(hits, 'election')} disturbed at log lines, such as {best}"


def _find_impossible_faults(loop: SearchLoop, moves: Moves) -> set[str]:
    """Return the faults that a longer search would not try either."""
    impossible = {kind for run in loop.corpus.runs for kind in run.impossible}
    if loop.search.plan.is_borrowed:
        impossible |= {kind for kind in list_registered("faults") if load_fault_class(kind).effect in EFFECTS_NEEDING_OWN_NODES}
    injected = {line["fault"] for run in loop.corpus.runs for line in run.lines}
    return (impossible & moves.faults) - injected


def _describe_untried(loop: SearchLoop, moves: Moves) -> Iterator[str]:
    tried = {step.traits[0] for run in loop.corpus.runs if run.is_decided for step in run.steps}
    playable = loop.chooser.episodes
    if episodes := [name for name in playable if name not in tried]:
        yield f"episodes not yet completed in a run with a verdict: {', '.join(episodes)}"
    if playable and (left_out := [name for name in moves.episodes if name not in playable]):
        yield f"episodes whose faults this cluster lacks: {', '.join(left_out)}"
    if impossible := _find_impossible_faults(loop, moves):
        yield f"faults that cannot be injected here: {', '.join(sorted(impossible))}"
    possible = moves._replace(moves=[move for move in moves.moves if move.drawn[0]["fault"] not in impossible])
    if untried := [move.name for move in possible.moves if move.name not in tried]:
        if not playable:
            yield f"not yet tried in a composed run with a verdict: {', '.join(untried)}"
        elif faults := sorted(possible.faults - {line["fault"] for run in loop.corpus.runs if run.is_decided for line in run.lines}):
            yield f"faults not yet tried in a run with a verdict: {', '.join(faults)}"
    if not DEFAULT_NAMES.isdisjoint(loop.search.plan.nemesis):
        injected = {line["fault"] for run in loop.corpus.runs for line in run.lines}
        if MEMBERSHIP_EPISODE in playable:
            injected.add("membership")
        others = sorted(set(list_registered("faults")) - moves.faults - injected - UNSEARCHABLE_FAULTS)
        # Some of them would destroy an attached system's data, so nothing invites the user to add them there.
        label = "faults that were left out" if loop.search.plan.is_borrowed else "tried only if named, as in --nemesis default,FAULT"
        yield f"{label}: {', '.join(others)}"
