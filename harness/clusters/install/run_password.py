"""Makes the password of servers that a run starts where other users can reach them."""

from __future__ import annotations

import secrets

from splitbrain.harness.core.secrets.masking import register_secrets


def make_run_password() -> str:
    """Return a new password, which is masked from now on. It has only hexadecimal digits, so no file format needs to quote it."""
    password = secrets.token_hex(16)
    register_secrets([password])
    return password
