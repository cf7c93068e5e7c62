"""Decides what becomes of each bind mount. `filling.py` makes the copies.

A *root* is a path that some service mounts writable, and that lies in no other such path. Each root is copied once, and all mounts of it
or of its parts lead to that copy, so services share what they share in the original. Other read-only mounts keep the user's files.
Before that, paths with the same files get one spelling, and a volume that stands for such a path becomes a bind mount.

A root that is too large starts empty, except for its small parts that are mounted on their own, such as a configuration file.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from splitbrain.harness.clusters.docker.compose.model import Model, escape_dollars, unescape_dollars
from splitbrain.harness.clusters.docker.copies.isolation.aliases import choose_spellings
from splitbrain.harness.clusters.docker.copies.isolation.host_files import FILE, MAX_BYTES, MAX_COPIED_FILES, MISSING, PathFacts, locate
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint, Obstacle
from splitbrain.harness.clusters.docker.copies.project.data_services import identify_image
from splitbrain.harness.core.protocols.copies import CopySource

Survey = Callable[[Mapping[str, bool]], dict[str, PathFacts]]  # as `host_files.survey_paths`, but on the Engine's host
STAGE = "/splitbrain-stage"
BIND_KEY_PREFIX = "sb-bind"  # of a volume that stands in for a bind mount
HARMLESS_DEVICES = ("/dev/null", "/dev/zero", "/dev/random", "/dev/urandom")
KERNEL_FOLDERS = ("/dev", "/proc", "/sys")
ENGINE_PATHS = ("/run/docker.sock", "/var/run/docker.sock", "/var/lib/docker")
TOO_LARGE = f"too large to copy (over {MAX_BYTES >> 20} MiB or {MAX_COPIED_FILES:,} files)"


class Bind(NamedTuple):
    """A bind mount, or one of a volume that binds a folder: its service, its path on the Engine's host, and its entry in the model."""

    service: str
    path: str
    mount: Model


def is_within(path: str, folder: str) -> bool:
    """Return True if the path is the folder or lies below it."""
    return PurePosixPath(path).is_relative_to(folder)


def list_binds(model: Model) -> list[Bind]:
    """Return the bind mounts of all services, except those of devices without a state."""
    return [
        Bind(name, posixpath.normpath(unescape_dollars(mount["source"])), mount)
        for name, service in model["services"].items()
        for mount in service.get("volumes", ())
        if mount["type"] == "bind" and mount["source"] not in HARMLESS_DEVICES
    ]


def get_volume_folder(volume: Model) -> str:
    """Return the folder for which a volume stands, by `driver_opts` with `o: bind`, or ""."""
    options = volume.get("driver_opts", {})
    is_bind = volume.get("driver", "local") == "local" and "bind" in options.get("o", "")
    return posixpath.normpath(unescape_dollars(options["device"])) if is_bind and options.get("device") else ""


def list_folder_volumes(model: Model) -> list[Bind]:
    """Return the mounts of the volumes that stand for a folder."""
    return [
        Bind(name, posixpath.normpath(posixpath.join(folder, unescape_dollars(mount.get("volume", {}).get("subpath", "")))), mount)
        for name, service in model["services"].items()
        for mount in service.get("volumes", ())
        if mount["type"] == "volume" and (folder := get_volume_folder(model["volumes"].get(mount.get("source"), {})))
    ]


def list_source_paths(blueprint: Blueprint) -> list[str]:
    """Return the paths on the Engine's host whose contents a copy gets, before `filling.py` has made its private copies."""
    shared = [bind.path for bind in list_binds(blueprint.model) if not is_within(bind.path, STAGE)]
    shared += [path for _, _, path in _list_mounted_files(blueprint.model)]
    copied = [*blueprint.seeds.values(), *(path for path, exists in blueprint.staged.items() if exists)]
    return sorted({*shared, *copied} - blueprint.emptied)


class BindMounts:
    """The bind mounts of a project, and the facts about their sources.

    `related` are those that the same copy has before or after an override. Both forms then lead to the same private copies.
    """

    def __init__(self, model: Model, survey: Survey, related: Sequence[Bind] = ()) -> None:
        self._services: Model = model["services"]
        related = [bind._replace(mount=dict(bind.mount)) for bind in related]  # they are rewritten too
        mounts = [bind for bind in (*list_binds(model), *list_folder_volumes(model), *related) if not _judge_name(bind.path)]
        self._facts: dict[str, PathFacts] = {}
        self._spellings: dict[str, str] = {}
        self._examine(model, related, survey)
        if self._unify(mounts, survey):
            self._examine(model, [bind._replace(path=self._spellings.get(bind.path, bind.path)) for bind in related], survey)

    def _examine(self, model: Model, related: Sequence[Bind], survey: Survey) -> None:
        """Find the roots, and the facts about each source."""
        self._binds = list_binds(model)
        self._related = related = [bind for bind in related if bind.mount["type"] == "bind"]
        self._uses = [(bind.service, "volumes", bind.path) for bind in self._binds] + list(_list_mounted_files(model))
        paths = {path for _, _, path in self._uses} | {bind.path for bind in related}
        self._facts = {path: PathFacts(FILE, problem) for path in paths if (problem := _judge_name(path))}
        paths -= set(self._facts)
        writable = paths & {bind.path for bind in (*self._binds, *related) if not bind.mount.get("read_only")}
        self._roots = sorted({_find_root(path, writable) for path in writable})
        if paths:
            self._facts |= survey({path: bool(_find_root(path, writable)) for path in sorted(paths)})

    def _unify(self, mounts: Sequence[Bind], survey: Survey) -> bool:
        """Let the mounts that have files in common say so by their paths. Return whether any was changed."""
        if len({(bind.path, bind.mount["type"]) for bind in mounts}) < 2 or all(bind.mount.get("read_only") for bind in mounts):
            return False
        unseen = sorted({bind.path for bind in mounts} - self._facts.keys())
        facts = self._facts | (survey(dict.fromkeys(unseen, True)) if unseen else {})
        # The Engine cannot be asked about a path that Docker has yet to create.
        spellings = choose_spellings({bind.path: facts[bind.path].place or locate(bind.path) for bind in mounts})
        sources = {bind.mount["source"] for bind in mounts if any(_is_sharing_hidden(bind, other, spellings) for other in mounts)}
        self._spellings = {bind.path: spellings[bind.path] for bind in mounts if bind.mount["source"] in sources}
        for bind in mounts:
            if bind.path in self._spellings:
                if bind.mount["type"] == "volume":  # Docker still fills an empty one from the image
                    bind.mount["volume"] = {"nocopy": bind.mount.get("volume", {}).get("nocopy", False)}
                bind.mount.update(type="bind", source=escape_dollars(spellings[bind.path]))
        return bool(sources)

    def find_obstacles(self) -> Iterator[Obstacle]:
        """Yield the mounts that cannot be made private."""
        for service, key, path in self._uses:
            facts = self._facts[path]
            if facts.problem:
                yield Obstacle(service, f"{key}: {path}", facts.problem)
            elif facts.kind == MISSING and key != "volumes":
                yield Obstacle(service, f"{key}: {path}", "does not exist")

    def find_lost_code(self, source: CopySource) -> Iterator[Obstacle]:
        """Yield the mounts that would start empty, although they have the project's folder or what their service is built from."""
        for bind in self._binds:
            if not self._facts[bind.path].is_large:
                continue
            context = unescape_dollars(self._services[bind.service].get("build", {}).get("context", ""))
            if is_within(source.folder, bind.path) or is_within(context, bind.path):
                yield Obstacle(bind.service, f"volumes: {bind.path}", f"has source code, but is {TOO_LARGE}")

    def make_private(self, blueprint: Blueprint) -> None:
        """Rewrite the mounts, and note in the blueprint what has to be copied."""
        self._choose_emptied(blueprint)
        groups: dict[str, list[Bind]] = {root: [] for root in self._roots}
        for bind in self._binds:
            bind.mount.pop("bind", None)  # relabelling and propagation would change the host
            bind.mount.pop("consistency", None)
            if root := _find_root(bind.path, self._roots):
                groups[root].append(bind)
            elif self._facts[bind.path].kind == MISSING:  # Docker would create it in the user's folder
                groups.setdefault(bind.path, []).append(bind)
            else:
                for cover in self._cover_roots(blueprint.model, bind):
                    groups[cover.path].append(cover)
        for bind in self._related:
            if root := _find_root(bind.path, self._roots):
                groups[root].append(bind)
        for index, (root, binds) in enumerate(groups.items()):
            if self._facts[root].kind == FILE or any(bind.path != root for bind in binds):
                self._stage(blueprint, root, binds)
            else:
                self._replace_by_volume(blueprint, root, binds, index)
        for bind in list_binds(blueprint.model):
            bind.mount.pop("volume", None)
        blueprint.emptied.update([path for path, spelling in self._spellings.items() if spelling in blueprint.emptied])
        if missing := sorted(path for path, facts in self._facts.items() if facts.kind == MISSING):
            blueprint.notes.append(f"mounted paths that do not exist are empty folders in the copy: {', '.join(missing)}")
        if with_sockets := [root for root in self._roots if self._facts[root].has_socket]:
            blueprint.notes.append(f"nothing listens on the copied sockets in {', '.join(with_sockets)}")

    def _choose_emptied(self, blueprint: Blueprint) -> None:
        """Let the large roots start empty, and those that other members of their clusters have in the same place."""
        large = [root for root in self._roots if self._facts[root].is_large]
        peers = sorted(self._list_peer_roots(large, blueprint.data_services))
        blueprint.emptied.update(large, peers)
        blueprint.gaps += [f"{root} starts empty" for root in (*large, *peers)]
        if large:
            blueprint.notes.append(f"mounted paths that are {TOO_LARGE} start empty in the copy: {', '.join(large)}")
        if peers:
            blueprint.notes.append(f"the same folders of the other servers start empty too, so that their data fits: {', '.join(peers)}")

    def _list_peer_roots(self, large: Collection[str], data_services: Collection[str]) -> set[str]:
        """A replica with its old data would not follow a primary that starts afresh."""

        def locate(bind: Bind) -> tuple[object, str]:
            return identify_image(self._services[bind.service]), bind.mount["target"]

        of_stores = [bind for bind in self._binds if bind.service in data_services and bind.path in self._roots]
        places = [locate(bind) for bind in of_stores if bind.path in large]
        return {bind.path for bind in of_stores if locate(bind) in places and self._facts[bind.path].kind != MISSING}.difference(large)

    def _cover_roots(self, model: Model, shared: Bind) -> Iterator[Bind]:
        """Add a mount for each root within a read-only folder, where the service would otherwise see the original's files."""
        mounts = model["services"][shared.service]["volumes"]
        deeper = [mount["target"] for mount in mounts if mount is not shared.mount and is_within(mount["target"], shared.mount["target"])]
        for root in self._roots:
            if not is_within(root, shared.path) or self._facts[root].kind == MISSING:
                continue
            target = posixpath.join(shared.mount["target"], escape_dollars(posixpath.relpath(root, shared.path)))
            if not any(is_within(target, other) for other in deeper):
                mounts.append({"type": "bind", "source": escape_dollars(root), "target": target, "read_only": True})
                yield Bind(shared.service, root, mounts[-1])

    def _stage(self, blueprint: Blueprint, root: str, binds: list[Bind]) -> None:
        blueprint.staged[root] = self._facts[root].kind != MISSING
        for bind in binds:
            bind.mount["source"] = STAGE + escape_dollars(bind.path)
        if root in blueprint.emptied:
            self._stage_parts(blueprint, root, {bind.path for bind in binds} - {root})

    def _stage_parts(self, blueprint: Blueprint, root: str, parts: Collection[str]) -> None:
        """Stage the mounted parts of an emptied root, each after the folders that lead to it."""
        existing = [part for part in parts if self._facts[part].kind != MISSING]
        copied = [part for part in existing if not self._facts[part].is_large]
        for part in sorted(existing):
            for path in _list_steps(part):
                outermost_copied = _find_root(path, copied)
                if not is_within(path, root) or outermost_copied not in ("", path):
                    continue
                blueprint.staged[path] = True
                if not outermost_copied:
                    blueprint.emptied.add(path)

    def _replace_by_volume(self, blueprint: Blueprint, root: str, binds: list[Bind], index: int) -> None:
        key = f"{BIND_KEY_PREFIX}{index}-{re.sub(r'[^A-Za-z0-9_.-]', '_', posixpath.basename(root))}"
        blueprint.model["volumes"][key] = {"name": f"{blueprint.project}_{key}", "labels": blueprint.make_labels("volume")}
        if self._facts[root].kind != MISSING:
            blueprint.seeds[key] = root
        for bind in binds:
            bind.mount.update(type="volume", source=key)
            bind.mount.setdefault("volume", {"nocopy": True})  # a bind mount hides the image's files too


def _is_sharing_hidden(one: Bind, other: Bind, spellings: Mapping[str, str]) -> bool:
    """Return whether two mounts have files in common that one can write, and that a copy would have twice as they are written."""
    first, second = spellings[one.path], spellings[other.path]
    if not (is_within(first, second) or is_within(second, first)) or all(bind.mount.get("read_only") for bind in (one, other)):
        return False
    types = {one.mount["type"], other.mount["type"]}
    if types == {"volume"}:  # volumes that name the same folder get one key
        return bool(one.mount["source"] != other.mount["source"] and one.path != other.path)
    return "volume" in types or (first, second) != (one.path, other.path)


def _list_mounted_files(model: Model) -> Iterator[tuple[str, str, str]]:
    """Yield the service, key and path of each secret and config that Compose mounts read-only from a file."""
    for name, service in model["services"].items():
        for section in ("secrets", "configs"):
            for use in service.get(section, ()):
                if file := model[section].get(use["source"], {}).get("file"):
                    yield name, section, unescape_dollars(file)


def _find_root(path: str, candidates: Collection[str]) -> str:
    """Return the outermost candidate that contains the path, or ""."""
    return next((folder for folder in _list_steps(path) if folder in candidates), "")


def _list_steps(path: str) -> list[str]:
    """Return the folders around a path, the outermost first, and then the path."""
    return [*map(str, reversed(PurePosixPath(path).parents)), path]


def _judge_name(path: str) -> str:
    """Return why a path is refused without looking at it, or ""."""
    if not path.startswith("/"):
        return "is not a path on a Linux host"
    path = "/" + path.lstrip("/")  # files for Windows have //var/run/docker.sock
    if any(is_within(engine_path, path) for engine_path in ENGINE_PATHS):
        return "gives it access to Docker"
    if any(is_within(path, folder) for folder in KERNEL_FOLDERS) and not is_within(posixpath.dirname(path), "/dev/shm"):
        return "opens the host's kernel or devices to it"
    return ""
