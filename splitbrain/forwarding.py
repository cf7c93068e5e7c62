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
from types import CodeType, ModuleType
from typing import Any

PREFIX = "splitbrain."
# Former names that a user's test has patched: (module, former name) -> (where it lives now, its values before each patch)
_patched: dict[tuple[ModuleType, str], tuple[tuple[ModuleType, str], list[Any]]] = {}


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
    if isinstance(module, _PackageAlias):
        return next(((each, name) for each in module._successors if hasattr(each, name)), None)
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
        if name == "__all__":  # `from module import *`
            prefix = f"{self.__name__.removeprefix(PREFIX)}:"
            former = [old.removeprefix(prefix) for old in _read_table() if old.startswith(prefix)]
            return [each for each in (*vars(self), *former) if not each.startswith("_") and hasattr(self, each)]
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
            _patched.setdefault((self, name), (found, []))[1].append(getattr(*found))
            return setattr(*found, value)
        return super().__setattr__(name, value)

    def __delattr__(self, name: str) -> None:
        # mock.patch and monkeypatch undo their patch by deleting it, since the former name is not in the module's __dict__.
        if (patched := _patched.get((self, name))) and patched[1]:
            return setattr(*patched[0], patched[1].pop())
        return super().__delattr__(name)

    def __reduce__(self) -> tuple[Any, ...]:
        return import_module, (self.__name__,)  # cloudpickle knows only the plain module class


def _adopt(module: ModuleType) -> None:
    """Add forwarding to one of our modules, and to the submodules that were loaded while it was."""
    if type(module) is ModuleType and f"{module.__name__}.".startswith(PREFIX):
        module.__class__ = _ForwardingModule
        for value in list(vars(module).values()) if "__path__" in vars(module) else ():
            if type(value) is ModuleType:
                _adopt(value)


class _PackageAlias(_ForwardingModule):
    """A package under a former name. Python binds its imported children here, so the current package stays as it is."""

    _successors: Sequence[ModuleType]

    def __init__(self, name: str, successors: Sequence[ModuleType]) -> None:
        super().__init__(name, successors[0].__doc__)
        vars(self).update(__path__=[], _successors=successors)

    def __getattr__(self, name: str) -> Any:
        # Without the prefix the path is from a release in which it named a module, so that module's names come before children.
        modules = [] if self.__name__.startswith(PREFIX) else [each for each in self._successors if "__path__" not in vars(each)]
        for module in modules:
            if hasattr(module, name):
                return getattr(module, name)
        if _look_up(f"{self.__name__}.{name}"):
            return import_module(f"{self.__name__}.{name}")
        return getattr(*(_find_current(self, name) or (self._successors[0], name)))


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

    def get_code(self, name: str) -> CodeType:
        """Return the code that `python -m` runs for a former path."""
        return compile(f"import runpy; runpy.run_module({_list_successors(name)[0]!r}, run_name='__main__', alter_sys=True)", name, "exec")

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
