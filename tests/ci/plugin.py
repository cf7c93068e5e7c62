"""The pytest plugin that selects, times and retries tests. With xdist, workers collect and run tests; the controller sees only reports."""

from __future__ import annotations

import argparse
import os
import re
import tempfile
import time
from collections import Counter
from pathlib import Path

import pytest

from tests.ci import durations, executed, retries, selection, skips, tracing
from tests.ci.durations import strip_parameters
from tests.ci.progress import Progress
from tests.ci.settled import SETTLED_KEY, SettledRecorder

FAILURES_KEY = "splitbrain/failures"  # key in pytest's cache: the failures of the last run, for --retry
PLAN_KEY = "splitbrain/share"  # key in pytest's cache: the selection of --share, passed from a worker to the controller
UNMEASURED_S = 30.0  # assumed time of a case that is marked `slow` and has no stored time
UNMEASURED_LONG_S = 120.0  # the same for one that is marked `long`
OVERRUN = 2.0  # on a busy machine, a case may take this many times its stored time
QUICK_S = 0.05  # assumed time of a quick case
SLOW_MARKERS = ("slow", "long", "smoke", "kubernetes")
OUT_OF_TIME = "out of time"
STARTED = pytest.StashKey[float]()
CASE = pytest.StashKey[selection.Case]()
COLLECTED = pytest.StashKey[list[selection.Case]]()  # before any is deselected


def pytest_addoption(parser):
    parser.addoption("--all", action="store_true", help="also the slow tests")
    parser.addoption(
        "--share", type=float, metavar="SECONDS", help="CI's slow tests; an optional one begins only if it fits into this time"
    )
    parser.addoption("--unsettled", action="store_true", help="with --share, also the quick tests that --note-settled did not store")
    parser.addoption("--note-settled", action="store_true", help="store in pytest's cache which tests passed without using any program")
    parser.addoption("--round", type=int, metavar="N", help="the number of this CI run, for the rotation (default: from the commit times)")
    parser.addoption("--changed", action="append", metavar="PATH", help="select for this changed file instead of the recent commits")
    parser.addoption("--shard", type=parse_shard, metavar="I/N", help="only the Ith of N shares of the selected tests, of about equal time")
    parser.addoption("--retry", action="store_true", help="only the tests that failed in the last run, if all of them may be retried")
    parser.addoption("--resume", metavar="FILE", help="note each outcome in this file, and leave out the tests that it has as passed")
    parser.addoption("--no-skips", action="store_true", help="a test that skips because something is not installed fails")
    parser.addoption("--note-slow", action="store_true", help="store the times of this run in tests/durations.tsv")
    parser.addoption("--note-executed", action="store_true", help="store the source files that these tests call in tests/executed.tsv")


def parse_shard(text):
    found = re.fullmatch(r"([0-9]+)/([0-9]+)", text)
    if not found or not 1 <= int(found[1]) <= int(found[2]):
        raise argparse.ArgumentTypeError(f"{text!r} is not I/N with I from 1 to N, such as 2/8")
    return int(found[1]), int(found[2])


def pytest_configure(config):
    if config.option.note_executed and getattr(config.option, "numprocesses", None):
        raise pytest.UsageError("--note-executed traces every process of the virtual environment, so it cannot run with -n")
    if config.option.changed:
        config.option.changed = [resolve_changed(config, path) for path in config.option.changed]
    config.pluginmanager.register(Runner(config))
    if config.option.note_settled:
        config.pluginmanager.register(SettledRecorder(config))
    if config.option.resume:
        config.pluginmanager.register(Progress(config, Path(config.option.resume).absolute()))
    if config.option.shard:
        config.pluginmanager.register(Shard(*config.option.shard))
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Summary(config))


def resolve_changed(config, path):
    """Return the path of a --changed file as git prints it."""
    file = config.rootpath / path
    if not file.is_file():
        raise pytest.UsageError(f"--changed={path} is not a file of this checkout")
    return os.path.relpath(file, config.rootpath)


def describe_cases(items, top):
    """Return a Case for each collected test, by id."""
    rows = durations.read_durations(top / "tests" / "durations.tsv")
    listed = {strip_parameters(name) for name in rows}
    sharing = Counter(strip_parameters(item.nodeid) for item in items if item.nodeid not in rows)
    cases = {}
    for item in items:
        name, function = item.nodeid, strip_parameters(item.nodeid)
        slow = function in listed or any(has_marker(item, marker) for marker in SLOW_MARKERS)
        if name in rows or function in rows:
            seconds = rows[name].seconds if name in rows else rows[function].seconds / sharing[function]
        elif has_marker(item, "long"):
            seconds = UNMEASURED_LONG_S
        else:
            seconds = UNMEASURED_S if slow else QUICK_S
        part = durations.find_part(name, rows) if slow else None
        short_on_lab = has_marker(item, "kubernetes") and not has_marker(item, "long")
        cases[name] = selection.Case(name, max(seconds, QUICK_S), is_cluster(item), has_marker(item, "smoke"), part, short_on_lab)
    return cases


def read_failures(config):
    return {failure.id: failure for failure in (retries.Failure(*each) for each in config.cache.get(FAILURES_KEY, []))}


class Shard:
    """Keeps one share of the tests that all other options, such as -k, have selected."""

    def __init__(self, index, count):
        self.index, self.count, self.empty = index, count, False

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config, items):
        kept = selection.select_shard([item.stash[CASE] for item in items], self.index, self.count)
        self.empty = bool(items) and not kept
        config.hook.pytest_deselected(items=[item for item in items if item.stash[CASE].id not in kept])
        items[:] = [item for item in items if item.stash[CASE].id in kept]

    def pytest_sessionfinish(self, session):
        if self.empty and session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:  # the other shards have the tests
            session.exitstatus = pytest.ExitCode.OK


class Runner:
    """Selects the tests, and adds the data that Summary needs to their reports."""

    def __init__(self, config):
        self.config = config
        self.earlier = read_failures(config) if config.option.retry else {}
        self.deadline = time.monotonic() + (config.option.share or float("inf"))
        self.cases, self.choices, self.called, self.unfinished = {}, {}, {}, set()

    def pytest_ignore_collect(self, collection_path):
        """Collect only the files of the failed tests for a retry, which has little time."""
        files = {self.config.rootpath / name.partition("::")[0] for name in self.earlier}
        if files and collection_path.is_file() and collection_path not in files:
            return True
        return None  # pytest decides

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self, items):
        self.cases = describe_cases(items, self.config.rootpath)
        self.config.stash[COLLECTED] = list(self.cases.values())
        cases = Counter(strip_parameters(item.nodeid) for item in items)
        for item in items:
            item.user_properties += [("id", item.nodeid), ("cluster", is_cluster(item))]  # xdist may change the id
            item.user_properties.append(("marked", any(has_marker(item, marker) for marker in SLOW_MARKERS)))
            if not any(str(each).startswith(f"{strip_parameters(item.nodeid)}[") for each in self.config.args):
                item.user_properties.append(("cases", cases[strip_parameters(item.nodeid)]))  # unknown if single cases were named
            item.stash[CASE] = case = self.cases[item.nodeid]
            item.user_properties.append(("slow", case.part is not None))  # for bench/guard_mutants.py
            # xdist keeps the order only within a group, and with --share the required tests must come first.
            group = "clusters" if case.cluster else case.file if self.config.option.share is None else "others"
            item.add_marker(pytest.mark.xdist_group(group))
        kept = self._select()
        self.config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in kept])
        # Required tests come first and keep pytest's order, which sets up each fixture once.
        places = {name: place for place, name in enumerate(self.choices) if self._is_optional(name)}
        items[:] = sorted((item for item in items if item.nodeid in kept), key=lambda item: places.get(item.nodeid, -1))

    @pytest.hookimpl(specname="pytest_collection_modifyitems", trylast=True)
    def pytest_restore_priorities(self, items):
        """Put the queue's sections in order again, after pytest has moved the tests that share a fixture's parameter together."""
        sections = selection.number_sections(self.choices)
        items.sort(key=lambda item: sections.get(item.stash[CASE].id, 0))

    def _select(self):
        option = self.config.option
        if option.retry:
            return self.earlier.keys()
        if option.share is not None:
            return self._choose_share(list(self.cases.values()))
        named = any(Path(str(each).partition("::")[0]).exists() for each in self._list_arguments())
        return {name for name, case in self.cases.items() if option.all or named or case.part is None}

    def _list_arguments(self):
        return self.config.args if self.config.args_source is pytest.Config.ArgsSource.ARGS else []

    def _read_history(self):
        periods, changed = selection.read_history(self.config.rootpath)
        number = periods if self.config.option.round is None else self.config.option.round
        if number is None:
            raise pytest.UsageError("a shallow clone would always run the same slow tests: pass --round=N, or run `git fetch --unshallow`")
        return number, set(self.config.option.changed or changed)

    def _choose_share(self, cases):
        top = self.config.rootpath
        round_number, changed = self._read_history()
        table = executed.read_executed(top / "tests" / "executed.tsv")
        executing = {path: executed.find_tests(path, table) for path in sorted(changed) if executed.is_source(path)}
        related = selection.find_related({case.file for case in cases if case.part is not None}, changed, top)
        self.choices = selection.choose_cases(cases, round_number, executing, related)
        if self.config.option.unsettled:
            settled = set(self.config.cache.get(SETTLED_KEY, []))
            unsettled = [case.id for case in cases if case.part is None and case.id not in settled]
            self.choices |= dict.fromkeys(unsettled, selection.Choice(selection.UNSETTLED, required=True))
        if getattr(self.config, "workerinput", {}).get("workerid", "gw0") == "gw0":
            plan = {
                "part": round_number % durations.PARTS,
                "chosen": {name: choice.why for name, choice in self.choices.items()},
                "executing": executing if self.config.option.changed else {},
                "left_out": [case.id for case in cases if case.part is not None and case.id not in self.choices],
                "related": sorted(related),
            }
            self.config.cache.set(PLAN_KEY, plan)
        return self.choices.keys()

    def _is_optional(self, nodeid):
        return nodeid in self.choices and not self.choices[nodeid].required

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        if not self.config.option.note_executed:
            return (yield)
        with tracing.record_calls(Path(tempfile.mkstemp(prefix="splitbrain-calls-")[1])) as self.called[item.nodeid]:
            return (yield)

    def pytest_sessionfinish(self):
        if self.called:
            # Tests of files that were not collected may still exist.
            rows, files = durations.read_durations(), {case.file for case in self.cases.values()}
            listed = {name for tests in executed.read_executed().values() for name in tests}
            whole = all("::" not in str(each) for each in self.config.args)
            others = {name for name in listed if not (whole and name.partition("::")[0] in files)}
            seconds = {name: rows[name].seconds if name in rows else QUICK_S for name in others}
            called = {name: sources for name, sources in self.called.items() if name not in self.unfinished}
            executed.store_executed(called, seconds | {name: case.seconds for name, case in self.cases.items()})

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item):
        item.stash[STARTED] = time.time() - 0.05  # file times lag behind the clock
        case = item.stash[CASE]
        if self._is_optional(case.id) and not self._has_time_for(case):
            pytest.skip(OUT_OF_TIME)

    def _has_time_for(self, case):
        """Return whether the case, and then a retry of what has failed in either lane, should end by the deadline."""
        retry_s = sum(self.cases[name].seconds for name in read_failures(self.config) if name in self.cases)
        return time.monotonic() + OVERRUN * (case.seconds + retry_s) <= self.deadline

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self):
        report = yield
        self._refuse_skip(report)
        return report

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item, call):
        report = yield
        nodeid = dict(item.user_properties)["id"]
        if not report.passed:
            self.unfinished.add(nodeid)
        if report.failed and call.excinfo is not None and (program := skips.find_missing_program(call.excinfo.value)):
            report.outcome = "skipped"
            report.longrepr = (str(item.path), item.location[1] + 1, f"Skipped: not installed: {program}")
        if self._refuse_skip(report):
            return report
        if report.failed and call.excinfo is not None:
            from testkit.ordinary_user import PrintedTraceback  # not before conftest.py has registered testkit for rewriting

            folders = {self.config.rootpath / "tests", self.config.rootpath / "testkit"}
            ours = [entry for entry in call.excinfo.traceback if folders & set(Path(entry.path).parents)]
            statement = str(ours[-1].statement) if ours else ""
            wrong = call.excinfo.errisinstance((retries.WrongVerdict, PrintedTraceback))
            report.failure = [nodeid, has_marker(item, "timing"), wrong, statement, self._read_verdicts(item)]
        elif report.passed and call.when == "call" and nodeid in self.earlier:
            wrong = retries.find_wrong_verdict(self.earlier[nodeid].verdicts, self._read_verdicts(item))
            if wrong:
                report.outcome, report.longrepr = "failed", f"a wrong verdict is not forgiven: {wrong}"
        return report

    def _refuse_skip(self, report):
        if not (self.config.option.no_skips and report.skipped) or hasattr(report, "wasxfail"):
            return False
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if reason != OUT_OF_TIME and not skips.is_accepted(reason):
            report.outcome, report.longrepr = "failed", f"skipped, which CI does not accept: {reason} (see docs/evidence/validation.md)"
        return report.failed

    def _read_verdicts(self, item):
        return retries.read_verdicts(self.config._tmp_path_factory.getbasetemp(), item.stash.get(STARTED, 0.0))


def has_marker(item, marker):
    return item.get_closest_marker(marker) is not None


def is_cluster(item):
    return any(has_marker(item, marker) for marker in ("cluster", "docker", "kubernetes"))


class Summary:
    """Stores failures and times, and reports what was retried and what was left out."""

    def __init__(self, config):
        self.config = config
        self.earlier = read_failures(config) if config.option.retry else {}
        self.failures, self.late = {}, []
        self.seconds, self.cases, self.clusters, self.unfinished = Counter(), {}, set(), set()

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionstart(self):
        if not self.config.option.retry:
            self._store_failures()  # clears them, so that a run that crashes does not leave those of an earlier run
            return
        refused = [f"not retried: {name}: {why}" for name, failure in self.earlier.items() if (why := retries.refuse_retry(failure))]
        if refused or not self.earlier:
            pytest.exit("\n".join(["", *refused]) if refused else "no test failed in the last run, so none is retried", returncode=1)

    def pytest_collectreport(self, report):
        if report.failed:
            self.failures[report.nodeid] = retries.Failure(report.nodeid)

    def pytest_runtest_logreport(self, report):
        known = dict(report.user_properties)
        nodeid = known.get("id", report.nodeid)  # the report of a crashed worker has no id
        if report.failed:
            failure = retries.Failure(*getattr(report, "failure", [nodeid]))
            if nodeid not in self.failures or retries.refuse_retry(failure):
                self.failures[nodeid] = failure
            if self.config.option.share is not None:
                self._store_failures()  # the workers leave time for the retry
        if report.skipped and OUT_OF_TIME in str(report.longrepr):
            self.late.append(nodeid)
        if not report.passed:
            self.unfinished.add(nodeid)
        self.seconds[nodeid] += report.duration
        if report.when == "teardown" and known.get("marked"):
            self.seconds[nodeid] = max(self.seconds[nodeid], durations.SLOW_S)  # or it would count as unmeasured
        self.cases[strip_parameters(nodeid)] = known.get("cases")
        self.clusters |= {nodeid} if known.get("cluster") else set()

    def pytest_terminal_summary(self, terminalreporter):
        write_line = terminalreporter.write_line
        self._store_failures()
        for name, failure in self.earlier.items():
            now = "failed again" if name in self.failures else "passed"
            write_line(f"retried: {name}: {now}; verdicts of the first try: {', '.join(map(str, failure.verdicts)) or 'none'}")
        if self.config.option.share is not None:
            self._print_share(write_line)
        if self.config.option.note_slow:
            measured = {name: seconds for name, seconds in self.seconds.items() if name not in self.unfinished}
            complete = {name for name, count in Counter(map(strip_parameters, measured)).items() if count == self.cases[name]}
            durations.store_durations(measured, self.clusters, complete, self.config.rootpath / "tests" / "durations.tsv")

    def _store_failures(self):
        if hasattr(self.config, "cache"):
            self.config.cache.set(FAILURES_KEY, list(self.failures.values()))

    def _print_share(self, write_line):
        plan = self.config.cache.get(PLAN_KEY, {"part": 0, "chosen": {}, "executing": {}, "left_out": [], "related": []})
        left_out = [*plan["left_out"], *self.late]
        write_line(f"rotation: part {plan['part']} of the parts 0 to {durations.PARTS - 1}")
        for source, names in plan["executing"].items():
            write_line("\n  ".join([f"{source} is executed by:", *names]))
        late = Counter(plan["chosen"].get(name) for name in self.late)
        for why, count in Counter(plan["chosen"].values()).items():
            write_line(f"queued: {count} {why}; no time for {late[why]}")
        for name in self.late:
            if plan["chosen"].get(name) == selection.ROTATION:
                write_line(f"warning: no time even in its turn: {name}")
        write_line(f"left out: {len(left_out)} slow tests ({len(self.late)} because time ran out); `./dev test --all` runs them")
        for file, count in sorted(Counter(name.partition("::")[0] for name in left_out).items()):
            write_line(f"  {file}: {count}{' (related to a change)' * (file in plan['related'])}")
