"""Resolves option values of the form `env:NAME` from the environment."""

from __future__ import annotations

import os
from typing import Any

from splitbrain.harness.core.errors import UsageError


def resolve_secrets(options: dict[str, Any]) -> dict[str, Any]:
    """Return the options with each `env:NAME` replaced by that variable's value. Raise UsageError if it is not set."""
    resolved = {}
    for key, value in options.items():
        if isinstance(value, str) and value.startswith("env:"):
            name = value[4:]
            if name not in os.environ:
                raise UsageError(f"option {key} needs the environment variable {name}, which is not set", way_out=f"export {name}=…")
            value = os.environ[name]
        resolved[key] = value
    return resolved
