"""Decides what a task finds in its configs and secrets. `task_file_mounts.py` gives it those files.

Swarm writes them anew for each task, with its own owner and mode, and fills in those that have a `template_driver`. The sources are read on
this machine, as `docker stack deploy` does. An external secret gets a made-up value: the real one is in the Swarm, which a copy never asks.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import posixpath
import secrets
from collections.abc import Iterator, Mapping
from pathlib import Path

from splitbrain.harness.clusters.docker.compose.model import OBSTACLE, TASK_FILE, Model, unescape_dollars
from splitbrain.harness.clusters.docker.copies.hosts.templates import Unfillable, fill_file_template
from splitbrain.harness.core.secrets.secret_search import SECRETS_FOLDER

FOLDERS = {"configs": "/", "secrets": SECRETS_FOLDER}  # of a relative target
DEFAULT_MODE, MAX_BYTES = 0o444, 1000 * 1024
_SEED = secrets.token_bytes(16)  # all copies of one command get the same values


def list_uses(service: Model) -> Iterator[tuple[str, Model]]:
    """Yield the section and the entry of each of a service's configs and secrets."""
    return ((section, use) for section in FOLDERS for use in service.get(section, ()))


def locate_use(section: str, use: Model) -> str:
    """Return its path in the container."""
    return posixpath.join(FOLDERS[section], use.get("target") or use["source"])


def list_made_up_secrets(model: Model) -> list[str]:
    """Return the keys of the external secrets that some service uses."""
    used = {use["source"] for service in model["services"].values() for use in service.get("secrets", ())}
    return [key for key, secret in model["secrets"].items() if secret.get("external") and key in used]


def make_up_value(name: str) -> str:
    """Return the value of a secret. It is also fit to name a user or a database."""
    return f"s{hash_privately(name)[:23]}"


def hash_privately(text: str) -> str:
    """Return a hash from which nobody can guess the text."""
    return hashlib.sha256(_SEED + text.encode()).hexdigest()


def read_templates(model: Model, service: Model) -> list[str]:
    """Return the texts of a service's files that are templates, as far as they can be read."""
    texts = []
    for section, use in list_uses(service):
        if model[section].get(use["source"], {}).get("template_driver"):
            with contextlib.suppress(Unfillable):  # `describe_task_files` reports it
                texts.append(_read_source(model, section, use))
    return texts


def describe_task_files(model: Model, task: Model, values: Mapping[str, str]) -> None:
    """Give each of a task's entries its TASK_FILE, or else its OBSTACLE. `values` are the task's, and its variables are filled in."""
    for section, use in list_uses(task):
        if not _is_delivered(model, section, use):
            continue
        try:
            content = _render(model, task, section, use, values).encode(errors="surrogateescape")
            use[TASK_FILE] = {"content": base64.b64encode(content).decode(), **_read_permissions(use)}
        except Unfillable as error:
            use[OBSTACLE] = str(error)


def _is_delivered(model: Model, section: str, use: Model) -> bool:
    """An external config is refused later, and Compose writes one with `content` itself."""
    definition = model[section].get(use["source"], {})
    return "file" in definition or (section == "secrets" and bool(definition.get("external")))


def _render(model: Model, task: Model, section: str, use: Model, values: Mapping[str, str]) -> str:
    def call(function: str, argument: str) -> str:
        if function == "env":  # Swarm does not look at the image's variables
            value = (task.get("environment") or {}).get(argument)
            return "" if value is None else unescape_dollars(str(value))
        wanted = f"{function}s"
        for other in task.get(wanted, ()):
            is_named = unescape_dollars(locate_use(wanted, other)) == posixpath.join(FOLDERS[wanted], argument)
            if is_named and _is_delivered(model, wanted, other):
                return _read_source(model, wanted, other)  # as it is, even if it is a template too
        raise Unfillable(f"is a template that needs the {function} {argument}, and the service has no file with that target")

    text, definition = _read_source(model, section, use), model[section][use["source"]]
    driver = "" if definition.get("external") else definition.get("template_driver")
    if driver and driver != "golang":
        raise Unfillable(f"has the unknown template_driver {driver}")
    return fill_file_template(text, values, call) if driver else text


def _read_source(model: Model, section: str, use: Model) -> str:
    definition = model[section][use["source"]]
    if definition.get("external"):
        return make_up_value(definition["name"])
    path = Path(unescape_dollars(definition.get("file", "")))
    try:
        if not path.is_file():  # reading a pipe might never end
            raise Unfillable(f"needs {path}, which is not a file on this machine")
        if path.stat().st_size > MAX_BYTES:
            raise Unfillable(f"needs {path}, which is larger than Swarm allows")
        return path.read_bytes().decode(errors="surrogateescape")
    except OSError as error:
        raise Unfillable(f"needs {path}, which cannot be read ({error.strerror})") from error


def _read_permissions(use: Model) -> dict[str, int]:
    owners = {key: str(use.get(key) or 0) for key in ("uid", "gid")}
    if not all(owner.isdecimal() for owner in owners.values()):
        raise Unfillable("has a `uid` or `gid` that is not a number, as Swarm requires")
    mode = use.get("mode", DEFAULT_MODE)
    mode = int(mode, 8) if isinstance(mode, str) else mode  # a current Compose prints "0440", and earlier ones 288
    return {"uid": int(owners["uid"]), "gid": int(owners["gid"]), "mode": mode & 0o777}
