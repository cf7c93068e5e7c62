"""The pytest plugin that selects, times and retries tests. With xdist, workers collect and run tests; the controller sees only reports."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from pathlib import Path
from statistics import fmean

import pytest

from tests.ci import durations, retries, selection, skips

FAILURES_KEY = "splitbrain/failures"  # key in pytest's cache: the failures of the last run, for --retry
PLAN_KEY = "splitbrain/share"  # key in pytest's cache: the selection of --share, passed from a worker to the controller
UNMEASURED_S = 30.0  # assumed time of a case that is marked `slow` and has no stored time
SLOW_MARKERS = ("slow", "long", "smoke", "kubernetes")
OUT_OF_TIME = "out of time"
STARTED = pytest.StashKey[float]()


def pytest_addoption(parser):
    parser.addoption("--all", action="store_true", help="also the slow tests")
    parser.addoption("--share", type=float, metavar="SECONDS", help="only slow tests, as many as fit into this time")
    parser.addoption("--kubernetes", action="store_true", help="only the tests on the Kubernetes lab, without the long ones")
    parser.addoption("--retry", action="store_true", help="only the tests that failed in the last run, if all of them may be retried")
    parser.addoption("--no-skips", action="store_true", help="a test that skips because something is not installed fails")
    parser.addoption("--note-slow", action="store_true", help="store the times of this run in tests/durations.tsv")


def pytest_configure(config):
    config.pluginmanager.register(Runner(config))
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Summary(config))


def strip_parameters(nodeid):
    return nodeid.partition("[")[0]


def read_failures(config):
    return {failure.id: failure for failure in (retries.Failure(*each) for each in config.cache.get(FAILURES_KEY, []))}


class Runner:
    """Selects the tests, and adds the data that Summary needs to their reports."""

    def __init__(self, config):
        self.config = config
        self.earlier = read_failures(config) if config.option.retry else {}
        self.deadline = time.monotonic() + (config.option.share or float("inf"))

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self, items):
        cases = Counter(strip_parameters(item.nodeid) for item in items)
        for item in items:
            item.user_properties += [("id", item.nodeid), ("cases", cases[strip_parameters(item.nodeid)])]  # xdist may change the id
            item.add_marker(pytest.mark.xdist_group("clusters" if is_cluster(item) else item.nodeid.partition("::")[0]))
        kept = self._select(items, cases)
        self.config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in kept])
        items[:] = [item for item in items if item.nodeid in kept]

    def _select(self, items, cases):
        option, stored = self.config.option, durations.read_durations()
        if option.retry:
            return self.earlier.keys()
        if option.kubernetes:
            return {item.nodeid for item in items if has_marker(item, "kubernetes") and not has_marker(item, "long")}
        slow = [item for item in items if strip_parameters(item.nodeid) in stored or any(map(item.get_closest_marker, SLOW_MARKERS))]
        if option.share is not None:
            slow = [item for item in slow if not has_marker(item, "kubernetes")]  # they have a step of their own
            return self._choose_share(slow, {name: seconds / cases[name] for name, seconds in stored.items() if name in cases})
        named = any(Path(str(each).partition("::")[0]).exists() for each in self.config.invocation_params.args)
        return {item.nodeid for item in items} - (set() if option.all or named else {item.nodeid for item in slow})

    def _choose_share(self, slow, seconds):
        cases = [
            selection.Case(
                item.nodeid, seconds.get(strip_parameters(item.nodeid), UNMEASURED_S), is_cluster(item), has_marker(item, "smoke")
            )
            for item in slow
            if not has_marker(item, "long")
        ]
        commit, changed = selection.read_recent_changes(self.config.rootpath)
        touched = selection.find_touched({case.file for case in cases}, changed, self.config.rootpath)
        chosen = selection.choose_cases(cases, touched, commit, self.config.option.share)
        if getattr(self.config, "workerinput", {}).get("workerid", "gw0") == "gw0":
            left_out = [item.nodeid for item in slow if item.nodeid not in chosen]
            self.config.cache.set(PLAN_KEY, {"chosen": Counter(chosen.values()), "left_out": left_out, "touched": sorted(touched)})
        return chosen.keys()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item):
        item.stash[STARTED] = time.time() - 0.05  # file times lag behind the clock
        if time.monotonic() > self.deadline and not has_marker(item, "smoke"):
            pytest.skip(OUT_OF_TIME)

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self):
        report = yield
        self._refuse_skip(report)
        return report

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item, call):
        report = yield
        nodeid = dict(item.user_properties)["id"]
        if self._refuse_skip(report):
            return report
        if report.failed and call.excinfo is not None:
            folders = {self.config.rootpath / "tests", self.config.rootpath / "testkit"}
            ours = [entry for entry in call.excinfo.traceback if folders & set(Path(entry.path).parents)]
            statement = str(ours[-1].statement) if ours else ""
            wrong = call.excinfo.errisinstance(retries.WrongVerdict)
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
        self.seconds, self.cases = defaultdict(Counter), {}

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
        if report.skipped and OUT_OF_TIME in str(report.longrepr):
            self.late.append(nodeid)
        elif "cases" in known:
            self.seconds[strip_parameters(nodeid)][nodeid] += report.duration
            self.cases[strip_parameters(nodeid)] = known["cases"]

    def pytest_terminal_summary(self, terminalreporter):
        write_line = terminalreporter.write_line
        self._store_failures()
        for name, failure in self.earlier.items():
            now = "failed again" if name in self.failures else "passed"
            write_line(f"retried: {name}: {now}; verdicts of the first try: {', '.join(map(str, failure.verdicts)) or 'none'}")
        if self.config.option.share is not None:
            self._print_share(write_line)
        if self.config.option.note_slow:
            for late in self.late:
                self.seconds[strip_parameters(late)].pop(late, None)
            durations.store_durations({name: fmean(each.values()) * self.cases[name] for name, each in self.seconds.items() if each})

    def _store_failures(self):
        if hasattr(self.config, "cache"):
            self.config.cache.set(FAILURES_KEY, list(self.failures.values()))

    def _print_share(self, write_line):
        plan = self.config.cache.get(PLAN_KEY, {"chosen": {}, "left_out": [], "touched": []})
        left_out = [*plan["left_out"], *self.late]
        write_line(f"slow tests chosen: {', '.join(f'{count} {why}' for why, count in plan['chosen'].items()) or 'none'}")
        write_line(f"left out: {len(left_out)} slow tests ({len(self.late)} because time ran out); `./dev test --all` runs them")
        for file, count in sorted(Counter(name.partition("::")[0] for name in left_out).items()):
            write_line(f"  {file}: {count}{' (touched by recent commits)' * (file in plan['touched'])}")
