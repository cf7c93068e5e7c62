"""Records which quick tests CI need not repeat with its packages, after it has run them all without (testkit/bare_machine.py).

A test is settled if it passed without starting a program, looking in vain for a program, or trying to reach Docker. Every other test
may do more where programs are installed, so `--share --unsettled` runs it again.

A fork alone starts no program, and every check forks. The child inherits the hooks, so it is watched as its parent is.
"""

from __future__ import annotations

import mmap
import os
import shutil
import sys
from functools import partial

import pytest

SETTLED_KEY = "splitbrain/settled"  # key in pytest's cache: the ids of the settled tests
PROGRAM_EVENTS = {"subprocess.Popen", "os.exec", "os.posix_spawn", "os.system"}  # Python's audit events


class SettledRecorder:
    """The plugin for --note-settled. With xdist, the workers watch the tests, and the controller stores the result."""

    def __init__(self, config):
        self.config = config
        self.engine_socket = os.environ.get("DOCKER_HOST", "").removeprefix("unix://")
        self.has_used_machine = mmap.mmap(-1, 1)  # one byte, shared with forked children
        self.seen, self.unsettled = set(), set()
        sys.addaudithook(partial(self._watch_event))  # even id() calls it, and a bound method would take twice as long
        self.which, shutil.which = shutil.which, self._watch_which  # it has no audit event

    def _watch_event(self, event, arguments):
        if event in PROGRAM_EVENTS or (event == "socket.connect" and arguments[1] == self.engine_socket):
            self.has_used_machine[0] = True

    def _watch_which(self, *arguments, **options):
        path = self.which(*arguments, **options)
        if path is None:
            self.has_used_machine[0] = True
        return path

    def pytest_runtest_logstart(self):
        self.has_used_machine[0] = False

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self):
        report = yield
        report.has_used_machine = bool(self.has_used_machine[0])
        return report

    def pytest_runtest_logreport(self, report):
        nodeid = dict(report.user_properties).get("id", report.nodeid)
        self.seen.add(nodeid)
        if not report.passed or report.has_used_machine:
            self.unsettled.add(nodeid)

    def pytest_sessionfinish(self):
        if not hasattr(self.config, "workerinput"):
            self.config.cache.set(SETTLED_KEY, sorted(self.seen - self.unsettled))
