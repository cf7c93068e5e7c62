"""Formats the names and members that `splitbrain` lists as public.

Signatures come from the source text, so they are the same in every Python version.
"""

from __future__ import annotations

import ast
import copy
import inspect
import re
import textwrap
from collections.abc import Collection, Iterable, Iterator
from typing import Any

import splitbrain
from tools.public_members import find_members, parse_module
from tools.reference_markdown import escape, format_docstring

Function = ast.FunctionDef | ast.AsyncFunctionDef
IMPLEMENTATION_BASES = {"NamedTuple", "msgspec.Struct", "Protocol", "FaultDefaults"}
DESCRIBED_NAMES = re.compile(r"^ {0,4}(\w+(?:, \w+)*) {2,}\S", re.MULTILINE)  # "call, ret   history positions"


def format_python_api() -> Iterator[str]:
    """Yield the blocks of the page on the Python API."""
    yield "# Python API"
    yield format_docstring(splitbrain.__doc__)
    yield (
        "See [Extending](../extending/index.md) for examples, and [Stability](release-notes.md#stability) for what may change. "
        "A class is shown with its "
        "fields and their defaults, and without what it inherits or overrides. A member that is not on this page is not public. "
        "The source has the type of every argument and field."
    )
    for name in sorted(splitbrain.__all__, key=str.lower):
        yield f"## {name}"
        yield from _format_export(name)


def _format_export(name: str) -> Iterator[str]:
    """Yield the section on an exported name. Public members that its own source does not describe are named at the end."""
    value, members = getattr(splitbrain, name), splitbrain._EXPORTS[name].members.split()
    if inspect.ismodule(value):
        blocks = list(_format_module(value, members))
    elif inspect.isclass(value) or inspect.isfunction(value):
        blocks = list(_format_definition(value, members))
    else:
        blocks = [f"`{name} = {value!r}`"]
    yield from blocks
    words = set(re.findall(r"\w+", " ".join(blocks)))
    if others := [member for member in members if member not in words]:
        yield f"Other members: `{', '.join(others)}`."


def _find_definition(value: Any) -> ast.stmt:
    """Return the statement that defines a class or function, or the assignment that creates it."""
    for node in reversed(parse_module(value.__module__).body):  # the last of several overloads is the implementation
        names = [node.name] if isinstance(node, Function | ast.ClassDef) else map(ast.unparse, getattr(node, "targets", ()))
        if value.__name__ in names:
            return node
    raise LookupError(f"{value.__module__} does not define {value.__name__} at its top level")


def _format_module(module: Any, members: Collection[str]) -> Iterator[str]:
    """Yield a module's docstring, and a list with one item for each class and function."""
    yield format_docstring(module.__doc__)
    names = sorted(members, key=lambda name: (inspect.isfunction(getattr(module, name)), name.lower()))
    definitions = [getattr(module, name) for name in names]
    yield "\n\n".join(_format_item(_format_definition(each, find_members(each))) for each in definitions)


def _format_item(blocks: Iterable[str]) -> str:
    """Return blocks as one list item: adjacent prose is joined, and lists and code are indented below it."""
    text, was_prose = "-", True
    for block in filter(None, "\n\n".join(filter(None, blocks)).split("\n\n")):
        is_prose = "\n" not in block and not block.startswith("- ")
        text += f" {block}" if is_prose and was_prose else "\n\n" + textwrap.indent(block, "    ")
        was_prose = is_prose
    return text


def _format_definition(value: Any, members: Collection[str]) -> Iterator[str]:
    node = _find_definition(value)
    if isinstance(node, Function):
        yield f"`{_format_signature(node)}`" + ("" if node.name in splitbrain.__all__ else ":")
        yield format_docstring(ast.get_docstring(node))
    elif isinstance(node, ast.ClassDef):
        yield from _format_class(value, node, members)
    else:
        yield f"`{ast.unparse(node)}`"


def _format_class(cls: type, node: ast.ClassDef, members: Collection[str]) -> Iterator[str]:
    """Yield a class's bases, constructor and fields, its docstring, and its methods. Those without a docstring share a line."""
    public_bases = [base for base in cls.__mro__[1:] if base.__name__ in splitbrain.__all__ or base.__name__ == "Generator"]
    inherited = {name for base in public_bases for name in [*dir(base), *inspect.get_annotations(base)]}
    bases = [base for base in map(ast.unparse, node.bases) if base not in IMPLEMENTATION_BASES and not base.startswith("_")]
    docstring = _omit_descriptions(ast.get_docstring(node) or "", set(find_members(cls)).difference(members))
    described = {name for names in DESCRIBED_NAMES.findall(docstring) for name in names.split(", ")}
    fields = [
        _format_field(item, described)
        for item in node.body
        if isinstance(item, ast.AnnAssign) and (name := ast.unparse(item.target)) in members and name not in inherited
    ]
    methods: dict[str, Function] = {}
    for item in node.body:
        if isinstance(item, Function) and (item.name == "__init__" or (item.name in members and item.name not in inherited)):
            methods.setdefault(item.name, item)  # a property's setter comes after its getter
    constructor = methods.pop("__init__", None)
    needs_name = constructor or bases or node.name not in splitbrain.__all__  # otherwise the heading says it
    head = f"`{node.name}({_format_arguments(constructor)})`" if constructor else f"`{node.name}`"
    head += f" extends `{', '.join(bases)}`" if bases else ""
    yield " ".join([*([f"{head}."] if needs_name else []), *([f"Fields: `{', '.join(fields)}`."] if fields else [])])
    yield format_docstring(docstring)
    yield format_docstring(ast.get_docstring(constructor) if constructor else None)
    texts = {f"`{_format_signature(method)}`": ast.get_docstring(method) for method in methods.values()}
    if bare := [signature for signature, text in texts.items() if not text]:
        yield f"Members: {', '.join(bare)}."
    if documented := [f"- {signature}: {escape(text)}" for signature, text in texts.items() if text]:
        yield from (["Members:"] if described and not bare else [])  # keeps them apart from the list of fields
        yield "\n".join(documented)


def _omit_descriptions(docstring: str, names: Iterable[str]) -> str:
    """Return a docstring without the labelled lines on these fields, and without the indented lines that continue them."""
    for name in names:
        docstring = re.sub(rf"^{name} {{2,}}.*\n?(?: +\S.*\n?)*", "", docstring, flags=re.MULTILINE)
    return docstring


def _format_field(field: ast.AnnAssign, described: set[str]) -> str:
    """Return a field with its default, and with its type unless the docstring describes it."""
    name, annotation = ast.unparse(field.target), re.sub(r"^ClassVar\[(.*)\]$", r"\1", ast.unparse(field.annotation))
    default = "=" + ast.unparse(field.value).replace("field(default_factory=dict)", "{}") if field.value else ""
    return f"{name}{default}" if name in described else f"{name}: {annotation}{default}"


def _format_arguments(node: Function) -> str:
    """Return the arguments with their defaults, without `self`, and with types only for callbacks."""
    arguments = copy.deepcopy(node.args)
    arguments.args = [argument for argument in arguments.args if argument.arg not in ("self", "cls")]
    for argument in ast.walk(arguments):
        if isinstance(argument, ast.arg) and "Callable" not in ast.unparse(argument):
            argument.annotation = None
    return ast.unparse(arguments)


def _format_signature(node: Function) -> str:
    """Return a signature without `def`, and without a return type that says nothing. A property looks like a field."""
    returns = re.sub(r"^Answer\[(.*)\]$", r"\1", ast.unparse(node.returns)) if node.returns else "None"
    if any(ast.unparse(decorator).endswith("property") for decorator in node.decorator_list):
        return node.name if (ast.get_docstring(node) or "").startswith(("Whether", "True")) else f"{node.name}: {returns}"
    if (ast.get_docstring(node) or "").startswith("Return whether") or (returns == "Generator" and node.col_offset == 0):
        returns = "None"  # the description, or the module's, says it
    prefix = "async " if isinstance(node, ast.AsyncFunctionDef) else ""
    return f"{prefix}{node.name}({_format_arguments(node)})" + (f" -> {returns}" if returns not in ("None", "Any") else "")
