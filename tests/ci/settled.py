"""Records which quick tests CI need not repeat with its packages, after it has run them all without (testkit/bare_machine.py).

A test is settled if it passed without starting a process, looking in vain for a program, or trying to reach Docker. Every other test
may do more where programs are installed, so `--share --unsettled` runs it again.
"""

from __future__ import annotations

import os
import shutil
import sys

import pytest

SETTLED_KEY = "splitbrain/settled"  # key in pytest's cache: the ids of the settled tests
PROCESS_EVENTS = {"subprocess.Popen", "os.fork", "os.forkpty", "os.posix_spawn", "os.system"}  # Python's audit events


class SettledRecorder:
    """The plugin for --note-settled. With xdist, the workers watch the tests, and the controller stores the result."""

    def __init__(self, config):
        self.config = config
        self.engine_socket = os.environ.get("DOCKER_HOST", "").removeprefix("unix://")
        self.has_used_machine = False
        self.seen, self.unsettled = set(), set()
        sys.addaudithook(self._watch_event)
        self.which, shutil.which = shutil.which, self._watch_which  # it has no audit event

    def _watch_event(self, event, arguments):
        if event in PROCESS_EVENTS or (event == "socket.connect" and arguments[1] == self.engine_socket):
            self.has_used_machine = True

    def _watch_which(self, *arguments, **options):
        path = self.which(*arguments, **options)
        if path is None:
            self.has_used_machine = True
        return path

    def pytest_runtest_logstart(self):
        self.has_used_machine = False

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self):
        report = yield
        report.has_used_machine = self.has_used_machine
        return report

    def pytest_runtest_logreport(self, report):
        nodeid = dict(report.user_properties).get("id", report.nodeid)
        self.seen.add(nodeid)
        if not report.passed or report.has_used_machine:
            self.unsettled.add(nodeid)

    def pytest_sessionfinish(self):
        if not hasattr(self.config, "workerinput"):
            self.config.cache.set(SETTLED_KEY, sorted(self.seen - self.unsettled))
