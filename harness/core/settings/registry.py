"""Finds targets, workloads, clusters, faults and checkers by name, so that these packages do not import each other.

Third parties add one through an entry point in the group `splitbrain.<kind>`, or as a file (`./mydb.py:Class`). A class is imported only
when it is needed.
"""

from __future__ import annotations

import importlib
import importlib.util
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from importlib.machinery import PathFinder
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.util.formatting import escape_line, escape_lines
from splitbrain.harness.core.util.install import install_hint, uninstall_hint
from splitbrain.harness.core.util.user_code import register_user_file

GROUP_PREFIX = "splitbrain."
BUILTIN_TARGETS = "splitbrain.targets"
DECLARED_LISTS = {  # an optional module beside a target's own -> the list in it
    "chores": "CHORES",
    "fix_writers": "FIX_WRITERS",
    "known_errors": "ERRORS",
    "known_repairs": "REPAIRS",
    "server_programs": "SERVER_PROGRAMS",
}
KINDS = ("targets", "workloads", "clusters", "faults", "checkers", "models", "schedules", "consistency", "parts", "formats")
KIND_TESTS: dict[str, Callable[[Any], bool]] = {  # decides the kind of a class in a user's file
    "workloads": lambda value: hasattr(value, "load") and hasattr(value, "judges"),
    "faults": lambda value: hasattr(value, "inject") and hasattr(value, "heal"),
    "checkers": lambda value: hasattr(value, "check"),
    "formats": lambda value: hasattr(value, "recognises") and hasattr(value, "read"),
    "clusters": lambda value: hasattr(value, "enclose"),
    "targets": lambda value: hasattr(value, "ready") and hasattr(value, "name"),
    "models": lambda value: hasattr(value, "step"),
}
PACKAGES = {  # modules whose package has another name, for common client libraries
    "MySQLdb": "mysqlclient",
    "aio_pika": "aio-pika",
    "bson": "pymongo",
    "cassandra": "cassandra-driver",
    "clickhouse_driver": "clickhouse-driver",
    "confluent_kafka": "confluent-kafka",
    "google": "protobuf",
    "grpc": "grpcio",
    "kafka": "kafka-python",
    "mysql": "mysql-connector-python",
    "nats": "nats-py",
    "psycopg2": "psycopg2-binary",
    "yaml": "PyYAML",
    "zmq": "pyzmq",
}


ALLOW_CODE = "--allow-code"


class Untrusted(str):
    """The name of a file or module that comes from a foreign run, one that the user did not record. `find` refuses to import it."""

    __slots__ = ()


class UntrustedCodeError(UsageError):
    """A foreign run cannot be used without executing code that it names."""

    def __init__(self, code: Sequence[str]) -> None:
        self.code = list(dict.fromkeys(code))
        message = f"this run is not known to be yours, and it names code that would be executed: {', '.join(map(describe_code, self.code))}"
        super().__init__(message, way_out=f"read that code; if you trust it, add {ALLOW_CODE}")


def describe_code(name: str) -> str:
    """Describe a file or module for a message, in one line."""
    file = split_file(name)
    if file is None:
        return f"the module {escape_line(name)}"
    return escape_line(name) + ("" if os.path.isfile(file[0]) else " (not found here)")


def split_file(name: str) -> tuple[str, str] | None:
    """Split the name of a Python file into (`my.py`, `:Class` or ""). Return None for any other name."""
    if name.endswith(".py"):
        return name, ""
    stem, separator, class_name = name.rpartition(".py:")
    return (f"{stem}.py", f":{class_name}") if separator else None


@cache
def _read_entry_points() -> list[EntryPoint]:
    found = entry_points()  # all groups at once, because each call reads every package's file
    return [each for group in found.groups if group.startswith(GROUP_PREFIX) for each in found.select(group=group)]


@cache
def _get_entry_points(kind: str) -> dict[str, EntryPoint]:
    return {entry_point.name: entry_point for entry_point in _list_entry_points(kind)}


def _list_entry_points(kind: str) -> list[EntryPoint]:
    """Return the built-in targets first, so that an installed one of the same name replaces them."""
    found = (entry_point for entry_point in _read_entry_points() if entry_point.group == GROUP_PREFIX + kind)
    return sorted(found, key=lambda entry_point: not _is_builtin(entry_point))


def list_registered(kind: str) -> list[str]:
    """Return the registered names of a kind, sorted."""
    return sorted(_get_entry_points(kind))


def is_registered(kind: str, name: str) -> bool:
    """Return whether `find` knows the name. Hyphens and underscores are interchangeable."""
    return _get_entry_point(kind, name) is not None


def _get_entry_point(kind: str, name: str) -> EntryPoint | None:
    known = _get_entry_points(kind)
    return next((known[spelling] for spelling in (name, name.replace("-", "_"), name.replace("_", "-")) if spelling in known), None)


def collect_declarations(kind: str, constant: str) -> dict[str, Any]:
    """Return registered name -> the value of `constant` in its module, for the modules that have it, without loading the classes.

    Third-party packages that cannot be imported are left out; `find` reports their error.
    """
    values = {}
    for name, entry_point in sorted(_get_entry_points(kind).items()):
        with suppress(Exception):
            module = _import_module_of(entry_point.value)
            if constant in vars(module):
                values[name] = vars(module)[constant]
    return values


@cache
def collect_from_targets(module: str) -> tuple[Any, ...]:
    """Return the items that the targets' packages declare in this one of `DECLARED_LISTS`. No other target is imported.

    A built-in target's count even if an installed one has its name. An installed module that cannot be loaded is left out with a warning.
    """
    targets = sorted(_list_entry_points("targets"), key=lambda entry_point: entry_point.name)
    declaring = {_find_beside(entry_point.module, module): entry_point for entry_point in targets}
    declaring.pop("", None)
    items: list[Any] = []
    for entry_point in declaring.values():
        with leave_out_if_broken(entry_point):
            items += _load_declared(entry_point, module)
    return tuple(items)


def check_declarations(target: str) -> None:
    """Raise UsageError if what an installed target declares cannot be loaded, since that may protect its system's data."""
    entry_point = _get_entry_point("targets", target)
    if entry_point is not None and not _is_builtin(entry_point):
        for module in DECLARED_LISTS:
            _load_declared(entry_point, module)


def list_installed_targets() -> list[EntryPoint]:
    """Return the entry points of the targets that other packages add."""
    return [entry_point for entry_point in _get_entry_points("targets").values() if not _is_builtin(entry_point)]


@contextmanager
def leave_out_if_broken(entry_point: EntryPoint) -> Iterator[None]:
    """Turn a UsageError about an installed target into a warning, so that it does not stop the runs of other systems."""
    try:
        yield
    except UsageError as error:
        if _is_builtin(entry_point):
            raise
        _warn_once(f"the target {entry_point.name} is left out: {error}")


@cache
def _warn_once(text: str) -> None:
    print(escape_lines(f"warning: {text}"), file=sys.stderr, flush=True)


def _is_builtin(entry_point: EntryPoint) -> bool:
    return entry_point.module.startswith(f"{BUILTIN_TARGETS}.")


def _load_declared(entry_point: EntryPoint, module: str) -> list[Any]:
    name = _find_beside(entry_point.module, module)
    with _blame_package(entry_point):
        return list(getattr(importlib.import_module(name), DECLARED_LISTS[module])) if name else []


def _find_beside(entry_module: str, module: str) -> str:
    """Return the full name of a module in the package of an entry point, or "". This does not import a built-in target."""
    with suppress(Exception):  # `find` reports a package that cannot be imported
        entry = importlib.util.find_spec(entry_module)
        package = importlib.util.find_spec(entry.parent) if entry and entry.parent else None
        if package and PathFinder.find_spec(f"{package.name}.{module}", package.submodule_search_locations):
            return f"{package.name}.{module}"
    return ""


@cache
def _import_module_of(value: str) -> Any:
    return importlib.import_module(value.partition(":")[0].strip())


def find(kind: str, name: str, accept: Callable[[Any], bool] | None = None) -> Any:
    """Return the class registered as `name`, or the one at `path.py[:Class]` or `module:Class`. Raise UsageError if there is none.

    If a file is given without a class, `accept` selects it; exactly one class must pass.
    """
    if isinstance(name, Untrusted):
        raise UntrustedCodeError([name])
    if (file := split_file(name)) is not None:
        return _find_in_file(Path(file[0]), file[1].lstrip(":"), kind, accept)
    entry_point = _get_entry_point(kind, name)
    if entry_point is not None:
        return _load_entry_point(entry_point)
    if ":" in name:
        module, _, attribute = name.partition(":")
        try:
            return getattr(importlib.import_module(module), attribute)
        except (ImportError, AttributeError, ValueError, TypeError) as error:
            raise UsageError(f"{name} cannot be loaded: {error}", way_out="check the module and class names") from error
    singular = kind.rstrip("s")
    available = ", ".join(list_registered(kind)) or "none"
    raise UsageError(f"unknown {singular} {name!r}", way_out=f"available: {available}; or give a file, ./my.py:Class")


def _load_entry_point(entry_point: EntryPoint) -> Any:
    with _blame_package(entry_point):
        return entry_point.load()


@contextmanager
def _blame_package(entry_point: EntryPoint) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # third-party code may fail in any way
        package = entry_point.dist.name if entry_point.dist else entry_point.module
        message = f"{entry_point.name} of the package {package} cannot be loaded: {type(error).__name__}: {error}"
        raise UsageError(message, way_out=f"repair or remove it: {uninstall_hint(package)}") from error


def load_user_class(name: str) -> tuple[str, Any]:
    """Return (its kind, the class) for a class of any kind in a user's file. Raise UsageError as `find` does."""
    user_class = find(
        "extensions", name, accept=lambda value: _detect_kind(value) != "" and not getattr(value, "__abstractmethods__", None)
    )
    return _detect_kind(user_class), user_class


def _detect_kind(value: Any) -> str:
    return next((kind for kind, fits in KIND_TESTS.items() if fits(value)), "")


def check_consistency(name: str) -> None:
    """Raise UsageError for an unknown consistency model. An empty name stands for the default."""
    if name:
        for rule in list_registered("consistency"):
            find("consistency", rule)(name)


def _find_in_file(path: Path, class_name: str, kind: str, accept: Callable[[Any], bool] | None) -> Any:
    module = _import_file(path)
    if class_name:
        if not hasattr(module, class_name):
            raise UsageError(f"{path} has no class {class_name!r}", way_out=f"it has: {', '.join(_list_own_classes(module)) or 'none'}")
        return getattr(module, class_name)
    singular = kind.rstrip("s")
    fits = accept or KIND_TESTS.get(kind, lambda value: True)
    matching = [name for name in _list_own_classes(module) if fits(getattr(module, name))]
    if not matching:
        available = f"it has: {', '.join(_list_own_classes(module))}; " if _list_own_classes(module) else ""
        raise UsageError(
            f"{path} has no class that could be a {singular}", way_out=f"{available}`splitbrain list` shows the built-in {kind}"
        )
    if len(matching) != 1:
        message = f"{path} has {len(matching)} classes that could be a {singular}: {', '.join(matching)}"
        raise UsageError(message, way_out=f"name one: {path}:{matching[-1]}")
    return getattr(module, matching[0])


def _import_file(path: Path) -> Any:
    """Import a user's file. Like a script, it may import modules from its own folder."""
    if not path.is_file():
        raise UsageError(f"{path} is not a file", way_out="give the path of a Python file, with :Class if it has several")
    spec = importlib.util.spec_from_file_location(f"splitbrain_user_{path.stem}", path)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[spec.name] = module
    register_user_file(path)
    if (folder := str(path.resolve().parent)) not in sys.path:
        sys.path.append(folder)  # last, so that no file there can replace our modules or libraries
    try:
        spec.loader.exec_module(module)
    except ModuleNotFoundError as error:
        top_module = str(error.name).partition(".")[0]
        hint = install_hint(PACKAGES.get(top_module, top_module))
        raise UsageError(f"{path} imports {error.name}, which is not installed in Splitbrain's environment", way_out=hint) from error
    except (Exception, SystemExit) as error:  # a user's file may fail in any way, or call sys.exit
        line = next((f"line {e.tb_lineno}" for e in _list_frames(error) if e.tb_frame.f_code.co_filename == str(path)), "")
        raise UsageError(f"{path} cannot be loaded: {type(error).__name__}: {error} {line}".rstrip(), way_out="fix the file") from error
    return module


def _list_own_classes(module: Any) -> list[str]:
    return [name for name, value in vars(module).items() if isinstance(value, type) and value.__module__ == module.__name__]


def _list_frames(error: BaseException) -> list[Any]:
    """Return the traceback entries of an exception, innermost first."""
    frames, traceback = [], error.__traceback__
    while traceback is not None:
        frames.append(traceback)
        traceback = traceback.tb_next
    return frames[::-1]
