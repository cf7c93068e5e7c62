"""Rule expressions: Python syntax without statements, method calls or imports, evaluated by simpleeval.

`now.balance` reads a field of a JSON object and never an attribute of the Python object, so a field may be called `items` or `count`.
"""

from __future__ import annotations

import ast
from collections.abc import Collection, Iterator, Mapping
from typing import Any

import simpleeval

from splitbrain.harness.steps.templates import StepError, get_field, shorten_value, suggest

FUNCTIONS = {each.__name__: each for each in (abs, all, any, float, int, len, list, max, min, round, set, sorted, str, sum)}
STEP_TABLES = ("did", "answer")  # built-in names that are indexed by a `do` step
BUILT_IN_NAMES = ("ok", "refused", "unsure", "unique", *STEP_TABLES)
LITERALS = {"true": True, "false": False, "null": None}
MAX_LENGTH = 1000
ALLOWED_NODES = (
    *(
        ast.BoolOp,
        ast.BinOp,
        ast.UnaryOp,
        ast.Compare,
        ast.IfExp,
        ast.Call,
        ast.Name,
        ast.Constant,
        ast.Attribute,
        ast.Subscript,
        ast.Slice,
    ),
    *(ast.List, ast.Tuple, ast.Set, ast.Dict, ast.ListComp, ast.GeneratorExp, ast.comprehension, ast.keyword),
    *(ast.expr_context, ast.boolop, ast.unaryop, ast.cmpop, ast.Add, ast.Sub, ast.Mult, ast.Div, ast.FloorDiv, ast.Mod),
)


class _Evaluator(simpleeval.EvalWithCompoundTypes):  # type: ignore[misc]
    def __init__(self, names: Mapping[str, Any]) -> None:
        super().__init__(names={**LITERALS, **names}, functions=dict(FUNCTIONS))
        self.nodes[ast.Attribute] = lambda node: get_field(self._eval(node.value), node.attr, ast.unparse(node.value))


def parse_rule(text: str, names: Collection[str], steps: Collection[str]) -> ast.expr:
    """Parse a rule that may use these `given` and `see` names, and these `do` steps. Raise StepError for anything else."""
    if len(text) > MAX_LENGTH:
        raise StepError(f"is longer than {MAX_LENGTH} characters", "split it into several rules")
    try:
        tree = ast.parse(f"({text}\n)", mode="eval").body
    except (SyntaxError, ValueError, RecursionError, MemoryError) as error:
        hint = "write it in Python syntax, such as len(orders) <= 1; for a step named like a keyword: did['raise']"
        raise StepError(f"is not an expression ({getattr(error, 'msg', error)})", hint) from error
    nodes = list(ast.walk(tree))
    variables = [node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)]
    called = [node.func for node in nodes if isinstance(node, ast.Call)]
    known = [*names, *BUILT_IN_NAMES, *variables]
    for node in nodes:
        if not isinstance(node, ALLOWED_NODES):
            raise StepError(
                f"uses {ast.unparse(node) or type(node).__name__}, which a rule cannot", "use comparisons, + - * /, and, or, not"
            )
        if node in called and not (isinstance(node, ast.Name) and node.id in FUNCTIONS):
            raise StepError(f"calls {ast.unparse(node)}, which a rule cannot", f"available: {', '.join(FUNCTIONS)}")
        if isinstance(node, ast.Name) and node not in called and node.id not in (*known, *LITERALS):
            raise StepError(f"uses the unknown name {node.id}", suggest(node.id, known))
        if (step := _find_step(node)) is not None and step not in steps:
            raise StepError(f"names {step}, which is not a `do` step", suggest(step, steps))
    return tree


def _find_step(node: ast.AST) -> str | None:
    """Return the step that `did.STEP` or `did['STEP']` names."""
    if isinstance(node, ast.Attribute | ast.Subscript) and isinstance(node.value, ast.Name) and node.value.id in STEP_TABLES:
        return node.attr if isinstance(node, ast.Attribute) else str(node.slice.value) if isinstance(node.slice, ast.Constant) else None
    return None


def evaluate_rule(tree: ast.expr, names: Mapping[str, Any]) -> str:
    """Return "" if the rule holds, or else the values that broke it. Raise StepError if it cannot be evaluated."""
    result = _evaluate(tree, names)
    if not isinstance(result, bool):
        raise StepError(f"gives {shorten_value(result)}, not true or false", "compare it with something: len(orders) > 0")
    if result:
        return ""
    values = {}
    for term in _list_terms(tree):
        try:
            values[ast.unparse(term)] = _evaluate(term, names)
        except StepError:  # a branch that the rule itself did not take
            continue
    return ", ".join(f"{term} = {shorten_value(value)}" for term, value in values.items()) or "it is false"


def _evaluate(tree: ast.expr, names: Mapping[str, Any]) -> Any:
    try:
        return _Evaluator(names).eval(ast.unparse(tree), previously_parsed=tree)
    except KeyError as error:
        raise StepError(f"needs the field {error}, which the answer lacks", "compare the rule with the answer of its `see` step") from error
    except (simpleeval.InvalidExpression, TypeError, ValueError, LookupError, ArithmeticError, RecursionError) as error:
        raise StepError(f"cannot be evaluated: {error}", "compare the rule with the answers of its `see` steps") from error


def _list_terms(node: ast.expr) -> Iterator[ast.expr]:
    """Yield the values that a rule compares or calculates with: `a`, `len(b)` and `c.d` for `a <= len(b) + c.d + 1`."""
    if isinstance(node, ast.BoolOp | ast.BinOp | ast.UnaryOp | ast.Compare | ast.IfExp):
        for child in ast.iter_child_nodes(node):
            yield from _list_terms(child) if isinstance(child, ast.expr) else ()
    elif isinstance(node, ast.Call) and ast.unparse(node.func) in ("all", "any") and node.args:  # "false" would say nothing
        argument = node.args[0]
        yield argument.generators[0].iter if isinstance(argument, ast.GeneratorExp | ast.ListComp) else argument
    elif any(isinstance(each, ast.Name) and each.id not in LITERALS for each in ast.walk(node)):
        yield node
