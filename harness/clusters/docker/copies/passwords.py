"""Keeps the passwords of a Compose file out of what is quoted while its copy starts."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from typing import Any

from splitbrain.harness.clusters.attached.facts import MIN_SECRET_LENGTH, find_secrets
from splitbrain.harness.clusters.docker.copies.blueprint import Model, unescape_dollars
from splitbrain.harness.core.masking import clear_secrets, get_registered_secrets, register_secrets

PUBLIC_WORDS = ("true", "false", "root", "admin", "postgres", "mysql", "password")  # as in ALLOW_EMPTY_PASSWORD=true
# As in --requirepass X, --password=X, MYSQL_PWD=X, IDENTIFIED BY 'X' and pwd: "X". What begins with $ is a variable.
IN_COMMAND = re.compile(
    r"""(?:--(?:requirepass|masterauth|pass|password) +|(?:password|_pwd|cli_auth)=|(?:identified by|password|pwd:) *(?=\\?["']))"""
    r"""\\?["']?([^\s"'\\$;`-][^\s"'\\;]*)""",
    re.IGNORECASE,
)


@contextlib.contextmanager
def mask_passwords(model: Model, set_up: str) -> Iterator[None]:
    """Mask the passwords during the block only. They are guessed from names, and a wrong guess would garble a run's files."""
    earlier = get_registered_secrets()
    passwords = set(IN_COMMAND.findall(set_up))
    for service in model["services"].values():
        passwords.update(_find_passwords(service))
    for password in passwords.difference(PUBLIC_WORDS, model["services"]):
        if len(password) >= MIN_SECRET_LENGTH:
            register_secrets([password, f"-p{password}"])  # a plain word is masked only as a whole, but MySQL's option has no space
    try:
        yield
    finally:
        clear_secrets()
        register_secrets(earlier)


def _find_passwords(service: dict[str, Any]) -> list[str]:
    environment = service.get("environment") or {}
    # POSTGRES_PASSWORD_FILE has a path. Masking it would make the stored command useless for a replay.
    variables = [unescape_dollars(f"{name}={value}") for name, value in environment.items() if value and not name.endswith("_FILE")]
    parts = [service.get(key) or "" for key in ("entrypoint", "command")]
    command = " ".join(part if isinstance(part, str) else " ".join(part) for part in parts)
    return [*find_secrets(variables), *IN_COMMAND.findall(unescape_dollars(command))]
