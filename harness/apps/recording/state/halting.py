"""Halts the application's services for the last restore, and then starts them anew.

A process that went on running would still have the trials' rows and ids in its caches, and could write them over the restored data. So it
is paused before that restore, and killed after it without running again. Servers and proxies keep running, and so does a container that
would not survive a restart.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

from splitbrain.harness.apps.recording.state.files_roots import list_servers
from splitbrain.harness.apps.recording.state.ownership import Project
from splitbrain.harness.apps.recording.state.restorable import Site
from splitbrain.harness.apps.scenarios.containers import ContainerApplication
from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.core.errors import SplitbrainError


class ApplicationHalt:
    """The last restart of a project's application. `report` takes notes for the user, and `problems` says what has gone wrong."""

    def __init__(self, project: Project, report: Callable[[str], None]) -> None:
        assert isinstance(project.application, ContainerApplication)
        self._project = project
        self._application = project.application
        self.report = report
        self._restarted: list[str] = []
        self._protected: dict[str, str] = {}  # container -> why it must not be restarted
        self._is_complete = False
        self.problems: list[str] = []

    def build_site(self, container: str, locate: Callable[[], Server]) -> Site:
        """Return the site of a database server, which can tell whether the application is halted."""
        site = self._project.build_site(container, locate)
        return site._replace(report=self.report, is_application_halted=lambda: self._is_complete)

    def choose_containers(self) -> None:
        """Decide what will be restarted. Call this once the servers are known, and before the user is asked."""
        servers = list_servers(self._project)
        proxies = self._application.list_proxies()
        for name in self._project.ids:
            if name in servers or self._application.get_service(name) in proxies:
                continue
            if why := self._application.explain_no_reboot(name):
                self._protected[name] = why
            else:
                self._restarted.append(name)

    def describe(self) -> list[str]:
        """Return the sentences for the user's consent."""
        lines = []
        if self._restarted:
            services = ", ".join(sorted(set(map(self._application.get_service, self._restarted))))
            lines.append(f"After the last restore, these services are killed and started again, and lose their memory: {services}")
            lines += [f"  {change}" for name in self._restarted for change in self._application.containers[name].on_restart]
        return lines + [f"{self._describe_protected(name)}." for name in self._protected]

    @contextlib.contextmanager
    def hold(self) -> Iterator[None]:
        """Keep the services halted during a block. The block runs even if one cannot be halted."""
        halted: list[str] = []
        with contextlib.ExitStack() as stack:
            for name in self._restarted:
                with self._note_problem(f"{name} could not be halted, so its memory may undo the restore"):
                    # The tests may have stopped it, or recreated it with other settings.
                    if not self._application.is_running(name):
                        continue
                    if why := self._application.explain_no_reboot(name):
                        self._protected[name] = why
                        continue
                    halt = contextlib.ExitStack()
                    halt.enter_context(self._project.halt(name, keep_mounted=True))
                    stack.callback(self._restart, name, halt)
                    halted.append(name)
            self._is_complete = not (self._protected or self.problems)
            yield
        self._is_complete = False
        with self._note_problem("the restarted services could not be checked"):
            self.problems += self._application.wait_until_listening(halted)
        for name in self._protected:
            self.report(self._describe_protected(name))

    def _restart(self, name: str, halt: contextlib.ExitStack) -> None:
        with self._note_problem(f"{name} did not start again"):
            halt.close()

    def _describe_protected(self, name: str) -> str:
        service = self._application.get_service(name)
        return f"{service} is not restarted, since {self._protected[name]}; what it keeps in memory can undo the restore"

    @contextlib.contextmanager
    def _note_problem(self, problem: str) -> Iterator[None]:
        try:
            yield
        except SplitbrainError as error:
            self.problems.append(f"{problem}: {error.seen}")
