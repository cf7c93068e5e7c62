"""Updates harness/compiled/signatures.tsv, the list of what `splitbrain prepare --kernels` and a release compile.

    .venv/bin/python -m tools.kernel_signatures

Run it after the tests of a kernel that is new or has other arguments. It takes each kernel's signatures from the cache, where the tests
have left them, and keeps the rows of a kernel that is not cached.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

from splitbrain.harness.compiled.kernels import Kernel
from splitbrain.harness.compiled.signatures import SIGNATURES, read_signatures

TOP = Path(__file__).parents[1]
HEADER = "# The module, name and signature (kernels.py) of each call of a kernel from Python. Written by tools/kernel_signatures.py.\n"


def list_called_kernels() -> list[tuple[str, str]]:
    """Return (module, name) for the kernels that Python code calls, as opposed to those that only other kernels call."""
    kernels, used = list[tuple[str, str]](), dict[str, set[str]]()
    for path in sorted(path for folder in ("harness/history", "checkers") for path in (TOP / folder).rglob("*.py")):
        module = ".".join(("splitbrain", *path.relative_to(TOP).with_suffix("").parts))
        tree = ast.parse(path.read_text())
        defined = {name: node for node in tree.body for name in _list_defined_names(node)} if "njit(" in path.read_text() else {}
        own = [name for name in defined if isinstance(getattr(import_module(module), name, None), Kernel)]
        kernels += [(module, name) for name in own]
        names = {name for node in tree.body if node not in map(defined.get, own) for name in _iter_names(node)}
        # A name counts for the kernels of this module, and of those that it imports or imports from.
        imports = [node for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)]
        for source in {module, *(f"{node.module}{end}" for node in imports for end in ("", *(f".{alias.name}" for alias in node.names)))}:
            used.setdefault(source, set()).update(names)
    return [(module, name) for module, name in kernels if name in used[module]]


def _list_defined_names(statement: ast.stmt) -> list[str]:
    if isinstance(statement, ast.Assign):
        return [node.id for node in ast.walk(statement.targets[0]) if isinstance(node, ast.Name)]
    return [statement.name] if isinstance(statement, ast.FunctionDef) else []


def _iter_names(statement: ast.AST) -> Iterator[str]:
    for node in ast.walk(statement):
        if isinstance(node, ast.Name | ast.Attribute):
            yield node.id if isinstance(node, ast.Name) else node.attr


def main() -> None:
    """Write the table, and name the kernels that have no signature."""
    listed, rows = read_signatures(), []
    for module, name in list_called_kernels():
        if not (signatures := sorted(getattr(import_module(module), name).read_cache()) or listed.get((module, name), [])):
            print(f"no test has called {module}.{name} yet")
        rows += [f"{module.removeprefix('splitbrain.')}\t{name}\t{signature}\n" for signature in signatures]
    SIGNATURES.write_text(HEADER + "".join(rows))


if __name__ == "__main__":
    main()
