"""Finds out which methods a user's store has and what it promises, before any node exists.

A Python file is only parsed, never imported: its libraries may exist only in the node's interpreter. A program is asked.
"""

from __future__ import annotations

import ast
import os
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.settings.registry import split_file
from splitbrain.targets.program.client import DESCRIBE_REQUEST, DESCRIBE_TIMEOUT_S, parse_answer
from splitbrain.targets.program.process import run_one_request

DOCS_PAGE = "docs/guides/crash-points.md#test-an-embedded-store"
WRITES = frozenset({"put", "put_many", "append", "append_many", "enqueue"})


class Declared(msgspec.Struct):
    """What a store says about itself: as attributes of its class, or as its program's answer to `describe`."""

    methods: list[str]
    survives: str = ""
    source: str = ""
    maintenance: list[str] = []
    apt: list[str] = []
    packages: list[str] = []


class Description(NamedTuple):
    """A store's file, its class ("" for a program), and its declarations."""

    file: Path
    class_name: str
    declared: Declared


def describe_store(name: str) -> Description:
    """Describe the store at FILE.py, FILE.py:Class or PROGRAM. Raise UsageError if it cannot be used."""
    if not name:
        raise UsageError("no store was given", way_out=f"add -o store=FILE.py; {DOCS_PAGE} shows such a file")
    python_file = split_file(name)
    file = Path(os.path.abspath(python_file[0] if python_file else name))
    if not file.is_file():
        raise UsageError(f"the store {file} is not a file", way_out=f"give a Python file or a program; {DOCS_PAGE} shows both")
    class_name, fields = _read_class(file, python_file[1].lstrip(":")) if python_file else ("", _ask_program(file))
    try:
        declared = msgspec.convert(fields, Declared)
    except msgspec.ValidationError as error:
        raise UsageError(f"{file} has an invalid declaration: {error}", way_out=f"see {DOCS_PAGE}") from error
    if unknown := [action for action in declared.maintenance if action not in declared.methods]:
        raise UsageError(f"{file} lists {unknown[0]!r} under maintenance, but has no such method", way_out="add it, or remove the name")
    return Description(file, class_name, declared)


def _read_class(file: Path, wanted: str) -> tuple[str, dict[str, Any]]:
    try:
        tree = ast.parse(file.read_bytes(), str(file))
    except (OSError, SyntaxError, ValueError) as error:
        raise UsageError(f"{file} cannot be read: {error}", way_out="fix the file") from error
    classes: dict[str, dict[str, Any]] = {}
    for node in tree.body:
        if isinstance(node, ast.ClassDef):
            classes[node.name] = _read_members(file, node, classes)
    stores = [name for name, fields in classes.items() if WRITES & set(fields["methods"])]
    if wanted and wanted not in classes:
        raise UsageError(f"{file} has no class {wanted!r}", way_out=f"it has: {', '.join(classes) or 'none'}")
    if not wanted and not stores:
        raise UsageError(f"{file} has no class with a method put, append or enqueue", way_out=f"see {DOCS_PAGE}")
    if not wanted and len(stores) > 1:
        raise UsageError(f"{file} has {len(stores)} stores: {', '.join(stores)}", way_out=f"name one: -o store={file}:{stores[-1]}")
    return wanted or stores[0], classes[wanted or stores[0]]


def _read_members(file: Path, node: ast.ClassDef, earlier: dict[str, dict[str, Any]]) -> dict[str, Any]:
    """Return a class's declarations and the names of its methods, including those of its bases in the same file."""
    fields: dict[str, Any] = {}
    methods: list[str] = []
    for base in reversed(node.bases):
        fields |= earlier.get(ast.unparse(base), {})
        methods += fields.get("methods", [])
    for member in node.body:
        if isinstance(member, ast.AsyncFunctionDef) and member.name in WRITES:
            raise UsageError(f"{file}: {node.name}.{member.name} is async", way_out="use a plain def that runs the coroutine to its end")
        if isinstance(member, ast.FunctionDef):
            methods.append(member.name)
        elif isinstance(member, ast.Assign | ast.AnnAssign) and member.value is not None:
            name = ast.unparse(member.targets[0] if isinstance(member, ast.Assign) else member.target)
            try:
                fields |= {name: ast.literal_eval(member.value)} if name in Declared.__struct_fields__ else {}
            except ValueError as error:
                raise UsageError(f"{file}: {node.name}.{name} is not a literal", way_out="write its value out in full") from error
    return {**fields, "methods": methods}


def _ask_program(program: Path) -> Any:
    hint = f"{DOCS_PAGE} describes the protocol. To see the program's answer: echo '{DESCRIBE_REQUEST}' | {program}"
    try:
        line, stderr_note = run_one_request(str(program), DESCRIBE_REQUEST.encode(), DESCRIBE_TIMEOUT_S)
    except OSError as error:
        hint = f"chmod +x {program}; a script needs a shebang line, and a Python class needs a file name that ends in .py"
        raise UsageError(f"{program} cannot be started: {error.strerror}", way_out=hint) from error
    if not line:
        raise UsageError(f"{program} did not answer `describe` within {DESCRIBE_TIMEOUT_S:g} s{stderr_note}", way_out=hint)
    try:
        return parse_answer(line, 1, str(program))
    except (Definite, Indefinite) as error:
        raise UsageError(f"{error}{stderr_note}", way_out=hint) from error
