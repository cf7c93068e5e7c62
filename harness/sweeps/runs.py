"""A whole sweep of crash points: its run, the grouping of failures into findings, their confirmation, and the verdict.

The run (harness/sweeps/crashes/) makes many crashes on the same data, so an anomaly may be the late effect of an earlier one. A finding
counts only once an ordinary run with that single crash has the same anomaly. The command makes that run as soon as the sweep has stored the
anomaly, while the sweep goes on.
"""

from __future__ import annotations

import copy
import itertools
import os
import shlex
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from splitbrain.harness.check.interface.inside import FAILED_ASSERTION
from splitbrain.harness.core.errors import EXIT_INTERNAL, EXIT_INTERRUPTED, EXIT_USAGE, SetupError
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.secrets.masking import mask_json
from splitbrain.harness.core.util.private_folders import create_in_store
from splitbrain.harness.core.verdicts.undecided import Undecided, describe_undecided
from splitbrain.harness.core.verdicts.verdict import Reason, join_reasons
from splitbrain.harness.experiments.single_run import HistoryRun, RunEnd, run_plan
from splitbrain.harness.history.read import read_history
from splitbrain.harness.report.failures import write_files
from splitbrain.harness.report.kinds import RunReport, make_report
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.supervise import ProcessExit
from splitbrain.harness.store.assertions import ASSERTIONS_FILE, explain_unreadable, read_assertions
from splitbrain.harness.store.crashes import (
    FAULTS,
    LOG_FILE,
    SCENE_FILE,
    Crash,
    Failure,
    Finding,
    Scene,
    SweepLog,
    SweepResult,
    SweepSettings,
)
from splitbrain.harness.store.files import read_regular_file, replace_file
from splitbrain.harness.store.kinds import SWEEP_FILE, SWEEP_PREFIX
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.runs import choose_run_label, mark_latest, report_write_errors
from splitbrain.harness.sweeps.crashes.checks import describe_effect
from splitbrain.harness.sweeps.rules import decide_sweep, rule_on_sweep
from splitbrain.harness.sweeps.verdict import check_sweep

MAX_SUSPECTS = 6  # the crashes that are repeated for one finding
MAX_OPS_TO_FREQUENT_POINT = 15
UNBORN_ANOMALIES = ("not-recovered", "unexpected-exit", "unreadable-store")  # a store may open its files only when it is first used
NOTHING_ACKNOWLEDGED = "the crash came during the first start, before any write was acknowledged"


class Repeat(NamedTuple):
    """A confirming run: the types of its violations, or why it had no verdict."""

    folder: str = ""
    broken: Sequence[str] = ()
    undecided: Undecided | None = None


class SweepRun(HistoryRun):
    """A sweep. Its folder in the plan's store holds its own run, and those that confirm its findings. `say` gets a line of progress."""

    def __init__(self, plan: Plan, settings: SweepSettings, name: str, notes: Sequence[str], quiet: bool, say: Say) -> None:
        self._begun, self._settings, self._notes, self._say = time.monotonic(), settings, notes, say
        self._tried: list[Finding] = []  # those that had their confirming runs
        self._repeats: list[Repeat] = []
        self._stored = b""
        setup = set_up(plan, settings)
        started, label = time.strftime("%Y%m%dT%H%M%S", time.gmtime()), name or choose_run_label(setup.plan, setup.target)
        folder = Path(plan.store) / f"{SWEEP_PREFIX}{started}-{label}-{os.urandom(2).hex()}"
        super().__init__(setup.revise(store=str(folder)), quiet)

    def prepare(self, run_id: str) -> Path:
        folder = Path(self.setup.plan.store)
        with report_write_errors(folder.parent, "nothing was started"):
            create_in_store(folder)
        run = super().prepare(run_id)
        with report_write_errors(run.parent.parent, "nothing was started"):
            mark_latest(run.parent)
        return run

    def confirm_new(self, folder: Path) -> None:
        """While the sweep runs, confirm the groups of failures that it has stored and of which no member was repeated yet."""
        if (stored := read_regular_file(folder / LOG_FILE)) == self._stored:
            return
        self._stored, log = stored, msgspec.json.decode(stored, type=SweepLog)
        for group in group_failures(log.failures):
            if not self._list_tried(group):
                self._confirm(finding := _make_finding(group))
                if finding.is_bug:
                    self._say(f"confirmed: {finding.summary}; run again: splitbrain run {shlex.quote(finding.run)}")

    def _list_tried(self, failures: Sequence[Failure]) -> list[Finding]:
        return [finding for finding in self._tried if finding.failures[0] in failures]

    def _confirm(self, finding: Finding) -> None:
        self._tried.append(finding)
        _confirm(finding, self.setup.plan, self._settings, self._say, self._repeats)

    def _conclude(self, failures: list[Failure]) -> Finding:
        """Return the finding for a group, with the best proof that any of its members got."""
        finding = _make_finding(failures)
        if not (tried := self._list_tried(failures)):
            return finding
        best = min(tried, key=lambda each: (not each.confirmed, each.intermittent, not each.run, _rank(each.failures[0])))
        return replace(best, failures=failures, unpromised=finding.unpromised)

    def check(self, folder: Path, process_exit: ProcessExit) -> tuple[RunReport | None, int]:
        """Group the failures of the sweep's run, confirm each group, and store sweep.json."""
        code = process_exit.code or (EXIT_INTERRUPTED if process_exit.interrupted else 0)
        stored, error = read_regular_file(folder / LOG_FILE), RunEnd(folder, None, code).error.partition("\n")[0]
        log = msgspec.json.decode(stored, type=SweepLog) if stored else SweepLog(cut_short=error)
        log.cut_short = log.cut_short or ("" if stored and not code else f"its run did not finish; see {folder}")
        log.blind += explain_failed_assertions(folder)
        groups = group_failures(log.failures)
        try:
            for group in groups if code != EXIT_INTERRUPTED else ():
                # A simpler crash may have joined the group since, and so may the one that repeats.
                if not any(each.failures == group or (each.confirmed and each.failures[0] == group[0]) for each in self._tried):
                    self._confirm(_make_finding(group))
        except KeyboardInterrupt:
            code = EXIT_INTERRUPTED
        findings = [self._conclude(group) for group in groups]
        undecided = [repeat.undecided for repeat in self._repeats if repeat.undecided]
        log.notes += filter(None, [describe_undecided(undecided, len(self._repeats), "confirming run")])
        for failure in log.failures:
            failure.history = str(folder / failure.history)
        findings, seconds = _merge_repeated(findings), round(time.monotonic() - self._begun, 1)
        log.blind += _explain_other_anomalies(self._repeats, findings)
        rulings = rule_on_sweep(log, findings)
        valid, reasons = decide_sweep(rulings)
        result = SweepResult(
            str(folder.parent),
            valid,
            join_reasons(reasons),
            seconds,
            log.coverage,
            findings,
            log.points,
            [*self._notes, *log.notes],
            covered=log.covered,
            reasons=reasons,
            rulings=rulings,
        )
        with report_write_errors(folder.parent, "the result of the sweep is lost"):
            replace_file(folder.parent / SWEEP_FILE, mask_json(msgspec.json.format(msgspec.json.encode(result)).decode()) + "\n")
        if code in (EXIT_USAGE, EXIT_INTERNAL) and not log.coverage.cases_tried and not findings:
            return None, code  # the run has printed its error
        report = make_report(check_sweep(folder.parent))
        write_files(folder.parent, {"report.txt": lambda: "\n".join([*report.format_summary(), *report.format_details(), ""])})
        return report, code


def explain_failed_assertions(folder: Path) -> list[Reason]:
    """Return why a sweep is not valid if a node's assertion failed in its run. No crash is confirmed as the cause, so it is not a bug."""
    records = read_assertions(folder).records
    failure = next((record for record in records if record.is_failure), None)
    if failure is None:
        return [explain_unreadable(record) for record in records if record.unreadable][:1]
    detail = f"at {failure.source or 'an unknown line'}; {folder / ASSERTIONS_FILE} has the details"
    return [Reason(FAILED_ASSERTION, f'the assertion "{failure.message}" failed during the sweep', detail)]


def _explain_other_anomalies(repeats: Sequence[Repeat], findings: Sequence[Finding]) -> list[Reason]:
    """Return why a sweep is not valid if a confirming run had a violation that is none of its findings."""
    known = {finding.anomaly for finding in findings}
    if any(finding.unpromised for finding in findings):  # a store that does not open shows that in several ways
        known.update(UNBORN_ANOMALIES)
    folders = {anomaly: repeat.folder for repeat in repeats for anomaly in repeat.broken if anomaly not in known}
    return [
        Reason("not-confirmed", f"a confirming run had another anomaly, {anomaly}", hint=f"splitbrain explain {shlex.quote(folder)}")
        for anomaly, folder in folders.items()
    ]


def group_failures(failures: Sequence[Failure]) -> list[list[Failure]]:
    """Group the failures that probably show one bug. Each group begins with its simplest crash.

    A failure that a simpler one explains joins that one's group. Of the others, those with the same anomaly and kind of fault are joined if
    their points share a call, because a bug leaves a window open over a stretch of calls.
    """
    groups: list[list[Failure]] = []
    explained: list[tuple[Failure, Failure]] = []
    for failure in sorted(failures, key=_rank):
        if simpler := next((member for group in groups for member in group if _explains(member, failure)), None):
            explained.append((simpler, failure))
            continue
        joined = [group for group in groups if any(_are_neighbours(member, failure) for member in group)]
        groups = [group for group in groups if group not in joined]
        groups.append([*(member for group in joined for member in group), failure])
    for simpler, failure in explained:
        next(group for group in groups if simpler in group).append(failure)
    return sorted((sorted(group, key=_rank) for group in groups), key=lambda group: _rank(group[0]))


def _rank(failure: Failure) -> tuple[int, ...]:
    """Return a key that puts simple crashes first. A point of every operation says less about the cause than a rare one nearby."""
    crash = failure.crash
    is_frequent = crash.during == "load" and crash.max_ops <= MAX_OPS_TO_FREQUENT_POINT
    fault, is_one_sided = ["", *FAULTS].index(crash.fault), crash.after is not None and crash.before is None
    is_idle = crash.point is None and crash.during == "load"
    return crash.during == "first start", len(crash.faults), fault, not is_idle, crash.point is None, is_one_sided, is_frequent


def _are_comparable(first: Failure, second: Failure) -> bool:
    return first.anomaly == second.anomaly and (first.crash.during == "first start") == (second.crash.during == "first start")


def _explains(simpler: Failure, other: Failure) -> bool:
    """Return whether the simpler failure's bug is enough to cause the other failure."""
    first, second = simpler.crash, other.crash
    if not _are_comparable(simpler, other):
        return False
    if not first.fault and {first.during, second.during} == {"shutdown", "start-up"}:  # without a fault, both are a restart
        return True
    if first.point is None and first.during != "load":  # it comes soon after an activity, and says nothing about others
        return (second.during, second.action) == (first.during, first.action) and not second.then
    if first.point is None:  # whatever a kill destroys, a power cut does too, but not the other way round
        return first.fault in ("", "kill") or any(FAULTS[name].kind == "power" for name in second.faults)
    if second.point is None and second.during != "load":
        return (second.during, second.action) == (first.during, first.action) and not first.then
    if second.then and not first.then:  # the crash that follows a failed call comes near that call
        return first.fault == second.then and second.before in (first.after, first.before)
    is_same_point = any(each is not None and (each.after, each.before) == (first.after, first.before) for each in (second, second.cause))
    return is_same_point and not first.then


def _are_neighbours(first: Failure, second: Failure) -> bool:
    kinds = [[FAULTS[name].kind for name in failure.crash.faults] for failure in (first, second)]
    shared_calls = {first.crash.after, first.crash.before} & {second.crash.after, second.crash.before} - {None}
    return _are_comparable(first, second) and kinds[0] == kinds[1] and bool(shared_calls)


def _make_finding(failures: list[Failure]) -> Finding:
    first = failures[0]
    is_unborn = first.crash.during == "first start" and first.anomaly in UNBORN_ANOMALIES and first.crash.fault
    is_empty = not any(failure.has_data for failure in failures)
    unpromised = NOTHING_ACKNOWLEDGED if is_unborn and is_empty else ""
    return Finding(
        f"{first.description}: {first.effect}", first.anomaly, failures, crash=first.description, unpromised=unpromised, effect=first.effect
    )


def _list_suspects(failures: Sequence[Failure], faults: Sequence[str]) -> Iterator[Crash]:
    """Yield the crashes to repeat, without end. `faults` are those of the sweep."""
    first = failures[0].crash
    if first.cause is not None:  # it may do the damage alone, though it did not when the recovery was learned
        yield first.cause
    yield first
    # The sweep's disk had an option that only this fault needs. An anomaly that comes without it is the stronger finding.
    had_option = "metadata" in faults and any(FAULTS[name].kind == "power" for name in first.faults)
    if had_option and "metadata" not in first.faults:
        yield replace(first, noauto_da_alloc=True)
    if first.during == "maintenance" and first.point is not None:  # in the sweep, the crash before it had restarted the node
        yield replace(first, restarted=True)
    # The same fault at another point comes first: a harsher fault would be blamed for what this one does alone.
    yield from [failure.crash for failure in failures[1:] if failure.crash.fault == first.fault][:1]
    yield from [failure.crash for failure in failures if failure.crash.fault != first.fault][:1]
    yield from filter(None, [failures[0].previous])
    for attempt in itertools.count(1):
        crash = failures[attempt % len(failures)].crash
        yield replace(crash, seed=crash.seed + attempt)


def _merge_repeated(findings: Sequence[Finding]) -> list[Finding]:
    """Join the findings that turned out to be the same crash with the same anomaly, or a recovery from that crash."""
    confirmed = {(finding.crash, finding.anomaly) for finding in findings if finding.confirmed}
    groups: dict[tuple[str, str], list[Finding]] = {}
    for finding in findings:
        cause = finding.failures[0].crash.cause
        crash = cause.describe() if cause is not None and (cause.describe(), finding.anomaly) in confirmed else finding.crash
        groups.setdefault((crash, finding.anomaly), []).append(finding)
    merged = []
    for (crash, _), group in groups.items():
        best = max(group, key=lambda each: (not each.unpromised, each.confirmed, each.crash == crash, not each.intermittent))
        merged.append(replace(best, failures=[failure for each in group for failure in each.failures]))
    return merged


def _confirm(finding: Finding, plan: Plan, settings: SweepSettings, say: Callable[[str], None], repeats: list[Repeat]) -> None:
    """Repeat single crashes until one has the finding's anomaly twice in a row, and describe the finding by its run.

    Once is proof, but the user needs a command that repeats it: two tasks may share a point, and only one of them have the bug.
    Add each run to `repeats`.
    """
    for crash in itertools.islice(_list_suspects(finding.failures, settings.faults), MAX_SUSPECTS):
        say(f"confirming: {crash.describe()}")
        try:
            folder, effect = _run_crash(plan, crash, finding.anomaly, repeats)
            finding.run = finding.run or str(folder)
            if not effect:
                continue
            if not finding.confirmed:  # before the second run, which may be interrupted
                _adopt_run(finding, crash, folder, effect)
            if finding.unpromised or _run_crash(plan, crash, finding.anomaly, repeats)[1]:
                _adopt_run(finding, crash, folder, effect)
                finding.intermittent = False
                break
            finding.intermittent = True
        except SetupError as error:
            say(str(error))
            repeats.append(Repeat(undecided=Undecided(error.seen)))
            break


def _run_crash(plan: Plan, crash: Crash, anomaly: str, repeats: list[Repeat]) -> tuple[Path, str]:
    """Do a run with only this crash, and add it to `repeats`. Return its folder, and the effect if it had this anomaly, or else ""."""
    end = run_plan(replace(copy.deepcopy(plan), crash=msgspec.json.decode(msgspec.json.encode(crash))), quiet=True)
    if end.exit_code == EXIT_INTERRUPTED:
        raise KeyboardInterrupt
    results = end.results
    if results is None or results.valid not in (True, False):
        repeats.append(Repeat(undecided=Undecided(results.reason if results else end.error, str(end.folder))))
        return end.folder, ""
    broken = results.broken if results.valid is False else []
    repeats.append(Repeat(str(end.folder), broken))
    if anomaly in broken and _was_hit(end.folder, crash):
        return end.folder, describe_effect(results)
    return end.folder, ""


def _adopt_run(finding: Finding, crash: Crash, folder: Path, effect: str) -> None:
    """Make a run the finding's proof."""
    finding.confirmed, finding.run, finding.state = True, str(folder), _describe_disk(folder)
    finding.crash, finding.effect, finding.summary = crash.describe(), effect, f"{crash.describe()}: {effect}"
    finding.scene = msgspec.json.decode(stored, type=Scene) if (stored := read_regular_file(folder / SCENE_FILE)) else None


def _list_injections(run: Path) -> list[dict[str, Any]]:
    return [op.value for op in read_history(run / "history.jsonl").of_nemesis() if op.type == "ok" and op.f != "heal"]


def _was_hit(run: Path, crash: Crash) -> bool:
    """Return whether a run reached the crash's point. If not, its anomaly has another cause."""
    points = sum(each.point is not None and bool(each.fault) for each in filter(None, (crash, crash.cause)))
    return sum("point" in injection for injection in _list_injections(run)) >= points


def _describe_disk(run: Path) -> str:
    """Return what the run's faults did to the disk, and which file system allows that; "" if it had only kills."""
    sentences = []
    for evidence in (injection["evidence"] for injection in _list_injections(run)):
        sentences += [evidence.get("says"), *(report.get("state", {}).get("says") for report in evidence.get("nodes", {}).values())]
    return "; then ".join(filter(None, sentences))
