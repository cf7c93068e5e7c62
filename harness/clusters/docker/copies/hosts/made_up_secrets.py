"""Gives a stack's external secrets values of their own. The real ones are in the Swarm, which a copy never asks."""

from __future__ import annotations

import hashlib
import secrets
from pathlib import Path

from splitbrain.harness.clusters.docker.compose.model import MADE_UP, Model, escape_dollars

_SEED = secrets.token_bytes(16)  # all copies of one command get the same values


def mark_external_secrets(model: Model) -> list[str]:
    """Mark the external secrets that some service uses, and return their keys."""
    used = {use["source"] for service in model["services"].values() for use in service.get("secrets", ())}
    keys = [key for key, secret in model["secrets"].items() if secret.get("external") and key in used]
    for key in keys:
        model["secrets"][key] = {"name": model["secrets"][key]["name"], MADE_UP: True}
    return keys


def write_made_up_secrets(model: Model, folder: Path) -> None:
    """Write a file for each marked secret into the copy's private folder. A value is also fit to name a user or a database."""
    for key, secret in model.get("secrets", {}).items():
        if secret.pop(MADE_UP, False):
            file = folder / f"secret-{hashlib.sha256(key.encode()).hexdigest()[:12]}"
            if not file.exists():
                file.write_text(f"s{hashlib.sha256(_SEED + secret['name'].encode()).hexdigest()[:23]}", encoding="utf-8")
                file.chmod(0o444)  # as in Swarm; a server may have any user
            secret["file"] = escape_dollars(str(file))
