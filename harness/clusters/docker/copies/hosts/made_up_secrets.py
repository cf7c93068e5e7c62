"""Gives a stack's external secrets values of their own. The real ones are in the Swarm, which a copy never asks."""

from __future__ import annotations

import hashlib
import posixpath
import secrets
from collections.abc import Iterable

from docker.types import Mount

from splitbrain.harness.clusters.docker.compose.model import MADE_UP, Model, escape_dollars
from splitbrain.harness.clusters.docker.copies.hosts.templates import make_id
from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import run_once
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.secrets.secret_search import SECRETS_FOLDER

BY_PATH = "/secrets-by-path"  # the volume as the services mount it; under WSL 2, Docker Desktop may show an empty folder there
_SEED = secrets.token_bytes(16)  # all copies of one command get the same values


def mark_external_secrets(model: Model) -> list[str]:
    """Mark the external secrets that some service uses, and return their keys."""
    used = {use["source"] for service in model["services"].values() for use in service.get("secrets", ())}
    keys = [key for key, secret in model["secrets"].items() if secret.get("external") and key in used]
    for key in keys:
        model["secrets"][key] = {"name": model["secrets"][key]["name"], MADE_UP: True}
    return keys


def mount_made_up_secrets(engine: Engine, blueprint: Blueprint) -> None:
    """Turn the marked secrets into mounts of files in a volume of the copy. A file of this machine would not reach a remote Engine."""
    declared = blueprint.model.get("secrets", {})
    names = {key: secret["name"] for key, secret in declared.items() if secret.get(MADE_UP)}
    if not names:
        return
    folder = _store_values(engine, blueprint, names.values())
    for service in blueprint.model["services"].values():
        for use in [use for use in service.get("secrets", ()) if use["source"] in names]:
            service["secrets"].remove(use)
            source = escape_dollars(posixpath.join(folder, make_id(names[use["source"]])))
            target = posixpath.join(SECRETS_FOLDER, use.get("target") or use["source"])
            service.setdefault("volumes", []).append({"type": "bind", "source": source, "target": target, "read_only": True})
    for key in names:
        del declared[key]


def make_up_value(name: str) -> str:
    """Return the value of a secret. It is also fit to name a user or a database."""
    return f"s{hashlib.sha256(_SEED + name.encode()).hexdigest()[:23]}"


def _store_values(engine: Engine, blueprint: Blueprint, names: Iterable[str]) -> str:
    """Write a file for each secret, which any user may read, as in Swarm. Return their folder on the Engine's host."""
    volume = engine.api.create_volume(f"{blueprint.project}-secrets", labels=blueprint.make_labels("volume"))
    script = "".join(f"printf {make_up_value(name)} > {SECRETS_FOLDER}/{make_id(name)}; " for name in names)
    command = ["sh", "-ec", f"umask 333; {script} diff -r {SECRETS_FOLDER} {BY_PATH} >&2"]
    mounts = [Mount(SECRETS_FOLDER, volume["Name"], no_copy=True), Mount(BY_PATH, volume["Mountpoint"], type="bind", read_only=True)]
    result = run_once(engine, command, blueprint.make_labels("once"), {"mounts": mounts})
    if result.code:
        raise SetupError(f"the made-up secrets could not be written: {result.err.strip()}", "nothing was started", "give each a `file`")
    return str(volume["Mountpoint"])
