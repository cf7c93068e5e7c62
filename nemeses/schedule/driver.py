"""The interface between a run and its schedule: it builds the lines, their generator and workers, and reports what happened.

A line is one entry of the schedule (`line.py`), and a mix generates lines at random (`mix.py`). The harness may not import this package, so
it finds ScheduleDriver through an entry point. If both --schedule and --nemesis are given, the schedule wins, because a replay must not
have additional faults.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.clusters.backends.client_names import EFFECT as CLIENTS
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.faults import FaultRequest, IdleLine, Mechanism, OverlapMissed
from splitbrain.harness.core.generators import any_of
from splitbrain.harness.core.nemesis.fault import Fault, View, load_fault_class
from splitbrain.harness.core.nemesis.fault_gate import Clearance, judge_faults, load_faults
from splitbrain.harness.core.nemesis.schedule import EpisodeStage, ScheduleCluster, ScheduleRequest
from splitbrain.harness.core.op import FAIL, INVOKE, Op
from splitbrain.harness.core.protocols.checker_spec import Require
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.points import FAILED_CALL_EFFECT, OPTIONAL_POINT_EFFECT, SYNC_CALLS, list_point_effects
from splitbrain.harness.core.records.conditions import FaultCondition
from splitbrain.harness.core.settings.options import get_options
from splitbrain.harness.store.named_faults import list_named_faults, list_withheld_faults
from splitbrain.harness.store.plan import ANY_FAULT
from splitbrain.nemeses.schedule import blackout
from splitbrain.nemeses.schedule.client_sides import may_block_clients
from splitbrain.nemeses.schedule.conditions import required_facts
from splitbrain.nemeses.schedule.ending import ScheduleEnd, is_finite
from splitbrain.nemeses.schedule.episode_generator import EpisodeGenerator
from splitbrain.nemeses.schedule.episode_player import TYPICAL_EPISODE_T, EpisodePlayer, Slot, suggest_time_limit
from splitbrain.nemeses.schedule.episodes import Episode, list_features, list_missing_faults, list_uninstalled_episodes, read_episodes
from splitbrain.nemeses.schedule.expand import generate_schedule, serialize_faults
from splitbrain.nemeses.schedule.generator import ScheduleGenerator, schedule_generator, thread_name
from splitbrain.nemeses.schedule.line import Line, ScheduleContext, list_fallbacks, name_line, normalize_fault_name
from splitbrain.nemeses.schedule.node_selectors import simplify_selector
from splitbrain.nemeses.schedule.opening import min_time_limit
from splitbrain.nemeses.schedule.overlaps import find_missed_overlaps
from splitbrain.nemeses.schedule.place_tries import PlaceTries
from splitbrain.nemeses.schedule.point_triggers import PointTriggers
from splitbrain.nemeses.schedule.primary_needs import describe_primary_need
from splitbrain.nemeses.schedule.random_values import OneOf, alternatives
from splitbrain.nemeses.schedule.record import record_schedule
from splitbrain.nemeses.schedule.schedule_file import (
    SHIPPED_FOLDER,
    load_schedule,
    read_lines,
    read_recorded_calls,
    read_schedule,
    schedule_path,
)
from splitbrain.nemeses.schedule.service_faults import generate_service_lines
from splitbrain.nemeses.schedule.support import find_lacking_effects, find_unsupported_faults
from splitbrain.nemeses.schedule.total_outages import avoid_total_outages
from splitbrain.nemeses.schedule.worker import NemesisWorker

DEFAULT_MIX_NAMES = ("default", "all")  # values of --nemesis that mean the default mix
LEADERLESS_SCHEDULE = SHIPPED_FOLDER / "leaderless.toml"


class ScheduleDriver:
    """The schedule of one run. The constructor raises UsageError for an invalid fault, selector, time or condition.

    The attribute `asked` lists all faults of the schedule, and `loose` those that only a random mix or a search chose. `failover_hint` is
    advice for the user if the time limit is too short for a random schedule to provoke a failover.

    `lines` has first the schedule's own lines, and then those of its episodes. `episodes` names the episodes that will be played, and
    `left_out_episodes` maps the others to the faults that they lack. With `is_single_round`, the fault phase ends when each was played.
    With `ends_when_done`, it ends with the schedule's own lines. In both cases, `time_limit_s` is only the longest that it may take.

    `clearance` is the gate's decision on all known faults. `left_out` maps those that this schedule has to do without to the reason.
    `passed_over` does so for the unsupported ones that it does not depend on: those of mixes, episodes, and lines with a fallback.
    """

    def __init__(self, request: ScheduleRequest, cluster: ScheduleCluster) -> None:
        self.seed, self.time_limit_s, self.nodes = request.seed, request.time_limit_s, cluster.nodes
        self.untraced, self._tries = cluster.untraced, PlaceTries(request.tried_places)
        nemesis = [name for name in request.nemesis if name not in DEFAULT_MIX_NAMES]
        self.faults = load_faults([*request.own, *nemesis])
        fault_names = [load_fault_class(name)().name for name in nemesis]  # a name may be a user's file: ./frost.py:Frost
        path = schedule_path(request.schedule) if request.schedule else None
        self.clearance = self._judge(request, cluster, self._find_named_faults(request, nemesis, path))
        self._context = self._build_context(request, cluster, path)
        self.left_out: dict[str, str] = {}
        self.passed_over: dict[str, str] = {}
        wanted = [name for name in (*fault_names, *request.chosen, *(list_withheld_faults(path) if path else ())) if name in self.faults]
        self._note_left_out(wanted)
        self.left_out_episodes: dict[str, list[str]] = {}
        self._episodes_limit_s = request.round_limit_s or request.time_limit_s
        self._patience_s = request.time_limit_s
        self._end: ScheduleEnd | None = None
        self.ends_when_done = path is not None and self._has_end(path, request.finite_limit_s)
        if self.ends_when_done:
            self.time_limit_s = request.finite_limit_s
            self._context = self._context._replace(time_limit_s=self.time_limit_s)
        file_lines, episodes = self._read_request(request, cluster)
        self.is_single_round = bool(episodes and request.round_limit_s)
        self._is_one_failure = bool(request.episode)
        if self.is_single_round:
            self.time_limit_s = request.round_limit_s
            self._context = self._context._replace(time_limit_s=self.time_limit_s)
        episode_lines = [episode.parse_lines(self._context) for episode in episodes]
        self._own_lines = self._build_lines(request, cluster, fault_names, file_lines, episode_lines)
        self.lines = list(self._own_lines)
        self._slots: list[Slot] = []
        for episode, lines in zip(episodes, episode_lines, strict=True):
            self._slots.append(Slot(episode, len(self.lines), {}))
            self.lines += lines
        self.episodes = [episode.name for episode in episodes]
        self.is_shipped = path is not None and path.parent == SHIPPED_FOLDER
        self._is_written = path is not None and not self.is_shipped
        self.recorded_calls = read_recorded_calls(path) if path else ()
        needed_s = min_time_limit(request.failover_s)
        if cluster.is_copy and blackout.make_blackout(fault_names, self._context):
            needed_s += blackout.estimate_blackout_time(request.failover_s)
        too_short = not path and not request.lines and self.time_limit_s < needed_s
        self.failover_hint = f"--time-limit {math.ceil(needed_s)} leaves time for one, if failover is automatic" if too_short else ""
        active = [line for line in self.lines if not line.is_left_out]
        explicit = [*fault_names, *(line.fault for line in active if not line.loose)]
        self.asked: list[str] = list(dict.fromkeys([*explicit, *(line.fault for line in active), *self.left_out]))
        self.asked = self.asked or list(self.passed_over) or wanted  # the run must not pass as one for which no fault was requested
        self.loose = set(self.asked) - set(explicit) - (self.left_out.keys() & self.clearance.named)

    def _has_end(self, path: Path, limit_s: float) -> bool:
        """Return whether a schedule can be played to its end. The shipped ones, mixes and episodes fill the time that they are given."""
        if not limit_s or path.parent == SHIPPED_FOLDER or any(load_schedule(path).get(key) for key in ("mix", "episode", "otherwise")):
            return False
        try:
            lines = read_schedule(path, self._context._replace(time_limit_s=limit_s))
        except UsageError:  # a line repeats too often for this limit, or has a mistake that the next reading reports
            return False
        return bool(lines) and is_finite(lines, limit_s)

    def _find_named_faults(self, request: ScheduleRequest, nemesis: Sequence[str], path: Path | None) -> set[str]:
        """Return the faults that the user has asked for by name."""
        if ANY_FAULT in request.chosen:
            return set()
        if path is None:
            written = {load_fault_class(name)().name for name in nemesis if name not in request.chosen}
            written |= {str(line.get("fault")) for line in request.lines}
        else:
            written = list_named_faults(load_schedule(path), path)
        return {normalize_fault_name(name, self.faults) for name in written} - set(request.chosen)

    def _judge(self, request: ScheduleRequest, cluster: ScheduleCluster, named: set[str]) -> Clearance:
        """Pass all faults through the gate, so that mixes, episodes and fallbacks can choose among those that it permits."""
        unfit = {}
        for name in self.faults.keys() - named:
            if request.allowed and name not in request.allowed:
                unfit[name] = "it is not among the plan's allowed_faults"
            elif why := cluster.unpromised.get(self.faults[name].effect) or cluster.unpromised.get(name):
                unfit[name] = why
        unfit |= dict.fromkeys(request.excluded, "--nemesis leaves it out")
        unsupported = find_unsupported_faults(self.faults, cluster.mechanisms)
        self._without_mechanism = unsupported.keys() - unfit.keys()
        unfit |= unsupported
        return judge_faults(self.faults, cluster.hazards, named, unfit, find_lacking_effects(cluster.mechanisms))

    def _note_left_out(self, wanted: Iterable[str]) -> None:
        """Record which of these faults the gate has refused."""
        for name in wanted:
            if why := self.clearance.explain_refusal(name):
                self.left_out[name] = why

    def _note_refused_options(self, tables: Iterable[Mapping[str, Any]]) -> None:
        """Record the faults of these lines or kinds that the gate has refused, and likewise their fallbacks."""
        for table in tables:
            for option in (table.get("fault", ""), *list_fallbacks(table)):
                name = normalize_fault_name(option, self.faults)
                if name in self.clearance.withheld:
                    self._note_left_out([name])
                elif name in self.clearance.unsupported:
                    self.passed_over[name] = self.clearance.unsupported[name]
                else:
                    break

    def _leave_out_refused(self, line: Line) -> Line:
        """Mark a line that cannot or must not be injected. It is skipped when its turn comes, since other lines may wait for that."""
        if line.is_left_out:
            return line
        why = self.clearance.explain_refusal(line.fault, line.params)
        if not why:
            return line
        self.left_out[line.fault] = why
        return msgspec.structs.replace(line, is_left_out=True)

    def _build_context(self, request: ScheduleRequest, cluster: ScheduleCluster, path: Path | None) -> ScheduleContext:
        # A line that kills a web server is no consent to a mix that kills all nodes.
        is_named_by_lines = path is not None and "named" not in load_schedule(path)
        reserved = self.clearance.only_named.union(self.clearance.dangerous) if is_named_by_lines else frozenset()
        impossible = (self.faults.keys() - self.clearance.permitted.keys()) | reserved
        return ScheduleContext(
            self.faults,
            request.failover_s,
            self.time_limit_s,
            self.nodes,
            self.seed,
            frozenset(impossible),
            cluster.known,
            cluster.elections,
            reserved,
        )

    def _read_request(self, request: ScheduleRequest, cluster: ScheduleCluster) -> tuple[list[Line], list[Episode]]:
        """Return the lines and the episodes of a schedule file or of the default, or else the lines that were given as data."""
        if request.schedule:
            return self._read_file(schedule_path(request.schedule), cluster)
        if request.episode:
            return [], self._read_only_episode(request.episode)
        if any(name in DEFAULT_MIX_NAMES for name in request.nemesis):
            return self._read_default(request, cluster)
        return read_lines(request.lines, "", self._context), []

    def _read_only_episode(self, given: Mapping[str, Any]) -> list[Episode]:
        """Return the episode that was given as data, or none if the gate refuses its faults."""
        episode = Episode(given["name"], Path(given["name"]), given["line"], says=given["says"])
        self._note_refused_options(episode.tables)
        if missing := list_missing_faults(episode.parse_lines(self._context), self._context):
            self.left_out_episodes = {episode.name: missing}
            return []
        return [episode]

    def _read_default(self, request: ScheduleRequest, cluster: ScheduleCluster) -> tuple[list[Line], list[Episode]]:
        """Return the lines and episodes of `--nemesis default`. On a copy, a blackout comes early."""
        lines, episodes = self._read_file(SHIPPED_FOLDER / "default.toml", cluster)
        if not cluster.is_copy:
            return lines, episodes
        if episodes:
            return lines, blackout.advance_blackout(episodes, request.failover_s, self._episodes_limit_s)
        if line := blackout.make_blackout(self.faults, self._context):
            # It falls into the mix's quiet start, but is listed last: the mix's lines refer to each other by number.
            lines.append(msgspec.structs.replace(line, loose=True))
        return lines, []

    def _read_file(self, path: Path, cluster: ScheduleCluster) -> tuple[list[Line], list[Episode]]:
        """Return a file's lines and its playable episodes. If it has none of those, the file that it names in `otherwise` replaces it."""
        data, context = load_schedule(path), self._context
        features = list_features(cluster, self._episodes_limit_s, self.faults.keys() - context.impossible)
        uninstalled = cluster.hooks.difference(self.faults)  # an editable installation keeps the entry points that it began with
        read = read_episodes(data, path, context, features - uninstalled)
        listed = [episode for episode, _ in read]
        missing = {episode.path: list_missing_faults(lines, context) for episode, lines in read}  # files in two folders may share a name
        playable = [episode for episode in listed if not missing[episode.path]]
        if data.get("otherwise") and not (cluster.elections and playable):
            replacement = schedule_path(data["otherwise"], path.parent)
            if replacement == LEADERLESS_SCHEDULE:
                lines, episodes = self._read_file(replacement, cluster)
                return (lines, episodes) if episodes else self._read_file(SHIPPED_FOLDER / "mix.toml", cluster)
            if "episode" in load_schedule(replacement):
                raise UsageError(f"{path}: otherwise = {data['otherwise']!r} has episodes too", way_out='write otherwise = "mix"')
            return self._read_lines(replacement), []
        if data.get("episode") and not listed:
            raise UsageError(f"{path}: this system lacks what each of the episodes `requires`", way_out="use --nemesis default")
        self.left_out_episodes = {episode.name: missing[episode.path] for episode in listed if missing[episode.path]}
        self.left_out_episodes |= list_uninstalled_episodes(data, path, features, uninstalled)
        tables = [table for episode in listed for table in episode.tables]
        if path.parent == SHIPPED_FOLDER and "maintenance" not in cluster.hooks:  # a target without actions misses nothing
            tables = [table for table in tables if table["fault"] != "maintenance"]
        self._note_refused_options(tables)
        return self._read_lines(path), playable

    def _read_lines(self, path: Path) -> list[Line]:
        """Return a file's own lines and those of its mix."""
        lines, data = read_schedule(path, self._context), load_schedule(path)
        if unknown := [name for name in data.get("named", ()) if normalize_fault_name(name, self.faults) not in self.faults]:
            raise UsageError(f"{path}: named: unknown fault {unknown[0]!r}", way_out=f"available: {', '.join(sorted(self.faults))}")
        kinds = data["kind"] if "mix" in data else []
        self._note_refused_options([*data["line"], *kinds])
        return lines

    def _build_lines(
        self,
        request: ScheduleRequest,
        cluster: ScheduleCluster,
        fault_names: Sequence[str],
        requested: Sequence[Line],
        episode_lines: Sequence[Sequence[Line]],
    ) -> list[Line]:
        """Return the requested lines, with random ones for `fault_names` and for the other services."""
        faults, impossible, members = self.faults, self._context.impossible, cluster.members or len(self.nodes)
        timing = (request.interval_s, self.seed, request.failover_s)
        uses_default_mix = any(name in DEFAULT_MIX_NAMES for name in request.nemesis)
        lines = [self._leave_out_refused(line) for line in requested]
        # Add random lines for the faults named by --nemesis. They open with a failover only if there are no other lines.
        permitted = [name for name in fault_names if name not in impossible]
        if permitted and not request.schedule:
            generated = self._generate_lines(request, cluster, permitted, is_alone=not (lines or episode_lines))
            lines += [_ensure_selection(line, members) for line in generated]
        lines = [_ensure_selection(line, members) if line.loose and uses_default_mix else line for line in lines]
        if not request.schedule and not request.lines and not request.episode:
            used = dict.fromkeys(line.fault for line in chain(lines, *episode_lines))
            if "stop" not in fault_names:  # a service that ignores SIGTERM would outlast its turn, and go down during that of the next
                used.pop("stop", None)
            kinds = [faults[kind] for kind in used if kind not in impossible and kind not in cluster.hooks]
            # A round may end long before its limit, so each service gets its turn within the usual time.
            early_s = min(request.time_limit_s, self.time_limit_s)
            lines += generate_service_lines(cluster.services, kinds, *timing, early_s)
            lines += [line for line in generate_service_lines(cluster.services, kinds, *timing, self.time_limit_s) if line.at[0] >= early_s]
        return lines

    def _generate_lines(self, request: ScheduleRequest, cluster: ScheduleCluster, names: Sequence[str], is_alone: bool) -> list[Line]:
        """Return random lines for these faults. `is_alone` says that the schedule has no others."""
        first = blackout.make_blackout(names, self._context) if cluster.is_copy and is_alone else None
        delay_s = blackout.compute_blackout_time(self._context) if first else 0.0
        limit_s = self.time_limit_s - delay_s
        opens_with = names if cluster.elections and is_alone else []
        interval_s = request.interval_s
        if first and set(blackout.BLACKOUT_FAULTS).issubset(names):
            interval_s *= blackout.CRASH_SPACING
        lines = generate_schedule(names, self.faults, interval_s, self.seed, request.failover_s, limit_s, self.nodes, opens_with)
        if (cluster.members or len(self.nodes)) == 1:
            lines = serialize_faults(lines, self.faults, limit_s)
        else:
            lines = avoid_total_outages(lines, self.faults, limit_s)
        return [first, *blackout.postpone_lines(lines, delay_s)] if first else lines

    @property
    def effects(self) -> frozenset[str]:
        """The effects that the schedule's faults need. Some must be known before the cluster is created."""
        effects = frozenset(self.faults[kind].effect for kind in self.asked if kind in self.clearance.permitted)
        effects |= {need for line in self.lines for need in self.faults[line.fault].needs(line.params)}
        calls = [*self.recorded_calls, *_list_awaited_calls(line for line in self.lines if not line.is_optional)]
        calls += SYNC_CALLS if FAILED_CALL_EFFECT in effects and not self.recorded_calls else ()
        optional_calls = _list_awaited_calls(line for line in self.lines if line.is_optional)
        if calls:
            return effects | list_point_effects([*calls, *optional_calls], bool(self.recorded_calls))
        if optional_calls and not self.untraced:
            return effects | list_point_effects(optional_calls) | {OPTIONAL_POINT_EFFECT}
        return effects

    @property
    def place_episodes(self) -> list[str]:
        """The names of the episodes that wait for rare calls."""
        return [slot.episode.name for slot in self._slots if slot.episode.awaits_rare_calls(self._context)]

    @property
    def awaits_rare_calls(self) -> bool:
        """Whether a line waits for any file operation that a node seldom makes."""
        return any(line.awaits_rare_call for line in self.lines)

    @property
    def cuts_clients(self) -> bool:
        """Whether a fault may block the run's clients. If so, they must connect through the relay from the start."""
        return any(self.faults[line.fault].effect == CLIENTS or may_block_clients(line.params) for line in self.lines)

    @property
    def primary_need(self) -> str:
        """A description of the first line that cannot work unless the target names its primary; "" if there is none."""
        return describe_primary_need(self.lines)

    @property
    def commands(self) -> list[dict[str, Any]]:
        """The lines that run an operator's command: {"line" (from 1), "name", "target", and the command's parameters}."""
        return [
            {"line": index + 1, "name": line.name, "target": "|".join(map(_format_selector, alternatives(line.target))), **line.params}
            for index, line in enumerate(self.lines)
            if self.faults[line.fault].effect == "command"
        ]

    def describe_time_shortage(self) -> str:
        """Return a sentence if the time limit is probably too short for even one episode, or else ""."""
        episode_s = TYPICAL_EPISODE_T * self._context.failover_s
        if not self.episodes or self.is_single_round or self.time_limit_s >= episode_s:
            return ""
        shortage = f"an episode can take {episode_s:.0f} s here, so few or none will be completed within {self.time_limit_s:g} s"
        return f"{shortage}; all {len(self.episodes)} need about --time-limit {suggest_time_limit(episode_s * len(self.episodes))}"

    def strikes(self) -> list[dict[str, Any]]:
        """Return the first injection of each line, in the file format but without times. "instant" says that it takes no `for`.

        Selectors that mean the same number of nodes get the same name. Faults that are impossible with this many nodes are omitted.
        """
        injections = []
        for line in self.lines:
            fault, injection = self.faults[line.fault], line.injection(0)
            target = simplify_selector(injection.target, len(self.nodes))
            if target is not None and (len(self.nodes) > 1 or fault.effect != "links"):
                options = get_options(fault)
                params = {key: value for key, value in injection.params.items() if value != options[key].default}
                injections.append({"fault": line.fault, "target": target, **params, "instant": fault.instant})
        return injections

    def possible(self, mechanisms: Mapping[str, Mechanism]) -> dict[str, FaultRequest]:
        """Return, for each fault, whether this run can inject it and if not, why."""
        return {kind: self._describe_fault(kind, mechanisms) for kind in self.asked}

    def _describe_fault(self, kind: str, mechanisms: Mapping[str, Mechanism]) -> FaultRequest:
        is_possible = kind in self.clearance.permitted
        mechanism = mechanisms.get(self.faults[kind].effect) if is_possible else None
        return FaultRequest(
            possible=is_possible,
            why=self.left_out.get(kind) or self.clearance.explain_refusal(kind),
            mechanism=mechanism.name if mechanism else "",
            drawn=kind in self.loose,
            withheld=kind in self.clearance.withheld,
            lacking=kind in self._without_mechanism,
            danger=self.dangerous.get(kind, ""),
        )

    @property
    def dangerous(self) -> dict[str, str]:
        """The faults that will be injected although they endanger existing data -> what they could destroy."""
        return {kind: self.clearance.dangerous[kind] for kind in self.asked if kind in self.clearance.dangerous}

    @property
    def provokes(self) -> dict[str, list[FaultCondition]]:
        """For each fault of the schedule, the conditions that it is meant to provoke."""
        return {kind: list(self.faults[kind].provokes) for kind in self.asked if kind in self.clearance.permitted}

    def facts(self) -> set[tuple[str, Any]]:
        """Return the facts that the run must poll and pass to the generator, such as ("ready", node) or ("primary-changed", "")."""
        conditions = [each for line in self.lines for each in (*line.when, *line.until)]
        evidence = {(each, "") for line in self.lines for each in (line.after_evidence, line.linger_evidence) if each}
        return {(fact.what, fact.of) for fact in required_facts(conditions)} | evidence

    def threads(self) -> list[str]:
        """Return the names of the nemesis threads, one for each line."""
        return [thread_name(index) for index in range(len(self.lines))]

    def workers(self, plane: FaultPlane, view: View) -> dict[str, NemesisWorker]:
        """Return a worker for each thread, and create `triggers`, which the run must start if a line waits for a point."""
        active_faults: dict[int, Fault] = {}
        nodes_by_line: dict[str, list[str]] = {}
        self.triggers = PointTriggers(self._own_lines, plane, view._replace(struck=nodes_by_line), self.seed, self._tries)
        # Each episode has its own names for lines.
        scopes = [nodes_by_line] * len(self._own_lines)
        for slot in self._slots:
            scopes += [slot.nodes_by_line] * len(slot.episode.tables)
        return {
            thread: NemesisWorker(
                plane, self.clearance, view, active_faults, self.seed, scope, self.triggers.arrivals, self.triggers.announce
            )
            for thread, scope in zip(self.threads(), scopes, strict=True)
        }

    def generator(self, start_ns: int, end_ns: int) -> Any:
        """Return the generator of the schedule's operations for the fault phase (in nanoseconds since the run's start)."""
        own = self._generate_own(start_ns, end_ns)
        return any_of(own, EpisodeGenerator(end_ns)) if self._slots else own

    def make_end(self, start_ns: int, end_ns: int, requires: Iterable[Require]) -> ScheduleEnd:
        """With `ends_when_done`, return what provides the generator and knows when it is done. `requires` are the workload's."""
        self._end = ScheduleEnd(self._generate_own(start_ns, end_ns), requires, round(self._patience_s * 1e9))
        return self._end

    def _generate_own(self, start_ns: int, end_ns: int) -> ScheduleGenerator:
        instant = frozenset(name for name, fault in self.faults.items() if fault.instant)
        return schedule_generator(self._own_lines, instant, start_ns, end_ns)

    def make_player(self, stage: EpisodeStage) -> EpisodePlayer | None:
        """Return what plays the episodes through the generator and accounts for them, or None if the schedule has none."""
        if not self._slots and not self.left_out_episodes:
            return None
        if self._is_one_failure:  # measuring may repeat the first episode
            stage = stage._replace(measures_failover=False)
        triggers = self.triggers if any(line.point for line in self.lines) else None
        return EpisodePlayer(self._slots, self._context, stage, self.is_single_round, triggers)

    def recorded(self, ops: Iterable[Op], start_ns: int) -> str:
        """Return the text of schedule.toml: the faults that really happened."""
        is_all_named = not self.loose and self.clearance.named.issuperset(self.asked)
        return record_schedule(ops, start_ns, self.faults, None if is_all_named else self.clearance.named)

    def idle(self, ops: Iterable[Op]) -> list[IdleLine]:
        """Return an event for each line that never began, except those of a mix.

        A line with a crash point is marked `point`. It has not begun unless its fault was injected at that point. A line of the
        user's own file that was skipped each time is marked `skipped`.
        """
        ops = list(ops)
        injected = set()
        failures: dict[int, str] = {}
        for op in (op for op in ops if isinstance(op.value, dict) and "line" in op.value):
            index = op.value["line"]
            if not self.lines[index].point or op.type not in (INVOKE, FAIL):
                injected.add(index)
            elif op.type == FAIL and "point" in op.value:
                failures[index] = str(op.error)
        tried = {self.lines[index].fault for index in injected}  # the user has not written a shipped schedule, so only its faults matter
        never_tried = [
            IdleLine(
                index + 1,
                line.fault,
                self._idle_reason(index, line, failures.get(index, "")),
                point=bool(line.point) and not line.is_optional,
                name=line.name,
            )
            for index, line in enumerate(self.lines)
            if index not in injected
            and not line.loose
            and not line.is_left_out
            and not (self.is_shipped and line.fault in tried and self._is_late(line))
        ]
        if not self._is_written:
            return never_tried
        skipped = self._list_skipped_lines(ops)
        begun = injected - {entry.line - 1 for entry in skipped}
        return [*never_tried, *skipped, *self._list_blocked_repeats(begun)]

    def list_missed_overlaps(self, ops: Iterable[Op]) -> list[OverlapMissed]:
        """Return an event for each line of the user's own file that did not overlap the fault for which it had waited."""
        return list(find_missed_overlaps(self._own_lines, ops)) if self._is_written else []

    def _list_blocked_repeats(self, begun: Iterable[int]) -> list[IdleLine]:
        """Return the entries of `idle` for repeating lines whose fault never ends. They name no fault, since that was tried."""
        blocked = []
        for index in sorted(begun):
            line = self.lines[index]
            never_ends = line.lasts is None and not line.until and not self.faults[line.fault].instant
            if never_ends and len(line.at) > 1 and not line.loose:
                says = f"{name_line(index, line)} could not repeat: without `for`, its fault lasts until the end"
                blocked.append(IdleLine(index + 1, says=says))
        return blocked

    def _list_skipped_lines(self, ops: Sequence[Op]) -> list[IdleLine]:
        """Return the entries of `idle` for the lines without a crash point that were skipped whenever their turn came."""
        completions: dict[int, list[Op]] = {}
        for op in ops:
            if op.type != INVOKE and isinstance(op.value, dict) and "line" in op.value:
                completions.setdefault(op.value["line"], []).append(op)
        skipped = []
        for index, attempts in sorted(completions.items()):
            line = self.lines[index]
            if not line.loose and not line.point and all(op.value.get("result") == "skipped" for op in attempts):
                says = f"{name_line(index, line)} was skipped: {attempts[0].error}"
                skipped.append(IdleLine(index + 1, line.fault, says, skipped=True))
        return skipped

    def _is_late(self, line: Line) -> bool:
        """Return whether a line waits for nothing but a time beyond the time limit."""
        return not line.point and not line.when and not (line.at and min(line.at) < self.time_limit_s)

    def _idle_reason(self, index: int, line: Line, failure: str) -> str:
        if self.is_shipped and self._is_late(line):
            return f"the fault {line.fault} did not fit into --time-limit {self.time_limit_s:g}"
        if line.is_optional:  # a replay may have dozens of them
            return f"{name_line(index, line)} did not reach `{line.when[0].text}`"
        description = name_line(index, line)
        if line.point:
            outcome = f"its fault was not injected there: {failure}" if failure else self.triggers.misses.get(index, "it was never armed")
            return f"{description} waited in vain for `{line.when[0].text}`: {outcome}"
        if line.when:
            first, last = line.window
            awaited_s = min(last, self._end.length_s or last) if self._end else last
            window_text = f" between {first:g} s and {awaited_s:g} s" if first > 0 or last < self.time_limit_s else ""
            if self._end and awaited_s >= self.time_limit_s:
                window_text = f"{window_text or f' in {self.time_limit_s:g} s'}; a higher --time-limit waits longer"
            return f"{description} waited for {' or '.join(each.text for each in line.when)}, which did not happen{window_text}"
        if line.at and min(line.at) < self.time_limit_s:
            return f"{description} was due at {min(line.at):g} s, but the fault phase had already ended"
        at = f" at {min(line.at):g} s," if line.at else ""
        return f"{description} was due{at} after the time limit of {self.time_limit_s:g} s"


def _list_awaited_calls(lines: Iterable[Line]) -> list[str]:
    return [call for line in lines if line.point for call in line.point.point.calls]


def _ensure_selection(line: Line, node_count: int) -> Line:
    """Replace a generated line's selector by "one" if it would select nothing, such as a minority of two nodes."""
    targets = tuple("one" if node_count and simplify_selector(each, node_count) is None else each for each in alternatives(line.target))
    return msgspec.structs.replace(line, target=OneOf(targets) if isinstance(line.target, OneOf) else targets[0])


def _format_selector(target: Any) -> str:
    return ", ".join(map(str, target)) if isinstance(target, list) else str(target)
