"""Finds what each name in a Python file refers to across modules, and rewrites imports and references for a set of renames.

A symbol is written `package.module` or `package.module:name`. References are resolved statically, through any chain of imports, so two
functions with the same name in different modules are told apart.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator, Mapping
from importlib.util import resolve_name
from pathlib import Path

from tools.scopes import DEFINITIONS, Scope, walk

Edit = tuple[int, int, bytes]  # start and end in the file's bytes, and the replacement


class Source:
    """One parsed Python file. `imports` maps (scope, name) to the imported symbol and the import's node."""

    def __init__(self, path: Path, module: str) -> None:
        self.path, self.module, self.text = path, module, path.read_bytes()
        self.package = module if path.name == "__init__.py" else module.rpartition(".")[0]
        self.nodes = walk(ast.parse(self.text, str(path)))
        self.root = self.nodes[0][1]
        self.line_starts = [0, *(match.end() for match in re.finditer(b"\n", self.text))]
        self.imports: dict[tuple[Scope, str], tuple[str, ast.alias]] = {}
        for node, scope in self.nodes:
            if isinstance(node, ast.ImportFrom):
                self.imports |= {(scope, each.asname or each.name): (f"{self.get_origin(node)}:{each.name}", each) for each in node.names}
            elif isinstance(node, ast.Import):
                for each in node.names:
                    top = each.name.partition(".")[0]
                    self.imports[scope, each.asname or top] = (each.name if each.asname else top, each)

    def get_origin(self, node: ast.ImportFrom) -> str:
        """Return the absolute name of the module that a `from` statement imports from."""
        return resolve_name("." * node.level + (node.module or ""), self.package)

    def get_span(self, node: ast.AST) -> tuple[int, int]:
        """Return a node's start and end in the file's bytes."""
        place = vars(node)
        return self.line_starts[place["lineno"] - 1] + place["col_offset"], self.line_starts[place["end_lineno"] - 1] + place[
            "end_col_offset"
        ]

    def replace_word(self, node: ast.AST, old: str, new: str) -> Edit:
        """Return the edit that replaces the identifier `old` in a node: its last occurrence in an attribute, otherwise its first."""
        start, end = self.get_span(node)
        matches = list(re.compile(rb"\b%s\b" % old.encode()).finditer(self.text, start, end))
        if not matches:  # Python 3.11 gives wrong positions inside multi-line f-strings
            raise SystemExit(f"error: {self.path}: cannot locate {old} near line {vars(node)['lineno']}\nhint: use Python 3.12 or newer")
        return *matches[-1 if isinstance(node, ast.Attribute) else 0].span(), new.encode()

    def apply(self, edits: list[Edit]) -> bytes:
        """Return the file's text with the edits, which must not overlap."""
        text = bytearray(self.text)
        for start, end, new in sorted(set(edits), reverse=True):
            text[start:end] = new
        return bytes(text)


class Renamer:
    """Rewrites sources. `modules` maps old module names to new ones, and `names` maps `module:old` to the new name."""

    def __init__(self, sources: Mapping[str, Source], modules: Mapping[str, str], names: Mapping[str, str]) -> None:
        self.sources, self.modules, self.names = sources, modules, names
        self.aliased: list[str] = []  # imports that keep their old local name, because the new one is taken in that file

    def resolve(self, symbol: str) -> str:
        """Follow imports to the place where a symbol is defined."""
        module, _, name = symbol.partition(":")
        if not name or module not in self.sources:
            return symbol
        source = self.sources[module]
        imported = source.imports.get((source.root, name))
        if imported and imported[0] != symbol:
            return self.resolve(imported[0])
        return f"{module}.{name}" if f"{module}.{name}" in self.sources and (imported or name not in source.root.bound) else symbol

    def get_new_name(self, symbol: str) -> str:
        """Return the name that `module:name` will have in its module."""
        module, _, name = symbol.partition(":")
        if (source := self.sources.get(module)) and (imported := source.imports.get((source.root, name))) and imported[0] != symbol:
            return self.get_local_name(source, source.root, name)
        if (resolved := self.resolve(symbol)) in self.modules:
            return self.modules[resolved].rpartition(".")[2]
        return self.names.get(symbol, name)

    def get_local_name(self, source: Source, scope: Scope, name: str) -> str:
        """Return the new name of a binding in a file. An import follows what it imports, unless it has an alias."""
        if not (imported := source.imports.get((scope, name))):
            return self.names.get(f"{source.module}:{name}", name) if scope is source.root else name
        symbol, alias = imported
        if alias.name != name or ":" not in symbol or f"{source.module}:{name}" in self.aliased:
            return name
        return self.get_new_name(symbol)

    def find_conflicts(self, source: Source) -> Iterator[tuple[str, str]]:
        """Yield (old, new) for each renamed binding that would hide another name in the file, or be hidden by one."""
        bindings = {(scope, name) for scope in {scope for _, scope in source.nodes} for name in scope.bound}
        renamed = {(scope, name): self.get_local_name(source, scope, name) for scope, name in bindings}
        by_new_name: dict[str, list[tuple[Scope, str]]] = {}
        for binding, new in renamed.items():
            by_new_name.setdefault(new, []).append(binding)
        uses = {(scope, node.id) for node, scope in source.nodes if isinstance(node, ast.Name)} | bindings
        for scope, name in uses:
            owner = scope.find(name)
            new = renamed.get((owner, name), name)
            for other_scope, other in by_new_name.get(new, ()):
                if other != name and scope.find(other) is other_scope and (other_scope is not source.root or owner is source.root):
                    yield (name if name != new else other), new

    def rewrite(self, source: Source) -> bytes:
        """Return a file's text with all its imports and references updated."""
        return source.apply([edit for node, scope in source.nodes for edit in self._edit_node(source, node, scope)])

    def _edit_node(self, source: Source, node: ast.AST, scope: Scope) -> Iterator[Edit]:
        changes: list[tuple[ast.AST, str, str]] = []
        if isinstance(node, ast.ImportFrom):
            yield from self._edit_import(source, node, scope)
        elif isinstance(node, (ast.Name, *DEFINITIONS, ast.Global)):
            names = [node.id] if isinstance(node, ast.Name) else node.names if isinstance(node, ast.Global) else [node.name]
            changes = [(node, name, self.get_local_name(source, scope.find(name), name)) for name in names]
        elif isinstance(node, ast.Attribute) and (module := self._find_module(source, node.value, scope)):
            if ast.unparse(node) not in self.sources:  # a module's full dotted name is replaced as text
                changes = [(node, node.attr, self.get_new_name(f"{module}:{node.attr}"))]
        elif isinstance(node, ast.Call) and len(node.args) > 1 and (module := self._find_module(source, node.args[0], scope)):
            changes = self._rename_strings(module, node.args[1:2])  # monkeypatch.setattr(module, "name", ...), getattr
        elif isinstance(node, ast.Assign) and isinstance(node.value, ast.List | ast.Tuple) and ast.unparse(node.targets[0]) == "__all__":
            changes = self._rename_strings(source.module, node.value.elts)
        yield from (source.replace_word(where, old, new) for where, old, new in changes if old != new)

    def _rename_strings(self, module: str, nodes: list[ast.expr]) -> list[tuple[ast.AST, str, str]]:
        strings = [(node, node.value) for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)]
        return [(node, name, self.get_new_name(f"{module}:{name}")) for node, name in strings]

    def _find_module(self, source: Source, node: ast.expr, scope: Scope) -> str | None:
        """Return the module of this repository that an expression evaluates to, if any."""
        symbol = ""
        if isinstance(node, ast.Name) and (imported := source.imports.get((scope.find(node.id), node.id))):
            symbol = self.resolve(imported[0])
        elif isinstance(node, ast.Attribute) and (parent := self._find_module(source, node.value, scope)):
            symbol = self.resolve(f"{parent}:{node.attr}")
        return symbol if symbol in self.sources else None

    def _edit_import(self, source: Source, node: ast.ImportFrom, scope: Scope) -> Iterator[Edit]:
        """Rewrite one `from` statement. It becomes several if the submodules that it names move to different packages."""
        origin, statements = source.get_origin(node), dict[str, list[str]]()
        for alias in node.names:
            submodule, module, name = f"{origin}.{alias.name}", self.modules.get(origin, origin), ""
            if self.resolve(f"{origin}:{alias.name}") == submodule:
                module, _, name = self.modules.get(submodule, submodule).rpartition(".")
            name = name or self.get_new_name(f"{origin}:{alias.name}")
            local = self.get_local_name(source, scope, alias.asname or alias.name)
            statements.setdefault(module, []).append(f"{name} as {local}" if local != name or alias.asname == alias.name else name)
        if statements == {origin: [ast.unparse(alias) for alias in node.names]} and not (node.level and source.module in self.modules):
            return
        new_self = self.modules.get(source.module, source.module)
        package = new_self if source.path.name == "__init__.py" else new_self.rpartition(".")[0]
        lines = [
            f"from {_make_relative(module, package) if node.level else module} import {', '.join(names)}"
            for module, names in statements.items()
        ]
        yield *source.get_span(node), ("\n" + " " * node.col_offset).join(lines).encode()


def _make_relative(module: str, package: str) -> str:
    """Return the name by which code in `package` imports `module` relatively."""
    dots = "."
    while not f"{module}.".startswith(f"{package}."):
        package, dots = package.rpartition(".")[0], dots + "."
    return dots + module[len(package) + 1 :]
