"""Keeps quick tests from Engines, downloads and installed servers, so that they do not depend on what a machine has.

During a quick test, DOCKER_HOST leads nowhere, the cache of downloads is empty, PATH begins with stubs of the refused programs, and each
Python process has the audit hook of tests/ci/refusals.py. The stubs and the hook log each attempt. The log fails the test, even if the
test has caught the error or skipped because of it. This catches mistakes, and is no sandbox.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import tempfile
from pathlib import Path

import pytest

from tests.ci import refusals
from tests.ci.tiers import Tier, choose_tier, list_markers

STUB = """#!/bin/sh
echo '{marker} run {name}' >>{log}
echo 'a quick test may not run {name}' >&2
exit 126
"""


def create_folder() -> Path:
    """Return a new folder with the stubs, the hook for child processes and an empty log."""
    folder = Path(tempfile.mkdtemp(prefix="splitbrain-quick-"))
    folder.chmod(0o755)  # a test may start a process as another user
    log = folder / refusals.LOG
    log.touch()
    shutil.copy(refusals.__file__, folder / "sitecustomize.py")
    for name, marker in refusals.PROGRAMS.items():
        (folder / name).write_text(STUB.format(marker=marker, name=name, log=shlex.quote(str(log))))
        (folder / name).chmod(0o755)
    return folder


def describe_attempt(line: str) -> str:
    marker, _, action = line.partition(" ")
    return f"A quick test may not {action}: add @pytest.mark.{marker}, or use a mock (see docs/development/ci.md)."


class Isolation:
    """The plugin that isolates each quick test with its fixtures."""

    def __init__(self, is_quick_session):
        self.is_quick_session = is_quick_session
        self.folder = create_folder()
        self.log = self.folder / refusals.LOG
        self.hook = refusals.Refusals(str(self.folder), is_active=False)
        self.variables = {"DOCKER_HOST": f"unix://{self.folder / refusals.ENGINE}", "SPLITBRAIN_CACHE": str(self.folder / "cache")}
        self.replaced = {}

    def _begin(self):
        if self.hook.is_active:
            return
        self.hook.is_active = True
        self.replaced = {name: os.environ.get(name) for name in self.variables}
        os.environ.update(self.variables)
        for name in ("PATH", "PYTHONPATH"):
            os.environ[name] = os.pathsep.join(filter(None, [str(self.folder), os.environ.get(name)]))

    def _end(self):
        """Take back only what `_begin` did, since a module's fixture may have changed the same variables since then."""
        self.hook.is_active = False
        restored = {name: value for name, value in self.replaced.items() if os.environ.get(name) == self.variables[name]}
        for name in ("PATH", "PYTHONPATH"):
            entries = os.environ.get(name, "").split(os.pathsep)
            restored[name] = os.pathsep.join(entry for entry in entries if entry != str(self.folder))
        for name, value in restored.items():
            if value:
                os.environ[name] = value
            else:
                os.environ.pop(name, None)

    def _take_attempts(self):
        if not self.log.stat().st_size:
            return []
        lines = self.log.read_text().splitlines()
        self.log.write_text("")
        return list(dict.fromkeys(lines))

    def pytest_collectstart(self):
        if self.is_quick_session:  # the modules of other tiers are imported too, and their skip conditions look for an Engine
            self._begin()

    def pytest_collection_finish(self):
        self._take_attempts()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        if choose_tier(list_markers(item) - {"costly"}) is Tier.QUICK:
            self._begin()
        else:
            self._end()
        return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, request):
        """Do not isolate the clean-up of a fixture whose set-up was not. That of a session follows the last test, which may be quick."""
        if self.hook.is_active:
            return (yield)
        with_later_test = contextlib.ExitStack()
        request.addfinalizer(with_later_test.close)  # finalizers run in reverse order, so these two surround the fixture's own
        try:
            return (yield)
        finally:
            request.addfinalizer(lambda: with_later_test.enter_context(self._suspend()))

    @contextlib.contextmanager
    def _suspend(self):
        if not self.hook.is_active:
            yield
            return
        self._end()
        try:
            yield
        finally:
            self._begin()

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self):
        report = yield
        if attempts := self._take_attempts():
            if report.failed:
                report.sections.append(("what followed from the refusal", report.longreprtext))
            report.outcome, report.longrepr = "failed", "\n".join(map(describe_attempt, attempts))
        return report

    def pytest_unconfigure(self):
        self._end()
        shutil.rmtree(self.folder)
