"""Python's scoping rules over a syntax tree: which binding each name in a module refers to."""

from __future__ import annotations

import ast
from collections.abc import Iterator

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
COMPREHENSIONS = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)


class Scope:
    """A module, class, function or comprehension, with the names that it binds."""

    def __init__(self, node: ast.AST, parent: Scope | None) -> None:
        self.node, self.parent = node, parent
        self.root: Scope = parent.root if parent else self
        self.bound: set[str] = set()
        self.declared: dict[str, ast.Global | ast.Nonlocal] = {}

    def find(self, name: str) -> Scope:
        """Return the scope whose binding of `name` is visible here; the module's for builtins and unknown names."""
        scope = self
        while scope.parent:
            if isinstance(scope.declared.get(name), ast.Global):
                break
            visible = scope is self or not isinstance(scope.node, ast.ClassDef)  # methods do not see their class's names
            if visible and name in scope.bound and name not in scope.declared:
                return scope
            scope = scope.parent
        return self.root


def walk(tree: ast.Module) -> list[tuple[ast.AST, Scope]]:
    """Return every node of a module with the scope in which it is evaluated."""
    nodes = list(_visit(tree, Scope(tree, None)))
    for node, scope in nodes:
        if isinstance(node, ast.Global | ast.Nonlocal):
            scope.declared |= dict.fromkeys(node.names, node)
        elif name := get_bound_name(node):
            scope.bound.add(name)
    return nodes


def get_bound_name(node: ast.AST) -> str | None:
    """Return the name that a node binds, if it binds one."""
    if isinstance(node, ast.Name):
        return None if isinstance(node.ctx, ast.Load) else node.id
    if isinstance(node, ast.alias):
        return node.asname or node.name.partition(".")[0]
    if isinstance(node, ast.arg):
        return node.arg
    return node.name if isinstance(node, (*DEFINITIONS, ast.ExceptHandler, ast.MatchAs, ast.MatchStar)) else None


def _visit(node: ast.AST, scope: Scope) -> Iterator[tuple[ast.AST, Scope]]:
    yield node, scope
    children: list[tuple[ast.AST, Scope]] = []
    if isinstance(node, (*FUNCTIONS, ast.ClassDef)):
        # Decorators, bases, defaults and annotations are evaluated outside; only the body and the parameters are inside.
        inner, body = Scope(node, scope), node.body if isinstance(node.body, list) else [node.body]
        children = [(child, inner if child in body else scope) for child in ast.iter_child_nodes(node)]
        if not isinstance(node, ast.ClassDef):
            yield from ((child, inner) for child in ast.iter_child_nodes(node.args) if isinstance(child, ast.arg))
    elif isinstance(node, ast.arguments):
        parts = [child.annotation if isinstance(child, ast.arg) else child for child in ast.iter_child_nodes(node)]
        children = [(part, scope) for part in parts if part]
    elif isinstance(node, COMPREHENSIONS):
        inner, first = Scope(node, scope), node.generators[0]
        children = [(child, inner) for child in (*ast.iter_child_nodes(node), first.target, *first.ifs) if child is not first]
        children.append((first.iter, scope))
    elif isinstance(node, ast.NamedExpr):
        outer = scope
        while outer.parent and isinstance(outer.node, COMPREHENSIONS):  # := binds in the enclosing function
            outer = outer.parent
        children = [(node.target, outer), (node.value, scope)]
    else:
        children = [(child, scope) for child in ast.iter_child_nodes(node)]
    for child, where in children:
        yield from _visit(child, where)
