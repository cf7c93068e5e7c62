"""The house rules that a tool can check: who may import whom, how long a file and a function may be, how a file opens.

Why it exists  rules that nobody checks are broken by the second month; this is called by `./dev lint`.
"""

from __future__ import annotations

import ast
import gc
import re
import sys
from functools import cache
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

TOP = Path(__file__).resolve().parent.parent
ROOMS = ("harness", "checkers", "nemeses", "workloads", "targets", "splitbrain")
MAY_IMPORT = {
    "harness": {"harness"},
    "checkers": {"checkers", "harness"},
    "nemeses": {"nemeses", "harness"},
    "workloads": {"workloads", "harness", "checkers"},
    "targets": {"targets", "harness"},
    "splitbrain": set(ROOMS),
}
MAX_FILE, MAX_FUNCTION = 500, 70
LABELS = {  # files of a kind open with the same labels: people compare them at a glance
    "fault": (r"class \w+:\n(?:.*\n)*?    effect", ("Breaks", "Kinds", "Mechanism", "Proof", "Undone by", "Cannot reach")),
}
FORBIDDEN = re.compile(r"\b(TODO|FIXME|XXX)\b|(^|[^A-Za-z0-9_.])/(work|farm)/")


def problems(path: Path) -> list[str]:
    """What is wrong with one Python file."""
    text = path.read_text()
    where = path.relative_to(TOP)
    found = []
    lines = text.count("\n")
    if lines > MAX_FILE:
        found.append(f"{where}: {lines} lines, {MAX_FILE} at most")
    opening, nodes = _read(path)
    if text.strip() and not opening and where.parts[0] in ROOMS:
        found.append(f"{where}: opens without a paragraph that says why it exists")
    for node in nodes:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            length = (node.end_lineno or node.lineno) - node.lineno + 1
            if length > MAX_FUNCTION:
                found.append(f"{where}:{node.lineno}: {node.name} has {length} lines, {MAX_FUNCTION} at most")
        found += [f"{where}:{node.lineno}: {room} may not import {name}" for room, name in _imports(where, node)]
    for number, line in enumerate(text.splitlines(), 1):
        if where.parts[0] != ".ci" and FORBIDDEN.search(line):
            found.append(f"{where}:{number}: left open, or a path of one machine: {line.strip()[:80]}")
    if where.parts[0] == "nemeses" and re.search(LABELS["fault"][0], text):
        missing = [label for label in LABELS["fault"][1] if f"\n{label} " not in opening]
        if missing:
            found.append(f"{where}: its opening lacks {', '.join(missing)}")
    return found


@cache
def _read(path: Path) -> tuple[str, list[ast.stmt]]:
    """A file's docstring, its functions and its imports."""
    tree = ast.parse(path.read_text())
    found: list[ast.stmt] = []
    left: list[ast.AST] = [tree]
    while left:
        node = left.pop()
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Import | ast.ImportFrom):
            found.append(node)
        for part in ("body", "orelse", "finalbody", "handlers", "cases"):  # statements hold statements; expressions do not
            inner = getattr(node, part, ())
            left += inner if isinstance(inner, list) else ()
    return ast.get_docstring(tree) or "", sorted(found, key=lambda node: node.lineno)


def _imports(where: Path, node: ast.AST) -> list[tuple[str, str]]:
    room = where.parts[0]
    if room not in MAY_IMPORT:
        return []
    names = [alias.name for alias in node.names] if isinstance(node, ast.Import) else []
    if isinstance(node, ast.ImportFrom) and node.module and not node.level:
        names = [node.module]
    found = [(where.parts[0], f"{name}: say splitbrain.{name}") for name in names if name.split(".")[0] in MAY_IMPORT and not _below(name)]
    tops = {name.split(".")[1] for name in names if _below(name)}
    return found + [(room, top) for top in sorted(tops & set(ROOMS)) if top not in MAY_IMPORT[room]]


def _below(name: str) -> bool:
    return name.startswith("splitbrain.")


def circle(files: list[Path]) -> list[str]:
    """Files that import each other, if there are any: they can only be read together. Late imports count, and those for types alone."""
    ours = {f"splitbrain.{'.'.join(path.relative_to(TOP).with_suffix('').parts)}".removesuffix(".__init__"): path for path in files}
    try:
        TopologicalSorter({name: _used(name, path, ours) for name, path in ours.items()}).prepare()
    except CycleError as error:
        return [f"import each other in a circle: {' <- '.join(error.args[1])}"]
    return []


def _used(name: str, path: Path, ours: dict[str, Path]) -> set[str]:
    """The modules of ours that a file names in its imports."""
    used: set[str] = set()
    for node in _read(path)[1]:
        if isinstance(node, ast.Import):
            used |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            module = _module(path, node)
            used |= {inner if (inner := f"{module}.{alias.name}") in ours else module for alias in node.names}
    return used & ours.keys() - {name}


def _module(path: Path, node: ast.ImportFrom) -> str:
    """What stands behind `from`, in full: the fault agent's files name each other by dots."""
    if not node.level:
        return node.module or ""
    return ".".join(["splitbrain", *path.parents[node.level - 1].relative_to(TOP).parts, *([node.module] if node.module else [])])


def main() -> int:
    """Print what is wrong; exit 1 if anything is."""
    gc.disable()  # it would search a million nodes of syntax trees again and again
    files = [path for room in (*ROOMS, "testkit", "tests", "bench", "examples", ".ci") for path in sorted((TOP / room).rglob("*.py"))]
    found = [problem for path in files for problem in problems(path)]
    found += circle([path for path in files if path.relative_to(TOP).parts[0] in ROOMS[:-1]])
    for problem in found:
        print(problem)
    print(f"house: {len(files)} files, {len(found)} problems")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
