"""Gives a copy the settings that its original keeps in data folders, which start empty in the copy.

A server creates its data folder only if that is empty. So the copy starts first, and its files are then compared with the original's. Only
a server whose settings differ is restarted.
"""

from __future__ import annotations

import contextlib
import posixpath
from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.clusters.docker.copies.isolation.binds import is_within
from splitbrain.harness.clusters.docker.copies.settings.settings_files import list_project_containers, read_copy_folders
from splitbrain.harness.clusters.docker.copies.settings.settings_writer import SettingsWriter
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.labels import SERVICE
from splitbrain.harness.core.decisions.target_loading import list_usable_targets, load_target_class
from splitbrain.harness.core.events.projects import MissingSettings
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.copies import Copy, SettingsFolder
from splitbrain.harness.core.protocols.original_settings import Files, HasStoredSettings, StoredSettings
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.run.preparation.chosen_settings import ChosenSettings
from splitbrain.harness.run.preparation.live_settings import SERVER_ERRORS, attach_to_copy, await_servers, open_servers
from splitbrain.harness.run.preparation.startup import read_ready_timeout
from splitbrain.harness.store.plan import Plan

UNREADABLE_HINT = "mount a new volume there in an override file, and give the copy the original's settings with --set-up"
DAMAGED, NO_PLACE = "a file there is malformed", "the copy's files have no place for them"


class Difference(NamedTuple):
    """The settings of one kind in which a folder of the copy differs from the original's."""

    kind: StoredSettings
    original: SettingsFolder
    own: SettingsFolder
    names: list[str]

    def write(self, names: Collection[str]) -> dict[str, str]:
        """Return path in the container -> the text with which it has these settings as the original does."""
        return {posixpath.join(self.own.path, name): text for name, text in self._merge(names).items()}

    def is_writable(self) -> bool:
        """Return whether the copy's files have a place for all of the original's values."""
        wanted, written = self.kind.read(self.original.files), self.kind.read({**self.own.files, **self._merge(self.names)})
        return all(written.get(name) == wanted[name] for name in self.names if name in wanted)

    def _merge(self, names: Collection[str]) -> Files:
        assert self.kind.write is not None
        return self.kind.write(self.own.files, self.original.files, names)

    async def send(self, access: Access) -> str:
        """Give a running cluster the original's values. Return why that failed, or ""."""
        assert self.kind.send is not None
        try:
            await self.kind.send(access, self.original.files, self.names)
        except SERVER_ERRORS as error:
            return f"the copy did not accept them: {error}"
        return ""


def list_kinds() -> list[StoredSettings]:
    """Return what all targets declare. Which of them a service runs is not known before its start."""
    targets: list[object] = [load_target_class(name) for name in list_usable_targets()]
    return list(dict.fromkeys(kind for target in targets if isinstance(target, HasStoredSettings) for kind in target.stored_settings))


def adopt_stored_settings(plan: Plan, copy: Copy, say: Say) -> Copy:
    """Change the running copy. Return it with notes on what it has got, and with what it still lacks."""
    if not copy.original_folders:
        return copy
    with contextlib.closing(Engine()) as engine, engine.translate_errors("giving the copy the original's settings"):
        adoption = _Adoption(engine, plan, copy, say)
        adoption.run()
    notes = [
        f"{service} has got settings from the original's {path}: {format_name_list(sorted(names))}"
        for (service, path), names in adoption.carried.items()
    ]
    for note in notes:
        say(f"note: {note}")
    missing = tuple(dict.fromkeys([*copy.missing_settings, *adoption.missing]))
    return replace(copy, original_folders=(), notes=(*copy.notes, *notes), missing_settings=missing)


def find_differences(
    kinds: Sequence[StoredSettings], original: SettingsFolder, own: SettingsFolder, chosen: ChosenSettings
) -> Iterator[Difference]:
    """Yield the differences between two folders that the user has not asked for. Raise ValueError for a malformed file."""
    for kind in kinds:
        if kind.is_in(original.files) and kind.is_in(own.files):
            wanted, present = kind.read(original.files), kind.read(own.files)
            names = [name for name in wanted if wanted[name] != present.get(name)]
            if not chosen.has_set_up:  # it may call a script, which does not show what it sets
                names += [name for name in present if name not in wanted]
            if names := sorted(name for name in names if not chosen.has(name)):
                yield Difference(kind, original, own, names)


def explain_unreadable(original: SettingsFolder, own: Sequence[SettingsFolder]) -> str:
    """Return why a folder of the original cannot be compared with a container's `own`, or "".

    That is no matter if the copy shows that its server keeps no settings there.
    """
    if not original.problem:
        return next((folder.problem for folder in own if folder.problem), "")
    has_settings_there = any(is_within(folder.path, original.path) or is_within(original.path, folder.path) for folder in own)
    return original.problem if has_settings_there else ""


class _Adoption:
    def __init__(self, engine: Engine, plan: Plan, copy: Copy, say: Say) -> None:
        self._engine, self._plan, self._copy, self._say = engine, plan, copy, say
        self._kinds, self._chosen = list_kinds(), ChosenSettings.read(plan.copy_source)
        self.carried: dict[tuple[str, str], set[str]] = {}  # by service and folder
        self.missing: list[MissingSettings] = []

    def run(self) -> None:
        differences, is_complete = self._compare()
        if differences or not is_complete:  # a replica may still be fetching its data folder
            await_servers(self._plan, self._copy)
            differences, _ = self._compare()
        if written := [each for each in differences if each.kind.write]:
            self._write(written)
            await_servers(self._plan, self._copy)
        if sent := [each for each in differences if each.kind.send]:
            clock.run(self._send(sent))

    def _compare(self) -> tuple[list[Difference], bool]:
        """Return the differences, and whether the copy has all the folders of the original's running services."""
        originals = self._copy.original_folders
        services = {folder.owner for folder in originals}
        listed = list_project_containers(self._engine, [self._copy.project])
        containers = [each for each in listed if each["State"] == "running" and each["Labels"][SERVICE] in services]
        folders = {(each.owner, each.path): each for each in read_copy_folders(self._engine, self._copy.id, containers, self._kinds)}
        differences: list[Difference] = []
        is_complete = True
        for original in originals:
            for container in (each["Id"] for each in containers if each["Labels"][SERVICE] == original.owner):
                own = folders.get((container, original.path), SettingsFolder(container, original.path))
                is_complete &= all(kind.is_in(own.files) for kind in self._kinds if kind.is_in(original.files))
                if problem := explain_unreadable(original, [each for each in folders.values() if each.owner == container]):
                    self._note_unreadable(original, problem)
                try:
                    differences += find_differences(self._kinds, original, own, self._chosen)
                except ValueError:
                    self._note_unreadable(original, DAMAGED)
        return differences, is_complete

    def _note_unreadable(self, folder: SettingsFolder, problem: str) -> None:
        says = f"the settings of {folder.owner} in {folder.path} cannot be read: {problem}"
        self.missing.append(MissingSettings(folder.owner, says, UNREADABLE_HINT))

    def _write(self, differences: Sequence[Difference]) -> None:
        writer = SettingsWriter(self._engine, self._copy, self._say, read_ready_timeout(self._plan))
        servers = writer.order_servers({each.own.owner for each in differences})
        for container in servers:
            own = [each for each in differences if each.own.owner == container]
            texts = {path: text for each in own for path, text in each.write(each.names).items()}
            former = {path: text for each in own for path, text in each.write(()).items()}
            failure = writer.restart_server(container, texts, former, like=posixpath.join(own[0].own.path, min(own[0].own.files)))
            for each in own:
                self._record(each, f"with them, {failure}" if failure else "" if each.is_writable() else NO_PLACE)
        writer.restart_others(servers)

    async def _send(self, differences: Sequence[Difference]) -> None:
        """Send each cluster its newest file in the original, since a member may have been down when the settings were changed."""
        async with open_servers(attach_to_copy(self._plan, self._copy), self._plan.target_options, HasStoredSettings) as (servers, _):
            served: set[str] = set()
            for difference in sorted(differences, key=lambda each: each.original.changed_at, reverse=True):
                access = next((each.access for each in servers if each.service == difference.original.owner), None)
                if access is None:
                    self._record(difference, "its server does not answer")
                elif access.node.name not in served:
                    served.update(node.name for node in access.site.nodes)
                    self._record(difference, await difference.send(access))

    def _record(self, difference: Difference, failure: str) -> None:
        service, names = difference.original.owner, format_name_list(difference.names)
        if failure:
            says = f"the original's {service} has other settings in {difference.original.path} ({names}), but {failure}"
            self.missing.append(MissingSettings(service, says, f"set {names} with --set-up, as you want that tested"))
        else:
            self.carried.setdefault((service, difference.original.path), set()).update(difference.names)
