"""Reads from the folder of a finished run what a search keeps of it."""

from __future__ import annotations

from pathlib import Path

from splitbrain.harness.core.decisions.overload import measure_overload_s
from splitbrain.harness.core.events.cluster import Nodes
from splitbrain.harness.core.events.faults import EpisodeBegan, EpisodesEnded, FaultsRequested, Places
from splitbrain.harness.experiments.recorded_lines import drop_unused_names
from splitbrain.harness.experiments.reductions import read_node_roles
from splitbrain.harness.experiments.search.behaviour import extract_timed_features, read_log_lines
from splitbrain.harness.experiments.search.chains import observe_chains
from splitbrain.harness.experiments.search.composition import Moves
from splitbrain.harness.experiments.search.corpus import SearchRun
from splitbrain.harness.experiments.search.credit import credit_features, credit_steps
from splitbrain.harness.experiments.search.election_lines import learn_election_lines
from splitbrain.harness.experiments.search.episodes import observe_episodes
from splitbrain.harness.experiments.search.strategies import CHAINS, EPISODES, NextSchedule
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.assertions import list_unexercised_assertions
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.toml_file import load_toml


def observe_run(row: SearchRun, folder: Path, schedule: NextSchedule, moves: Moves | None) -> None:
    """Fill in the row's nodes, faults and features, the steps that caused those, and what later schedules can use."""
    events, history = read_events(folder / "events.jsonl"), read_history(folder / "history.jsonl")
    feature_times = extract_timed_features(folder, history, events)
    row.features, row.nodes = sorted(feature_times), read_node_roles(events)
    row.lines = drop_unused_names(load_toml(folder / "schedule.toml").get("line", [])) if (folder / "schedule.toml").is_file() else []
    row.unexercised = list_unexercised_assertions(folder)
    row.serving = list((events.first(Nodes) or Nodes([])).serving)
    row.overloaded_s = round(measure_overload_s(events), 1)
    requested = events.first(FaultsRequested) or FaultsRequested({})
    row.impossible = [kind for kind, request in requested.faults.items() if not request.possible]
    places = events.first(Places) or Places([], {})
    row.places = {place: places.tried.get(place, 0) for place in places.seen}
    if moves is None:
        return
    times = [feature_times[feature] for feature in row.features]
    # An episode or a chain includes the calm after it, so it gets no credit for what comes later.
    if schedule.strategy == EPISODES:
        row.steps = credit_features(observe_episodes(events, schedule.background), times, 0.0)
    elif schedule.strategy == CHAINS:
        faults_begin = events.phase_starts.get("fault", 0)
        row.steps = credit_features(observe_chains(schedule.steps, history.ops, faults_begin), times, 0.0)
    else:
        row.steps = credit_steps(schedule.steps, row.lines, times, moves.failover_s)
    summary = events.first(EpisodesEnded) or EpisodesEnded()
    row.left_out, row.failover_s = list(summary.left_out), summary.measured_failover_s or 0.0
    has_episodes = events.has(EpisodeBegan, EpisodesEnded)
    if schedule.strategy == EPISODES and row.is_decided and not has_episodes:  # on this cluster, the default is the mix
        row.left_out = list(moves.episodes)
    # A chain takes away the winner at the line that it has chosen. Its runs would make that line seem to come without a victory.
    if moves.episodes and schedule.strategy != CHAINS:
        row.election_lines = learn_election_lines(read_log_lines(folder, events), events, row.lines)
