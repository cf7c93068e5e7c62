"""Saves and restores a project's files: contents, modes, owners, times, extended attributes, and symbolic and hard links."""

from __future__ import annotations

import contextlib
import json
import posixpath
import tempfile
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

from splitbrain.harness.apps.recording.state.files_agent import FOLDER
from splitbrain.harness.apps.recording.state.files_copy import write_complete_copy, write_selection
from splitbrain.harness.apps.recording.state.files_ending import compare_all, explain_no_halt, put_back
from splitbrain.harness.apps.recording.state.files_helper import Helper
from splitbrain.harness.apps.recording.state.files_roots import Root, choose_roots, list_changes, list_servers, list_unrestored
from splitbrain.harness.apps.recording.state.files_servers import set_servers_apart
from splitbrain.harness.apps.recording.state.files_tree import SERVER_FILES, Hold, Tree, decode_entry
from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.ownership import MOUNT_OPTION, Project
from splitbrain.harness.apps.recording.state.restorable import UNTOUCHED, RestoreError
from splitbrain.harness.apps.recording.state.versions import Archive
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.util.formatting import format_count

MAX_BYTES = 8 << 30
MAX_PATHS = 500_000
MAX_LOOKS = 10
UNRECOGNIZED = "unrecognized.json"  # `Project.unrecognized`, so that heal does not restart those servers


class FilesState:
    """The `Restorable` for some roots. `notes` say what is not restored, and `list_left` what has changed outside the roots.

    With a `project`, the files of its unrecognized servers are left out.
    """

    def __init__(
        self, helper: Helper, notes: Iterable[str] = (), list_left: Callable[[], list[str]] = list, project: Project | None = None
    ) -> None:
        self._tree = Tree(helper)
        self._stack = contextlib.ExitStack()
        self.notes = list(notes)
        self.initial_changes: dict[str, dict[str, int]] = {}  # `list_changes` by container; it takes Docker seconds to list them
        self._list_left = list_left
        self._stack.callback(self._tree.close)
        self._roots = helper.roots
        self._project = project
        self._named_logs: set[str] = set()
        try:
            if self._roots:
                self._survey()
        except BaseException as error:
            self.close()
            if isinstance(error, OSError | RestoreError):
                raise SetupError(getattr(error, "seen", f"the project's files cannot be read: {error}"), UNTOUCHED) from error
            raise

    @property
    def tree(self) -> Tree:
        """The files, for the SQLite databases among them."""
        return self._tree

    def describe(self) -> list[str]:
        counts = Counter(key.partition("/")[0] for key, entry in self._tree.versions.present.items() if entry.kind != FOLDER)
        places = {"volume": " (the volume {})", "bind": " (in {} on Docker's host)", "container": ""}
        titles = (f"{root.title}{places[root.kind].format(root.source)}" for root in self._roots)
        roots = [f"{format_count(counts[str(at)], 'file')} in {title}" for at, title in enumerate(titles) if not self._is_left_out(at)]
        holds = ((hold.title, _name_holders(self._tree, hold)) for hold in self._list_late_holds())
        return roots + [f"{title}, only at the end and with a restart of {holders}" for title, holders in holds]

    def explain_no_copy(self) -> str:
        return ""

    def begin(self, folder: Path) -> None:
        tree = self._tree
        tree.close()  # a new agent sends every content
        tree.archive = self._stack.enter_context(contextlib.closing(Archive(folder, is_new=True)))
        tree.contents = "send"
        if self._roots:
            tree.look(is_thorough=True)
            tree.note_holders()
        # If two looks find the same, the held files are as they were at one moment, from which a database recovers as after a crash.
        for left in reversed(range(MAX_LOOKS if tree.held else 0)):
            if not (changing := tree.list_holds(tree.look(is_thorough=True))):
                break
            if not left:
                raise RestoreError(
                    f"{changing[0].title} is written all the time, so it cannot be copied", way_out="run again when it is idle"
                )
        tree.versions.save(0)
        index = {"roots": self._roots, "entries": tree.versions.present, "held": tree.held, "ignored": sorted(tree.ignored)}
        tree.archive.write_index(json.dumps(index))  # JSON, since names need not be UTF-8
        write_complete_copy(tree, folder)
        if self._project and self._project.unrecognized:
            with create_private(folder / UNRECOGNIZED) as file:
                file.write(json.dumps(self._project.unrecognized).encode())

    def save(self, checkpoint: int) -> None:
        if self._roots and not all(map(self._tree.find_hold, self._tree.look())):
            self._tree.note_holders()
        self._tree.versions.save(checkpoint)

    def restore(self, checkpoint: int) -> None:
        tree = self._tree
        if self._roots:
            tree.look()
            if not all(map(tree.find_hold, tree.compare(checkpoint))):
                tree.note_holders()
                tree.look()  # that may have taken a while
                changed = tree.compare(checkpoint).items()
                tree.write({key: entry for key, entry in changed if not (tree.find_hold(key) or tree.find_server_folder(key))}, checkpoint)

    def explain_unrestorable(self, first: int, last: int) -> str:
        changed = [key for key in self._tree.versions.list_changed(first, last) if not self._tree.is_left_to_sqlite(key)]
        for folder in filter(None, map(self._tree.find_server_folder, changed)):
            return f"it changed {self._tree.name(folder)}, the folder of a server that was not recognized"
        for hold in self._tree.list_holds(changed):
            return f"it changed {hold.title}, which {_name_holders(self._tree, hold)} keeps open, so that cannot be restored in place"
        return ""

    def finish(self) -> list[str]:
        remarks = put_back(self._tree)
        if logs := self._tree.logs - self._named_logs:
            remarks.append(f"these logs were opened during the run, and were not restored: {', '.join(sorted(logs))}")
        return remarks + self._list_left()

    def is_erased(self) -> bool:
        return False  # open files cannot be put back without another restart

    def close(self) -> None:
        self._stack.close()

    def _survey(self) -> None:
        """Refuse what cannot be put back, without reading any content."""
        tree = self._tree
        tree.look()
        for number, root in enumerate(self._roots):
            if not (entry := tree.versions.present.get(f"{number}/{root.top}".rstrip("/"))) or entry.kind != FOLDER:
                raise SetupError(
                    f"{root.title} is not a folder, or is reached through a link", UNTOUCHED, "name the folder by its real path"
                )
        tree.note_holders(is_everyone=True)
        self._leave_out_servers()
        size = sum(entry.size for entry in tree.versions.present.values())
        count = len(tree.versions.present)
        if size > MAX_BYTES or count > MAX_PATHS:
            problem = f"{', '.join(root.title for root in self._roots)} hold {count} files and {size >> 20} MB, too much to copy"
            raise SetupError(
                problem, UNTOUCHED, f"test with at most {MAX_PATHS} files and {MAX_BYTES >> 30} GB, or mount the rest read-only"
            )
        self._named_logs = set(tree.logs)
        if tree.logs:
            self.notes.append(f"these logs are open, and are not restored: {', '.join(sorted(tree.logs))}")
        for hold in tree.held.values():
            if why := explain_no_halt(tree, hold):
                raise SetupError(why, UNTOUCHED, "end that process, or run it as a service that can be restarted")

    def _leave_out_servers(self) -> None:
        tree = self._tree
        ignored = set(tree.ignored)
        if self._project:
            self.notes += set_servers_apart(self._project, tree)
        # A server need not have a file open, and may run in a container that starts later.
        markers = (posixpath.split(key) for key in tree.versions.present if posixpath.basename(key) in SERVER_FILES)
        for folder, marker in sorted(markers):
            if folder in tree.versions.present and not tree.is_ignored(folder):
                self.notes.append(f"files in {tree.name(folder)} are not restored, since {marker} marks it as the folder of a server")
                tree.ignore(folder)
        if tree.ignored != ignored:
            tree.look(is_thorough=True)

    def _list_late_holds(self) -> list[Hold]:
        """Return the held files that are restored only at the end."""
        return [hold for pattern, hold in self._tree.held.items() if pattern not in self._tree.restored_by_sqlite]

    def _is_left_out(self, number: int) -> bool:
        return self._tree.is_ignored(f"{number}/{self._roots[number].top}".rstrip("/"))


class FilesRecovery:
    """The `Recovery` for the roots of a run. `open_helper` gets them."""

    def __init__(self, folder: Path, open_helper: Callable[[list[Root]], Helper]) -> None:
        with contextlib.ExitStack() as on_error:
            archive = on_error.enter_context(contextlib.closing(Archive(folder, is_new=False)))
            index = json.loads(archive.read_index(str))
            tree = self._tree = on_error.enter_context(contextlib.closing(Tree(open_helper([Root(*each) for each in index["roots"]]))))
            tree.archive = archive
            tree.contents = "digests"
            tree.ignored = set(index["ignored"])
            tree.held = {pattern: Hold(title, tuple(containers)) for pattern, (title, containers) in index["held"].items()}
            for key, fields in index["entries"].items():
                tree.versions.put(key, decode_entry(fields))
            tree.versions.save(0)
            self._stack = on_error.pop_all()

    def describe_changes(self) -> list[str]:
        tree = self._tree
        counts: dict[str, Counter[str]] = {}
        for key, entry in (plan := compare_all(tree)).items():
            change = "added" if not entry else "changed" if key in tree.versions.present else "removed"
            counts.setdefault(tree.helper.roots[int(key.partition("/")[0])].title, Counter())[change] += 1
        lines = [f"{title}: paths: {', '.join(f'{each[change]} {change}' for change in sorted(each))}" for title, each in counts.items()]
        lines += [f"{title}: cannot be compared, since no running container has it" for title in tree.unreachable]
        holds = [hold for hold in tree.list_holds(plan) if hold.containers]
        return sorted(lines) + [f"{hold.title} has changed, so {_name_holders(tree, hold)} will be restarted" for hold in holds]

    def save_current(self, folder: Path) -> None:
        """Write files.tar, in which a path begins with its service."""
        if not (keys := sorted(compare_all(self._tree))):
            return
        self._tree.close()
        with contextlib.ExitStack() as stack:
            tree = stack.enter_context(contextlib.closing(Tree(self._tree.helper)))
            scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=folder)))
            tree.archive = stack.enter_context(contextlib.closing(Archive(scratch, is_new=True)))
            tree.contents = "send"
            tree.ignored = self._tree.ignored
            tree.look(is_thorough=True)
            # A held file is of use only with the others that belong to it.
            selected = {*keys, *filter(self._tree.find_hold, tree.versions.present)} & tree.versions.present.keys()
            write_selection(tree, selected, folder / "files.tar")

    def restore(self) -> list[str]:
        return put_back(self._tree)

    def is_erased(self) -> bool:
        return False  # open files cannot be put back without another restart

    def close(self) -> None:
        self._stack.close()


def open_state(project: Project) -> FilesState:
    """Return the state of the project's files."""
    servers = list_servers(project)
    changes = {name: list_changes(project, name) for name in project.ids if name not in servers}
    roots = choose_roots(project, changes)

    def list_left() -> list[str]:
        left = []
        for name, before in changes.items():
            if name not in project.ids or name in project.unrecognized:
                continue
            tops = tuple(f"/{root.top}/" for root in roots if root.kind == "container" and root.source == name)
            paths = {path for path, _ in list_changes(project, name).items() - before.items() if not f"{path}/".startswith(tops)}
            if paths := paths - {posixpath.dirname(path) for path in paths}:
                service = project.application.get_service(name)
                path = min(paths)
                hint = f"to restore a folder, add {MOUNT_OPTION} {service}:/FOLDER"
                count = format_count(len(paths), "path")
                left.append(f"changes to {count} outside the restored folders of {service} remain, such as {path}; {hint}")
        return left

    state = FilesState(Helper(project, roots), list_unrestored(project, changes, roots), list_left, project)
    state.initial_changes = changes
    return state


def recover(project: Project, folder: Path) -> FilesRecovery:
    """Return the recovery of the project's files."""
    with contextlib.suppress(FileNotFoundError):
        project.unrecognized |= json.loads((folder / UNRECOGNIZED).read_bytes())
    return FilesRecovery(folder, partial(Helper, project))


def _name_holders(tree: Tree, hold: Hold) -> str:
    holders = {tree.helper.containers.get(each, "a process outside the project") for each in hold.containers}
    return " and ".join(sorted(holders)) or "the application"
