"""Refuses an extension that defines a member which is no longer read. Ignoring it would test something else than its author meant."""

from __future__ import annotations

import inspect
from collections.abc import Mapping

from splitbrain.harness.core.errors import UsageError


def reject_removed_members(extension: object, hints: Mapping[str, str]) -> None:
    """Raise UsageError if a class or an object defines a member that is no longer read. `hints` says for each what to do instead.

    A member that it inherits from a built-in class is still read, and may be overridden.
    """
    cls = extension if isinstance(extension, type) else type(extension)
    built_in = [base for base in cls.__mro__ if base.__module__.startswith("splitbrain.")]
    for name, hint in hints.items():
        if hasattr(extension, name) and not any(name in vars(base) or name in inspect.get_annotations(base) for base in built_in):
            message = f"{cls.__name__} defines `{name}`, which Splitbrain no longer reads"
            raise UsageError(message, way_out=f"{hint}; if it serves another purpose, rename it")
