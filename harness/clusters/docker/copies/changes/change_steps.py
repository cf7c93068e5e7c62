"""Runs the steps of an override on a copy. All calls block, and Docker's exceptions propagate.

Nothing that a step names reaches this machine. Its program runs in a container of the copy, and its tar file has no name here.
"""

from __future__ import annotations

import contextlib
import posixpath
import shutil
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import IO, Any

from docker.errors import APIError

from splitbrain.harness.clusters.docker.compose.program import Compose, quote_last_words
from splitbrain.harness.clusters.docker.copies.start.starting import start_services
from splitbrain.harness.clusters.docker.engine.anonymous_volumes import claim_volumes
from splitbrain.harness.clusters.docker.engine.engine import Engine, format_api_error
from splitbrain.harness.clusters.docker.engine.exec_command import exec_in_container
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, ONEOFF, PROJECT, SERVICE
from splitbrain.harness.clusters.install.commands import TIMEOUT_EXIT_CODE
from splitbrain.harness.core.protocols.copies import Copy, PendingChange
from splitbrain.harness.core.protocols.recreation import STEP_LIMIT_S
from splitbrain.harness.core.protocols.server_programs import StepLogin, list_step_logins
from splitbrain.harness.core.verdicts.fix_steps import KEEP_CREATED, LOCK_KEY, START_ARGUMENTS, SUBCOMMANDS, Step

Inspection = Mapping[str, Any]
FindLogin = Callable[[StepLogin, Inspection], Mapping[str, Any]]


class StepFailed(Exception):
    """A step has failed. Unless that `is_certain`, it might succeed in the original."""

    def __init__(self, why: str, is_certain: bool = True) -> None:
        super().__init__(why)
        self.why, self.is_certain = why, is_certain


def inspect_copy(engine: Engine, copy: Copy) -> list[Inspection]:
    """Return all containers of the copy's services."""
    listed = engine.api.containers(all=True, filters={"label": [f"{PROJECT}={copy.project}", f"{ONEOFF}=False"]})
    return [engine.api.inspect_container(container["Id"]) for container in listed]


def get_service(container: Inspection) -> str:
    """Return the service of an inspected container."""
    return str(container["Config"]["Labels"][SERVICE])


class StepRunner:
    """Runs the steps of one copy. `find_login` returns the options `user` and `password` for the server in a container, if it has them."""

    def __init__(self, engine: Engine, copy: Copy, owner_pid: int, find_login: FindLogin) -> None:
        self._engine, self._copy, self._owner_pid, self._find_login = engine, copy, owner_pid, find_login
        self._archives: dict[str, IO[bytes]] = {}
        self._files = contextlib.ExitStack()
        self._up_options: list[str] = []
        self.has_outwaited_compose = False
        self.has_refused_up = False

    def adopt_file(self, change: PendingChange) -> None:
        """Let each later Compose command mean the changed project."""
        shutil.copyfile(change.file, self._copy.file)

    def try_plain_up(self, locked_file: str, cancel: threading.Event) -> None:
        """Run `up` with the override's lock in place. Raise StepFailed unless Compose refuses for that reason, and touches nothing."""
        before = self._list_starts()
        completed = Compose().run([f"--file={locked_file}", *SUBCOMMANDS["up"]], self._copy.environment, cancel)
        if not completed.code:
            raise StepFailed("Compose has ignored its lock")
        if LOCK_KEY not in completed.stderr:
            raise StepFailed(quote_last_words(completed), is_certain=False)
        if not before <= self._list_starts():
            raise StepFailed("a running container was stopped or replaced, although Compose refused", is_certain=False)
        self.has_refused_up = True

    def _list_starts(self) -> set[tuple[str, str]]:
        """Return the id and start time of each running container, except those that their restart policy has had to start."""
        running = [each for each in inspect_copy(self._engine, self._copy) if each["State"]["Status"] == "running"]
        return {(each["Id"], each["State"]["StartedAt"]) for each in running if not each["RestartCount"]}

    def close(self) -> None:
        """Discard the saved folders."""
        self._files.close()

    def run(self, step: Step, cancel: threading.Event) -> None:
        """Run one step. Raise StepFailed. A copy has no lock, no files that are worth an image, and nobody to ask."""
        if step.kind == "exec":
            self._execute(step, cancel)
        elif step.kind == "save":
            self._save(step)
        elif step.kind == "restore":
            self._restore(step)
        elif step.kind in SUBCOMMANDS:
            self._run_compose(step, cancel)

    def _run_compose(self, step: Step, cancel: threading.Event) -> None:
        for container in inspect_copy(self._engine, self._copy):  # Compose leaves behind the anonymous volumes that it does not hand on
            claim_volumes(self._engine, self._copy.id, self._owner_pid, container)
        if step.kind == "up":
            completed = start_services(self._engine, Compose(), self._copy, self._note_longer_wait, cancel, self._up_options)
        else:
            completed = Compose().run(
                [f"--file={self._copy.file}", *SUBCOMMANDS[step.kind], "--", *step.services], self._copy.environment, cancel
            )
        if step.kind == "create":
            self._up_options = [KEEP_CREATED]
        if completed.code:  # that may be the Engine's fault
            raise StepFailed("it did not finish in time" if cancel.is_set() else quote_last_words(completed), is_certain=False)

    def _note_longer_wait(self, _: str) -> None:
        self.has_outwaited_compose = True

    def _find_container(self, step: Step) -> Inspection:
        (service,) = step.services
        for container in inspect_copy(self._engine, self._copy):
            if get_service(container) == service and container["Config"]["Labels"][NUMBER] == str(step.index):
                return container
        raise StepFailed(f"{service} has no container with the number {step.index}")

    def _execute(self, step: Step, cancel: threading.Event) -> None:
        container = self._find_container(step)
        if container["State"]["Status"] != "running":
            raise StepFailed(f"{get_service(container)} is not running")
        # A step gets no other variable: it could ask for any secret of this machine.
        logins = [login for login in list_step_logins() if login.password_variable in step.variables]
        variables: dict[str, str] = {}
        for login in logins:
            options = self._find_login(login, container)
            values = {login.user_variable: options.get("user"), login.password_variable: options.get("password")}
            variables |= {name: str(value) for name, value in values.items() if name in step.variables and value}
        if START_ARGUMENTS in step.variables:
            variables[START_ARGUMENTS] = " ".join(container["Args"])
        completed = exec_in_container(self._engine, container["Id"], step.arguments, variables, STEP_LIMIT_S, cancel)
        if not completed.code:
            return
        if completed.code == TIMEOUT_EXIT_CODE:
            raise StepFailed("it did not finish in time", is_certain=False)
        if exec_in_container(self._engine, container["Id"], ["sh", "-c", ":"], {}, STEP_LIMIT_S, cancel).code:
            raise StepFailed(f"Splitbrain needs `sh` in the image of {get_service(container)} to run it", is_certain=False)
        why = quote_last_words(completed)
        for login in logins:
            if any(word in completed.stdout + completed.stderr for word in login.refusals):
                raise StepFailed(f"{why}; export the password as {login.password_variable}", is_certain=False)
        known = [name for login in list_step_logins() for name in (login.user_variable, login.password_variable)]
        if withheld := [name for name in step.variables if name not in (*known, START_ARGUMENTS)]:
            raise StepFailed(f"{why}; a rehearsal does not pass on {', '.join(withheld)}", is_certain=False)
        raise StepFailed(why)

    def _save(self, step: Step) -> None:
        archive = self._files.enter_context(tempfile.TemporaryFile(dir=Path(self._copy.file).parent))  # noqa: SIM115
        with _blame_step():
            chunks, _ = self._engine.api.get_archive(self._find_container(step)["Id"], step.folder)
        archive.writelines(chunks)
        self._archives[step.file] = archive

    def _restore(self, step: Step) -> None:
        archive = self._archives[step.file]
        archive.seek(0)
        with _blame_step():
            self._engine.api.put_archive(self._find_container(step)["Id"], posixpath.dirname(step.folder), archive)


@contextlib.contextmanager
def _blame_step() -> Iterator[None]:
    """Turn the Engine's refusal, as of a missing or read-only folder, into a failure of the step."""
    try:
        yield
    except APIError as error:
        raise StepFailed(format_api_error(error), is_certain=bool(error.is_client_error())) from error
