"""Makes the copy of a log that is stored and judged.

The running campaign needs the real names, by which the relay finds a message. It may also learn only late that a word is data. So its own
log stays as it is, and each copy is masked as a whole. What was equal stays equal and what differed still differs, so the verdict is kept.
"""

from __future__ import annotations

import glob
from collections import defaultdict
from collections.abc import Iterator
from fnmatch import fnmatchcase
from functools import cache

from msgspec.structs import replace

from splitbrain.harness.apps.scenarios.cells import WORD
from splitbrain.harness.apps.scenarios.long_numbers import LONG_NUMBER, NumberMasker
from splitbrain.harness.apps.scenarios.origins import NameMasker
from splitbrain.harness.apps.scenarios.parts import OWN_PATHS
from splitbrain.harness.apps.verdict.facts import ANY, generalize_name
from splitbrain.harness.apps.verdict.roles import FAILURE, RETRY, says
from splitbrain.harness.core.decisions.sweep import Missed
from splitbrain.harness.store.trials import (
    Change,
    Injection,
    Message,
    Observation,
    Point,
    Recorded,
    Request,
    RequestGroup,
    ScenarioRecord,
    Shown,
    TableUse,
    TrialLog,
    TrialRecord,
    Value,
)


def mask_log(log: TrialLog, names: NameMasker) -> TrialLog:
    """Return a copy of a log without users' data in its names and numbers. `left_behind` stays, since the user must act on it."""
    return _LogMasker(log, names).mask()


def mask_problem(problem: str, names: NameMasker) -> str:
    """Mask why a recorded request is not tested, which may quote the numbers in which its replay differed."""
    return LONG_NUMBER.sub(ANY, names.mask_sentence(problem))


class _LogMasker:
    """Masks one log once."""

    def __init__(self, log: TrialLog, names: NameMasker) -> None:
        self._log = log
        self._names = names
        self._mask_name = cache(names.mask_name)
        changes = list(_list_changes(log))
        self._numbers = NumberMasker(changes)
        # `table` and `table.column`, as `ignore` and `varying` have them -> the same when masked
        missed_tables = (where.partition(" ")[2] for where in log.missed)
        self._places = {table: self._mask_name(table) for table in missed_tables}
        for _, change in changes:
            table = self._places[change.table] = self._mask_name(change.table)
            self._places |= {f"{change.table}.{column}": f"{table}.{self._mask_name(column)}" for column in ("", *change.values)}
        self._telling_paths = _find_telling_paths(log)

    def mask(self) -> TrialLog:
        log = self._log
        coverage = self._log.coverage
        return replace(
            log,
            scenarios=[self._mask_scenario(scenario) for scenario in log.scenarios],
            trials=[self._mask_trial(trial) for trial in log.trials],
            coverage=replace(coverage, not_reached=self._mask_cases(coverage.not_reached), not_tried=self._mask_cases(coverage.not_tried)),
            notes=[self._names.mask_sentence(note) for note in log.notes],
            cut_short=self._names.mask_sentence(log.cut_short),
            background=[self._mask_change(change) for change in log.background],
            missed={self._mask_missed(where): why for where, why in log.missed.items()},
            recorded=log.recorded and self._mask_recorded(log.recorded),
            uses=[self._mask_use(use) for use in log.uses if use.table in self._places],
            data=[masked for pattern in log.data for masked in self._mask_pattern(pattern)],
        )

    def _mask_use(self, use: TableUse) -> TableUse:
        return replace(
            use,
            table=self._mask_name(use.table),
            selected=list(map(self._mask_name, use.selected)),
            computed=list(map(self._mask_name, use.computed)),
            filtered=list(map(self._mask_name, use.filtered)),
            swapped=list(map(self._mask_name, use.swapped)),
        )

    def _mask_shown(self, shown: Shown, scenario: str) -> Shown:
        telling = self._telling_paths[scenario, shown.route]
        return replace(
            shown,
            route=self._names.mask_route(shown.route),
            parts={self._mask_path(path): part for path, part in shown.parts.items() if path in telling},
            tables=[(service, self._mask_name(table)) for service, table in shown.tables],
        )

    def _mask_path(self, path: str) -> str:
        return path if path in OWN_PATHS else self._mask_name(path)

    def _mask_missed(self, where: str) -> str:
        service, space, table = where.partition(" ")
        return service + space + self._mask_name(table)

    def _mask_cases(self, cases: list[Missed]) -> list[Missed]:
        return [replace(case, point=self._mask_name(case.point)) for case in cases]

    def _mask_recorded(self, recorded: Recorded) -> Recorded:
        groups = [
            RequestGroup(self._names.mask_route(group.route), group.count, self._mask_problem(group.problem)) for group in recorded.groups
        ]
        return replace(recorded, groups=groups, only=generalize_name(self._mask_name(recorded.only)))

    def _mask_problem(self, problem: str) -> str:
        return mask_problem(problem, self._names) if self._log.recorded else self._names.mask_sentence(problem)

    def _mask_title(self, scenario: str) -> str:
        """Mask a scenario's name if it was made from routes, and not written by the user."""
        return self._mask_name(scenario) if self._log.recorded else scenario

    def _mask_scenario(self, scenario: ScenarioRecord) -> ScenarioRecord:
        return replace(
            scenario,
            name=self._mask_title(scenario.name),
            points={step: [self._mask_point(point) for point in points] for step, points in scenario.points.items()},
            ignore=[masked for pattern in scenario.ignore for masked in self._mask_pattern(pattern)],
            accept={name if name in scenario.rules else self._mask_accepted(name): why for name, why in scenario.accept.items()},
            problem=self._mask_problem(scenario.problem),
            routes=[self._names.mask_route(route) for route in scenario.routes],
            varying=[self._places.get(place) or self._mask_name(place) for place in scenario.varying],
        )

    def _mask_accepted(self, name: str) -> str:
        """Mask the tables in a finding's name, so that a line that spells out a user still accepts the finding for that user."""
        kind, separator, tables = name.partition(": ")
        return kind + separator + self._mask_name(tables)

    def _mask_pattern(self, pattern: str) -> list[str]:
        """Return patterns of `ignore` that match the same places after masking as this one does before."""
        masked = self._mask_name(pattern)
        wanted = {new for old, new in self._places.items() if fnmatchcase(old.lower(), pattern.lower())}
        matched = {new for new in self._places.values() if fnmatchcase(new.lower(), masked.lower())}
        return [masked] if matched == wanted else sorted(map(glob.escape, wanted))

    def _mask_trial(self, trial: TrialRecord) -> TrialRecord:
        scenario = self._mask_title(trial.scenario)
        writes = {message.stale.write for message in trial.messages if message.stale}
        return replace(
            trial,
            scenario=scenario,
            name=trial.name.replace(trial.scenario, scenario, 1),
            injections=[self._mask_injection(injection) for injection in trial.injections],
            requests=[self._mask_request(request, trial.scenario) for request in trial.requests],
            messages=[self._mask_message(each, bool(each.stale) or at in writes) for at, each in enumerate(trial.messages)],
            quiet=self._mask_observation(trial.quiet, trial.scenario),
            deadline=self._mask_observation(trial.deadline, trial.scenario),
            final=self._mask_observation(trial.final, trial.scenario),
        )

    def _mask_injection(self, injection: Injection) -> Injection:
        return replace(injection, point=self._mask_point(injection.point), evidence=LONG_NUMBER.sub(ANY, injection.evidence))

    def _mask_request(self, request: Request, scenario: str) -> Request:
        text = self._names.mask_route(request.text) if self._log.recorded else request.text
        status, space, rest = request.shape.partition(" ")
        shape = status + space + self._mask_name(rest) if status.isdecimal() else self._mask_name(request.shape)
        return replace(request, text=text, shape=shape, shown=request.shown and self._mask_shown(request.shown, scenario))

    def _mask_message(self, message: Message, keeps_statement: bool) -> Message:
        return replace(
            message,
            point=self._mask_point(message.point),
            answer=LONG_NUMBER.sub(ANY, message.answer),  # Redis answers with a counter's value
            reads=[self._mask_name(table) for table in message.reads],
            writes=[self._mask_name(table) for table in message.writes],
            statement=self._mask_name(message.statement) if keeps_statement else "",
            keys=[],
            words=None,
            digest="",
        )

    def _mask_point(self, point: Point) -> Point:
        return replace(point, name=self._mask_name(point.name))

    def _mask_observation(self, observation: Observation | None, scenario: str) -> Observation | None:
        if observation is None or observation.changes is None:
            return observation
        probes = observation.probes and [self._mask_shown(probe, scenario) for probe in observation.probes]
        return replace(observation, changes=[self._mask_change(change) for change in observation.changes], probes=probes)

    def _mask_change(self, change: Change) -> Change:
        values = {self._mask_name(column): self._mask_value(change, column, value) for column, value in change.values.items()}
        without_ids = {self._mask_name(column): value for column, value in change.without_ids.items()}
        return replace(change, table=self._mask_name(change.table), values=values, without_ids=without_ids)

    def _mask_value(self, change: Change, column: str, value: Value) -> Value:
        if not isinstance(value, str):
            return self._numbers.mask_number(change, column, value)
        if says(FAILURE, value) or says(RETRY, value):  # the verdict reads these
            return value
        # Only a status is still readable. A user may have typed it, as the `state` of an address.
        return self._mask_name(value) if WORD.fullmatch(value) else value


def _list_changes(log: TrialLog) -> Iterator[tuple[str, Change]]:
    """Yield every change of a trial, with the name of its scenario."""
    for trial in log.trials:
        for observation in filter(None, (trial.quiet, trial.deadline, trial.final)):
            for change in observation.changes or ():
                yield trial.scenario, change


def _find_telling_paths(log: TrialLog) -> dict[tuple[str, str], set[str]]:
    """Return the paths at which the answers to some request differ, by scenario and route. The others are most of a page."""
    firsts: dict[tuple[str, int], Shown] = {}
    telling: dict[tuple[str, str], set[str]] = defaultdict(set)
    for trial in log.trials:
        probes = (trial.deadline and trial.deadline.probes) or ()
        for shown in (*filter(None, (request.shown for request in trial.requests)), *probes):
            first = firsts.setdefault((trial.scenario, shown.number), shown)
            telling[trial.scenario, shown.route].update(path for path, _ in first.parts.items() ^ shown.parts.items())
    return telling
