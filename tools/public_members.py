"""Finds the members that an exported class or module has, for comparison with the list in `splitbrain/__init__.py`."""

from __future__ import annotations

import ast
import inspect
import sys
from collections.abc import Iterator
from functools import cache
from types import ModuleType

import splitbrain


@cache
def parse_module(name: str) -> ast.Module:
    """Return the syntax tree of an imported module."""
    return ast.parse(inspect.getsource(sys.modules[name]))


def find_members(value: object) -> list[str]:
    """Return the members without a leading underscore, except those that belong to another exported name."""
    if inspect.ismodule(value):
        names = list(_find_definitions(value))
    elif inspect.isclass(value):
        exported_bases = [base for base in value.__mro__[1:] if base.__name__ in splitbrain.__all__]
        inherited = {name for base in exported_bases for name in _find_class_members(base)}
        names = [name for name in _find_class_members(value) if name not in inherited]
    else:
        names = []
    return [name for name in dict.fromkeys(names) if not name.startswith("_")]


def _find_definitions(module: ModuleType) -> Iterator[str]:
    for name, member in vars(module).items():
        is_definition = inspect.isclass(member) or inspect.isfunction(member)
        if is_definition and member.__module__.startswith(module.__name__) and name not in splitbrain.__all__:
            yield name


def _find_class_members(cls: type) -> Iterator[str]:
    """Yield the fields, methods and attributes of `self` in the source of the class and of its bases in Splitbrain."""
    for base in cls.__mro__:
        if base.__module__.startswith("splitbrain."):
            for node in parse_module(base.__module__).body:
                if isinstance(node, ast.ClassDef) and node.name == base.__name__:
                    yield from _find_names(node)


def _find_names(definition: ast.ClassDef) -> Iterator[str]:
    for statement in definition.body:
        stored = [node for node in ast.walk(statement) if isinstance(getattr(node, "ctx", None), ast.Store)]
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef):
            yield statement.name
            yield from (node.attr for node in stored if isinstance(node, ast.Attribute) and ast.unparse(node.value) == "self")
        else:
            yield from (node.id for node in stored if isinstance(node, ast.Name))
