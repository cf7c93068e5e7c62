"""The checkers: pure functions from a history to a verdict, with no I/O, clock or cluster.

Every start of `splitbrain check` reads each checker's description (`MODELS` and `RUNS`, see harness/check/interface/protocol.py) from the
module that pyproject.toml names for it. To keep that fast, most checkers are packages: `__init__` holds the description and the names that
its modules share, and the code is imported only when it is needed.
"""

from __future__ import annotations

from collections.abc import Callable
from importlib import import_module
from typing import Any


def lazy_getattr(package: str, rest: str = "", **files: str) -> Callable[[str], Any]:
    """Return a module-level `__getattr__` that imports a checker package's modules on first use.

    `files` maps each exported name to the module that defines it. `rest`, if given, is the module that defines all other names.
    """

    def find(name: str) -> Any:
        file = files.get(name, rest if not name.startswith("__") else "")
        module = import_module(f"{package}.{file}") if file else None
        if not hasattr(module, name):
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return getattr(module, name)

    return find
