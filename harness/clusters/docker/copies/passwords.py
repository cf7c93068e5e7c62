"""Keeps the passwords of a Compose file out of what is quoted while its copy starts."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from splitbrain.harness.clusters.attached.facts import find_secrets
from splitbrain.harness.clusters.docker.copies.blueprint import Model
from splitbrain.harness.core.masking import clear_secrets, get_registered_secrets, register_secrets

PUBLIC_WORDS = ("true", "false", "root", "admin", "postgres", "mysql", "password")  # as in ALLOW_EMPTY_PASSWORD=true


@contextlib.contextmanager
def mask_passwords(model: Model) -> Iterator[None]:
    """Mask the services' passwords during the block only. They are guessed from names, and a wrong guess would garble a run's files."""
    earlier = get_registered_secrets()
    for service in model["services"].values():
        variables = [f"{name}={value}".replace("$$", "$") for name, value in (service.get("environment") or {}).items() if value]
        register_secrets(set(find_secrets(variables)).difference(PUBLIC_WORDS, model["services"]))
    try:
        yield
    finally:
        clear_secrets()
        register_secrets(earlier)
