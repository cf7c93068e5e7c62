"""Writes the files that `task_files.py` has described into a volume of the copy, and lets each task mount its own."""

from __future__ import annotations

import base64
import io
import json
import posixpath
import tarfile
import time
from collections.abc import Mapping

from docker.errors import APIError
from docker.types import Mount

from splitbrain.harness.clusters.docker.compose.model import TASK_FILE, Model, escape_dollars
from splitbrain.harness.clusters.docker.copies.hosts.task_files import hash_privately, list_uses, locate_use
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import create_unstarted, run_once
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.core.errors import SetupError

BY_NAME, BY_PATH = "/task-files", "/task-files-by-path"  # the volume, and the same as the services mount it
NO_PATH = "the Engine cannot mount a file of a volume by its path, as under WSL 2"


def mount_task_files(engine: Engine, blueprint: Blueprint) -> None:
    """Turn the described configs and secrets into read-only mounts. Docker's exceptions propagate."""
    model = blueprint.model
    uses = [(service, section, use) for service in model["services"].values() for section, use in list_uses(service) if TASK_FILE in use]
    if not uses:
        return
    folder = _store_files(engine, blueprint, {_name_file(use): use[TASK_FILE] for _, _, use in uses})
    if not folder:
        blueprint.notes.append(f"configs and secrets keep the owners and modes of your files, since {NO_PATH}")
    for service, section, use in uses:
        source = escape_dollars(posixpath.join(folder, _name_file(use))) if folder else _get_plain_file(model, section, use)
        service[section].remove(use)
        service.setdefault("volumes", []).append({"type": "bind", "source": source, "target": locate_use(section, use), "read_only": True})
    model["secrets"] = {key: secret for key, secret in model["secrets"].items() if not secret.get("external")}


def _name_file(use: Model) -> str:
    """Equal files get one name, also in the two forms of a copy with a pending change."""
    return hash_privately(json.dumps(use[TASK_FILE]))[:24]


def _get_plain_file(model: Model, section: str, use: Model) -> str:
    definition = model[section][use["source"]]
    if "file" not in definition or definition.get("template_driver"):
        hint = "give it a `file` that is no template, in an override"
        raise SetupError(f"`{section}: {use['source']}` cannot be written, since {NO_PATH}", "nothing was started", hint)
    return str(definition["file"])


def _store_files(engine: Engine, blueprint: Blueprint, files: Mapping[str, Model]) -> str:
    """Return their folder on the Engine's host, or "" if a mount of that path leads elsewhere, or nowhere."""
    api, labels = engine.api, blueprint.make_labels("once")
    volume = api.create_volume(f"{blueprint.project}-task-files", labels=blueprint.make_labels("volume"))
    by_name = Mount(BY_NAME, volume["Name"], no_copy=True)
    # Unlike a helper, this container has the users of the services, even if the Engine remaps them.
    with create_unstarted(engine, blueprint.id, helper_tag(), [by_name]) as writer:
        api.put_archive(writer, BY_NAME, _pack(files))
    mounts = [by_name, Mount(BY_PATH, volume["Mountpoint"], type="bind", read_only=True)]
    try:
        check = run_once(engine, ["test", BY_NAME, "-ef", BY_PATH], labels, {"mounts": mounts})
    except APIError as error:
        if volume["Mountpoint"] not in str(error.explanation):
            raise
        return ""
    if check.err:
        raise SetupError(f"the stack's configs and secrets could not be checked: {check.err.strip()}", "nothing was started")
    return "" if check.code else str(volume["Mountpoint"])


def _pack(files: Mapping[str, Model]) -> bytes:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name, file in files.items():
            content, entry = base64.b64decode(file["content"]), tarfile.TarInfo(name)
            entry.size, entry.uid, entry.gid, entry.mode, entry.mtime = len(content), file["uid"], file["gid"], file["mode"], time.time()
            tar.addfile(entry, io.BytesIO(content))
    return archive.getvalue()
