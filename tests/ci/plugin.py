"""The pytest plugin that selects a tier and retries tests. With xdist, workers collect and run tests; the controller sees only reports."""

from __future__ import annotations

import time
from collections import Counter
from pathlib import Path

import pytest

from tests.ci import retries, skips
from tests.ci.isolation import Isolation
from tests.ci.progress import Progress
from tests.ci.tiers import Tier, choose_tier, is_cluster, list_markers, list_named_files, mark_later_cases

FAILURES_KEY = "splitbrain/failures"  # key in pytest's cache: the failures of the last run, for --retry
STARTED = pytest.StashKey[float]()


def pytest_addoption(parser):
    parser.addoption("--ci", dest="tier", action="store_const", const=Tier.CI, help="the quick tests and CI's fixed set")
    parser.addoption("--gate", dest="tier", action="store_const", const=Tier.GATE, help="also what else a release must pass")
    parser.addoption("--all", dest="tier", action="store_const", const=Tier.ALL, help="all tests")
    parser.addoption("--retry", action="store_true", help="only the tests that failed in the last run, if all of them may be retried")
    parser.addoption("--resume", metavar="FILE", help="note each outcome in this file, and leave out the tests that it has as passed")
    parser.addoption("--no-skips", action="store_true", help="a test that skips because something is not installed fails")


def pytest_configure(config):
    config.pluginmanager.register(Runner(config))
    config.pluginmanager.register(Isolation(is_quick_session(config)))
    if config.option.resume:
        config.pluginmanager.register(Progress(config, Path(config.option.resume).absolute()))
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Summary(config))


def is_quick_session(config):
    return not (config.option.tier or config.option.retry or list_named_files(config))


def read_failures(config):
    return {failure.id: failure for failure in (retries.Failure(*each) for each in config.cache.get(FAILURES_KEY, []))}


class Runner:
    """Selects the tests, and adds the data that Summary needs to their reports."""

    def __init__(self, config):
        self.config = config
        self.earlier = read_failures(config) if config.option.retry else {}

    def pytest_ignore_collect(self, collection_path):
        """Collect only the files of the failed tests for a retry."""
        files = {self.config.rootpath / name.partition("::")[0] for name in self.earlier}
        if files and collection_path.is_file() and collection_path not in files:
            return True
        return None  # pytest decides

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self, items):
        for item in items:
            item.user_properties.append(("id", item.nodeid))  # xdist may change the id
            item.add_marker(pytest.mark.xdist_group("clusters" if is_cluster(item) else item.nodeid.partition("::")[0]))
        mark_later_cases(items)
        kept = self._select(items)
        self.config.hook.pytest_deselected(items=[item for item in items if item.nodeid not in kept])
        items[:] = [item for item in items if item.nodeid in kept]

    def _select(self, items):
        """Return the ids of the tests to run. Unless a tier is given, these are the quick ones and all those of the named files."""
        if self.config.option.retry:
            return self.earlier.keys()
        if tier := self.config.option.tier:
            return {item.nodeid for item in items if choose_tier(list_markers(item)) <= tier}
        named = list_named_files(self.config)
        whole = {path for path in {item.path for item in items} if path.resolve() in named}
        return {item.nodeid for item in items if item.path in whole or choose_tier(list_markers(item)) is Tier.QUICK}

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item):
        item.stash[STARTED] = time.time() - 0.05  # file times lag behind the clock

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self):
        report = yield
        self._refuse_skip(report)
        return report

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self, item, call):
        report = yield
        nodeid = dict(item.user_properties)["id"]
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
            report.failure = [nodeid, "timing" in list_markers(item), wrong, statement, self._read_verdicts(item)]
        elif report.passed and call.when == "call" and nodeid in self.earlier:
            wrong = retries.find_wrong_verdict(self.earlier[nodeid].verdicts, self._read_verdicts(item))
            if wrong:
                report.outcome, report.longrepr = "failed", f"a wrong verdict is not forgiven: {wrong}"
        return report

    def _refuse_skip(self, report):
        if not (self.config.option.no_skips and report.skipped) or hasattr(report, "wasxfail"):
            return False
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if not skips.is_accepted(reason):
            report.outcome, report.longrepr = "failed", f"skipped, which CI does not accept: {reason} (see docs/development/ci.md)"
        return report.failed

    def _read_verdicts(self, item):
        return retries.read_verdicts(self.config._tmp_path_factory.getbasetemp(), item.stash.get(STARTED, 0.0))


class Summary:
    """Stores failures, and reports what was retried or skipped."""

    def __init__(self, config):
        self.config = config
        self.earlier = read_failures(config) if config.option.retry else {}
        self.failures = {}
        self.skip_reasons = Counter()

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionstart(self):
        if not self.config.option.retry:
            self._store_failures()  # clears them, so that a run that crashes does not leave those of an earlier run
            return
        refused = [f"not retried: {name}: {why}" for name, failure in self.earlier.items() if (why := retries.refuse_retry(failure))]
        if refused or not self.earlier:
            pytest.exit("\n".join(["", *refused]) if refused else "no test failed in the last run, so none is retried", returncode=1)

    def pytest_collectreport(self, report):
        self._count_skip(report)
        if report.failed:
            self.failures[report.nodeid] = retries.Failure(report.nodeid)

    def pytest_runtest_logreport(self, report):
        self._count_skip(report)
        known = dict(report.user_properties)
        nodeid = known.get("id", report.nodeid)  # the report of a crashed worker has no id
        if report.failed:
            failure = retries.Failure(*getattr(report, "failure", [nodeid]))
            if nodeid not in self.failures or retries.refuse_retry(failure):
                self.failures[nodeid] = failure

    def pytest_terminal_summary(self, terminalreporter):
        write_line = terminalreporter.write_line
        self._store_failures()
        for name, failure in self.earlier.items():
            now = "failed again" if name in self.failures else "passed"
            write_line(f"retried: {name}: {now}; verdicts of the first try: {', '.join(map(str, failure.verdicts)) or 'none'}")
        if self.skip_reasons and "s" not in terminalreporter.reportchars:
            write_line(skips.summarize(self.skip_reasons))
        if is_quick_session(self.config):
            write_line("only the quick tests were selected; --ci, --gate and --all select more")

    def _count_skip(self, report):
        if report.skipped and not hasattr(report, "wasxfail"):
            self.skip_reasons[report.longrepr[2].removeprefix("Skipped: ")] += 1

    def _store_failures(self):
        if hasattr(self.config, "cache"):
            self.config.cache.set(FAILURES_KEY, list(self.failures.values()))
