"""Saves and restores all data of a project, as numbered checkpoints."""

from __future__ import annotations

import contextlib
import importlib
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import msgspec

from splitbrain.harness.apps.recording.limits import describe_limits, list_brokers
from splitbrain.harness.apps.recording.state import journal, sqlite_agent
from splitbrain.harness.apps.recording.state.files_helper import Helper
from splitbrain.harness.apps.recording.state.files_tree import Tree
from splitbrain.harness.apps.recording.state.halting import ApplicationHalt
from splitbrain.harness.apps.recording.state.journal import Journal, Manifest, Part
from splitbrain.harness.apps.recording.state.last_restore import Ending, LastRestore, restore_and_restart
from splitbrain.harness.apps.recording.state.ownership import Project
from splitbrain.harness.apps.recording.state.restorable import UNTOUCHED, Restorable, RestoreError
from splitbrain.harness.apps.recording.state.retrying import call_patiently
from splitbrain.harness.apps.recording.state.server_settings import SettingsWatch
from splitbrain.harness.apps.recording.state.sqlite import SqliteState, explain_unobserved, list_users
from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.containers import ContainerApplication
from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.apps.scenarios.stores.changes import Store
from splitbrain.harness.apps.scenarios.stores.discovery import OUTSIDE, Opened, open_stores
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.steps.templates import StepError

FILES = "files"
MODULES = {  # a database's target, or FILES -> its module in this package (see restorable.py)
    "postgres": "postgres",
    "mariadb": "mysql",
    "redis": "redis",
    "mongodb": "mongodb",
    FILES: "files",
}
WEAKER = (
    "which has no message to hold or lose: requests that write there are only sent at once, several times, which finds fewer races and "
    "tries no crash"
)
T = TypeVar("T")


class ProjectState:
    """The data of an attached project. Its methods block, and are called by one thread at a time, which is not the event loop's.

    Creating it changes nothing, and raises SetupError for what must be refused. `mounts` are the bind mounts and external volumes that the
    user has named. Call `close` in any case; it also closes the stores.

    opened      the stores, whose `take_changes` reports what `save` has read, and nothing from before the end of the last `restore`
    unrestored  service -> a clause that says why data that it keeps or uses is not restored
    """

    def __init__(self, application: Application, run_id: str, mounts: Sequence[str] = ()) -> None:
        if not isinstance(application, ContainerApplication):
            raise SetupError("data is restored only in Docker containers", UNTOUCHED, "run the application with Docker Compose")
        self._project = Project(application, run_id, mounts)
        self._last = 0
        self._application = application
        self._halt = ApplicationHalt(self._project, application.notes.append)
        self._parts: dict[Part, Restorable] = {}
        self._locators: dict[Part, Callable[[], Server]] = {}
        self._watches: list[SettingsWatch] = []
        self._journal: Journal | None = None
        self._sqlite: SqliteState | None = None
        self.notes: list[str] = []  # which files are not restored
        self.opened = Opened([], {})
        self.unrestored: dict[str, str] = {}
        try:
            self._project.check_named()
            self._refuse_earlier_journal()
            self.opened = open_stores(application, self._open_database, reports_sqlite=FILES not in MODULES)
            self.unrestored |= {service: each.reason for service, each in self.opened.unseen.items()}
            if outside := next((reason for reason in self.unrestored.values() if OUTSIDE in reason), ""):
                raise SetupError(outside, UNTOUCHED, "run that database as a service of the project, so that it can be restored")
            if FILES in MODULES:
                files = self._parts[Part(FILES)] = import_kind(FILES).open_state(self._project)
                self.notes = files.notes
                self.unrestored |= {application.get_service(name): clause for name, clause in self._project.unrecognized.items()}
                self._open_sqlite(files.tree, files.initial_changes)
            self._halt.choose_containers()
        except BaseException:
            self.close()
            raise

    def describe(self) -> list[str]:
        """Return a phrase for each database and volume that would be overwritten."""
        phrases = [phrase for part in self._parts for phrase in self._call(part, self._parts[part].describe)]
        return [*phrases, *(self._sqlite.describe() if self._sqlite else ())]

    def describe_ending(self) -> list[str]:
        """Return the sentences about the copies and the last restart, which the user must read before agreeing."""
        reasons = [self._call(part, state.explain_no_copy) for part, state in self._parts.items()]
        return [f"No complete copy is possible: {reason}." for reason in reasons if reason] + self._halt.describe()

    def list_lasting(self) -> list[str]:
        """Return a clause for each store and folder that requests could change, and that is not restored."""
        brokers = [f"what {service} holds is not restored" for service in list_brokers(self._application)]
        return [*brokers, *self.unrestored.values(), *self.notes]

    def describe_limits(self) -> list[str]:
        """Return the lines about what cannot be tested."""
        return describe_limits(self._application, self.opened)

    def follow_containers(self) -> None:
        """Learn the ids, addresses and mounts of the containers that were recreated."""
        self._application.follow_recreated()
        self._project.refresh()

    def begin(self) -> None:
        """Save checkpoint 0 on disk. Raise SetupError if that cannot be done."""
        project = self._project
        draft = Journal(self._create_folder())

        def begin_part(index: int, state: Restorable) -> None:
            state.begin(draft.add_folder(index))

        try:
            for index, (part, state) in enumerate(self._parts.items()):
                self._call(part, partial(begin_part, index, state))
            self._watches = [SettingsWatch(part.kind, self._name(part), locate) for part, locate in self._locators.items()]
            mounts = project.list_named_sources()
            storage = identify_storage(project)
            draft.commit(Manifest(project.ids, mounts, list(self._parts), time.time(), project.compose_projects, storage))
            self._journal = draft
            self._call_sqlite(lambda sqlite: sqlite.save(0))  # only now, since reading it may write a checkpoint of its log
        except RestoreError as error:
            raise SetupError(error.seen, UNTOUCHED, error.way_out) from error
        except OSError as error:
            problem = f"the data cannot be copied to {draft.folder}: {error.strerror}"
            raise SetupError(problem, UNTOUCHED, "set XDG_STATE_HOME to a folder with enough space") from error
        finally:
            if not self._journal:
                draft.remove()

    def save(self) -> int:
        """Save the present state, and return its checkpoint. Raise RestoreError if a server stays unavailable."""
        assert self._journal, "begin() comes first"
        self._last += 1
        for part, state in self._parts.items():
            self._call(part, partial(state.save, self._last))
        self._call_sqlite(lambda sqlite: sqlite.save(self._last))
        return self._last

    def restore(self, checkpoint: int) -> None:
        """Put back any checkpoint. After a RestoreError, some parts may have been restored and others not, until the next `restore`."""
        assert self._journal and 0 <= checkpoint <= self._last, "no such checkpoint"
        for part, state in self._parts.items():
            self._call(part, partial(state.restore, checkpoint))
        self._call_sqlite(lambda sqlite: sqlite.restore(checkpoint))

    def block_writes(self, store: str, seconds: float) -> None:
        """Take the write lock of an SQLite database for some seconds, and return at once."""
        assert self._sqlite
        self._sqlite.block_writes(store, seconds)

    def explain_unrestorable(self, first: int, last: int) -> str:
        """Return a clause that says why a difference between two checkpoints cannot be restored, or ""."""
        return next(filter(None, (state.explain_unrestorable(first, last) for state in self._parts.values())), "")

    def close(self, before_restart: Callable[[], object] = lambda: None) -> Ending:
        """Put back checkpoint 0, and restart the application. The journal is removed only if all the data has been verified.

        A copy is left as it is, since it is about to be removed.
        """
        kept = self._journal
        self._journal = None
        with contextlib.ExitStack() as stack:
            stack.callback(self._project.engine.close)
            for close in [state.close for state in self._parts.values()] + [store.close for store in self.opened.stores]:
                stack.callback(close)
            if self._sqlite:
                self._sqlite.close()  # before its files are put back
            if not kept:
                return Ending([], [])
            stack.callback(kept.close)
            if self._application.copy is not None:
                return Ending([], [])
            with contextlib.suppress(SplitbrainError):  # the parts then say what cannot be reached
                self.follow_containers()
            parts = [LastRestore(self._name(part), state.finish, state.is_erased) for part, state in self._parts.items()]
            ending = restore_and_restart(self._halt, parts, before_restart)
            if not ending.losses:
                kept.remove()
            ending.remarks.extend(clause for watch in self._watches for clause in watch.describe_changes())
        return ending

    def _create_folder(self) -> Path:
        """Create the journal's folder. That of a copy goes with the copy, so `heal` never tries to put its data back."""
        if (copy := self._application.copy) is None:
            return journal.create_folder(journal.FOLDER, self._project.run_id)
        folder = Path(copy.file).with_name(journal.FOLDER)
        folder.mkdir(mode=0o700)
        return folder

    def _open_database(self, target: str, container: str, locate: Callable[[], Server]) -> Store | None:
        service = self._project.application.get_service(container)
        if target not in MODULES:
            self.unrestored[service] = f"{service} is observed, but its data is not restored"
            return None
        try:
            state = self._parts[Part(target, container)] = import_kind(target).open_state(self._halt.build_site(container, locate))
        except StepError as error:
            raise SetupError(f"Splitbrain {error}", UNTOUCHED, error.hint) from error
        except OSError as error:
            hint = f"read `{self._project.application.describe_logs(service)}`"
            raise SetupError(f"{service} does not answer: {error}", UNTOUCHED, hint) from error
        self._locators[Part(target, container)] = locate
        store: Store = state
        return store

    def _open_sqlite(self, tree: Tree, changes: dict[str, dict[str, int]]) -> None:
        """Observe the SQLite databases among the files, and note those that cannot be."""
        project = self._project
        application = self._application
        try:
            self._sqlite = SqliteState(tree, Helper(project, tree.helper.roots, sqlite_agent.__file__, ["SYS_CHROOT"]))
        except OSError as error:
            raise SetupError(f"the project's files cannot be read: {error}", UNTOUCHED) from error
        for key, store in self._sqlite.stores.items():
            self.opened.stores.append(store)
            application.embedded_stores[store.service] = set(map(application.get_service, list_users(project, tree, key)))
            application.add_limit(f"{tree.name(key)} is SQLite, {WEAKER}")
        for service, unseen in explain_unobserved(project, tree, self._sqlite, changes).items():
            self.opened.unseen.setdefault(service, unseen)
            self.unrestored.setdefault(service, unseen.reason)
            application.add_limit(f"to have the SQLite data of {service} tested, {unseen.hint}")

    def _call_sqlite(self, function: Callable[[SqliteState], None]) -> None:
        if self._sqlite:
            call_patiently("SQLite", partial(function, self._sqlite))

    def _refuse_earlier_journal(self) -> None:
        """Refuse to take for checkpoint 0 what another run has overwritten."""
        for folder in journal.list_journals():
            with contextlib.suppress(OSError, msgspec.DecodeError):
                if (manifest := journal.read_manifest(folder)) and (shared := manifest.containers.keys() & self._project.ids.keys()):
                    problem = f"the run {folder.name} has not put back the data of {min(shared)}"
                    raise SetupError(
                        problem, UNTOUCHED, f"run `splitbrain heal {folder.name}`, or delete {folder} to keep the data as it is now"
                    )

    def _call(self, part: Part, function: Callable[[], T]) -> T:
        return call_patiently(self._name(part), function)

    def _name(self, part: Part) -> str:
        return self._application.get_service(part.container) if part.container else "a volume"


def identify_storage(project: Project) -> dict[str, list[str]]:
    """Return container -> its writable volumes and folders. A recreated container with the same ones has the same data."""
    return {name: sorted(mount.source for mount in mounts if mount.source) for name, mounts in project.mounts.items()}


def import_kind(kind: str) -> Any:
    """Return the module that restores a kind of data."""
    return importlib.import_module(f"{__package__}.{MODULES[kind]}")
