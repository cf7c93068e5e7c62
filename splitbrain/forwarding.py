"""Keeps the import paths and module-level names of earlier releases working, from the table in forwarding.tsv.

Users' targets, workloads, faults and stored runs contain these names, so they must survive a move. `./dev move` writes the table.
Two mechanisms read it, and only after Python's own lookup has failed:

- `_Finder` answers the import of a module that has moved. It also serves the paths without the prefix (`harness.workload`), once the
  installed .pth hook (build_backend.py) has called `find_top_level`.
- `_ForwardingModule` becomes the class of each of our modules when it is loaded, and answers for names that were renamed.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from functools import cache
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

PREFIX = "splitbrain."
# Former names that a user's test has patched: (module, former name) -> (where it lives now, its value before the patch)
_patched: dict[tuple[ModuleType, str], tuple[tuple[ModuleType, str], Any]] = {}


@cache
def _read_table() -> dict[str, list[str]]:
    """Return old name -> current names. A path has two if it named a module in one release and a package in another."""
    table: dict[str, list[str]] = {}
    with open(os.path.join(os.path.dirname(__file__), "forwarding.tsv"), encoding="utf-8") as file:
        for old, new in (line.split() for line in file if not line.startswith("#")):
            table.setdefault(old, []).append(PREFIX + new)
    return table


def _look_up(name: str) -> list[str]:
    return _read_table().get(name.removeprefix(PREFIX), [])


def _find_current(module: ModuleType, name: str) -> tuple[ModuleType, str] | None:
    """Return the module and the name under which a module's former attribute lives now, or None."""
    if (module, name) in _patched:
        return _patched[module, name][0]
    return _find_renamed(module, name) or _find_reexported(module, name)


def _find_renamed(module: ModuleType, name: str) -> tuple[ModuleType, str] | None:
    """Look up a name that the module itself defined."""
    for symbol in _look_up(f"{module.__name__}:{name}"):
        path, _, new = symbol.partition(":")
        return import_module(path), new
    return None


def _find_reexported(module: ModuleType, name: str) -> tuple[ModuleType, str] | None:
    """Look up a name that the module imports from another one, in which it was renamed."""
    for symbol in _index_by_old_name().get(name, ()):
        path, _, new = symbol.partition(":")
        if new in vars(module) and path in sys.modules and vars(sys.modules[path]).get(new) is vars(module)[new]:
            return module, new
    return None


@cache
def _index_by_old_name() -> dict[str, list[str]]:
    index: dict[str, list[str]] = {}
    for old, new in _read_table().items():
        index.setdefault(old.partition(":")[2], []).extend(new)
    return index


class _ForwardingModule(ModuleType):
    """A module of Splitbrain that also answers to its former attribute names."""

    def __getattr__(self, name: str) -> Any:
        if not name.startswith("__"):
            if _look_up(f"{self.__name__}.{name}"):
                return import_module(f"{self.__name__}.{name}")
            if found := _find_current(self, name):
                return getattr(*found)
        if "__getattr__" in vars(self):
            return vars(self)["__getattr__"](name)  # raises the module's own error again
        raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}", name=name, obj=self)

    def __setattr__(self, name: str, value: Any) -> None:
        if isinstance(value, ModuleType):
            # Python binds each module to its package once it is loaded, whichever loader ran: that is where it gets this class.
            _adopt(value)
        elif not name.startswith("__") and name not in vars(self) and (found := _find_current(self, name)):
            _patched.setdefault((self, name), (found, getattr(*found)))
            return setattr(*found, value)
        return super().__setattr__(name, value)

    def __delattr__(self, name: str) -> None:
        # mock.patch and monkeypatch undo their patch by deleting it, since the former name is not in the module's __dict__.
        if (self, name) not in _patched:
            return super().__delattr__(name)
        found, original = _patched.pop((self, name))
        return setattr(*found, original)

    def __reduce__(self) -> tuple[Any, ...]:
        return import_module, (self.__name__,)  # cloudpickle knows only the plain module class


def _adopt(module: ModuleType) -> None:
    """Add forwarding to one of our modules, and to the submodules that were loaded while it was."""
    if type(module) is ModuleType and f"{module.__name__}.".startswith(PREFIX):
        module.__class__ = _ForwardingModule
        for value in list(vars(module).values()) if "__path__" in vars(module) else ():
            if type(value) is ModuleType:
                _adopt(value)


class _PackageAlias(ModuleType):
    """A package under a former name. Python binds its imported children here, so the current package stays as it is."""

    def __init__(self, name: str, successors: Sequence[ModuleType]) -> None:
        super().__init__(name, successors[0].__doc__)
        self.__path__: list[str] = []
        self._successors = successors

    def __getattr__(self, name: str) -> Any:
        if _look_up(f"{self.__name__}.{name}"):
            return import_module(f"{self.__name__}.{name}")
        return getattr(next((each for each in self._successors if hasattr(each, name)), self._successors[0]), name)


class _Finder:
    """Finds and loads modules by their former paths. It comes last in sys.meta_path, so real modules win."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        top = name.partition(".")[0]
        is_ours = top == "splitbrain" or isinstance(sys.modules.get(top), _PackageAlias)
        return self.make_spec(name) if top != name and is_ours and _list_successors(name) else None

    def make_spec(self, name: str) -> ModuleSpec:
        return ModuleSpec(name, self)  # type: ignore[arg-type]  # importlib.abc is slow to import

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        successors = [import_module(path) for path in _list_successors(spec.name)]
        if any(hasattr(each, "__path__") for each in successors):
            return _PackageAlias(spec.name, successors)
        spec.loader_state = successors[0].__spec__
        return successors[0]

    def exec_module(self, module: ModuleType) -> None:
        if module.__spec__ is not None and not isinstance(module, _PackageAlias):
            module.__spec__ = module.__spec__.loader_state  # the import system wrote the former name into it


def _list_successors(name: str) -> list[str]:
    """Return the current modules for a former path: those of the table, and the one that only lacks the prefix."""
    from importlib.util import find_spec

    successors = _look_up(name)
    if name.startswith(PREFIX):
        return successors
    try:
        spec = find_spec(PREFIX + name)
    except ModuleNotFoundError:
        spec = None
    return [*successors, PREFIX + name] if spec is not None and spec.origin is not None else successors


_FINDER = _Finder()


def install() -> None:
    """Turn forwarding on; `splitbrain/__init__.py` calls this."""
    sys.meta_path.append(_FINDER)
    _adopt(sys.modules["splitbrain"])


def find_top_level(name: str) -> ModuleSpec:
    """Return the spec of a former top-level package (`harness`), for which no other finder has a module."""
    return _FINDER.make_spec(name)
