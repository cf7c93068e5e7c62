"""The project's own lint rules: no import cycles, no probing for members, no edits of a given plan or a verdict, and module docstrings.

`./dev lint` calls this. It also points out long code. The layers of packages are checked by import-linter, from pyproject.toml.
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
PACKAGES = ("harness", "checkers", "nemeses", "workloads", "targets", "splitbrain")
LONG_FILE, LONG_FUNCTION = 500, 70  # lines; only advice, since a limit would make people pack code
LABELS = {  # files of a kind open with the same labels: people compare them at a glance
    "fault": (r"class \w+:\n(?:.*\n)*?    effect: ClassVar", ("Breaks", "Kinds", "Mechanism", "Proof", "Undone by", "Cannot reach")),
}
# `import_module` hides an import from the search for cycles. In checkers/, only these files may use it on our own modules.
IMPORT_BY_NAME = ("checkers/__init__.py", "checkers/objects/models/__init__.py", "checkers/samples.py", "checkers/verification/builtin.py")
HIDDEN_IMPORT = re.compile(r'\b(import_module|__import__)\((?!"numpy")')
ARRAYS_IMPORT = re.compile(r'\btake_(?:sample|excerpt)\("(\w+)"')  # checkers/samples.py then imports that package's `arrays`
FORBIDDEN = re.compile(r"\b(TODO|FIXME|XXX)\b|(^|[^A-Za-z0-9_.])/(work|farm)/")
# A cluster, fault, target or the like, recognized by the end of the expression that names it, such as `self._host` or `faults[kind]`.
PROBE = re.compile(
    r'\b(?:getattr|hasattr)\(\s*[\w.]*(?:cluster|host|links|plane|backend|site|node|target|(?<!de)fault)(?:_class|s\[.*?\])?,\s*"(\w+)"'
)
ALLOWED_PROBES = {("harness/store/runs.py", "name")}  # a target's name has no default
# These make a plan of the user's options and files, step by step, before `decide` sees it. All other code returns new plans.
PLAN_DRAFTERS = (
    "harness/cli/commands/diff_command.py",
    "harness/cli/commands/fault_command.py:_choose_cluster",
    "harness/cli/commands/look_command.py:look_command",
    "harness/cli/commands/search_command.py:_build_plan",
    "harness/cli/commands/shrink_command.py:_read_test_case",
    "harness/cli/commands/url_commands.py",
    "harness/cli/default_faults.py",
    "harness/cli/plan_fields.py",
    "harness/cli/plan_options.py",
    "harness/cli/replay.py",
    "harness/cli/system_files.py",
    "harness/store/plan.py",
    "harness/store/resolve.py:request_database",
    "harness/run/preparation/project_files.py",
)
PLAN_EDITORS = {"locate_files", "locate_compose_files", "map_file_names", "map_copy_paths", "settle_project_files", "request_database"}
PLAN_EDITORS |= {"apply_options", "setattr", "force_setattr"}
DEEP_PLAN_MAKERS = {"Plan", "read_plan", "deepcopy", "make_plan"}  # `replace` makes a plan that shares its lists and dicts
IN_PLACE_METHODS = {"append", "clear", "extend", "insert", "pop", "popitem", "remove", "reverse", "setdefault", "sort", "update"}
PLAN_NAME = re.compile(r"(^|[._])(plan|located)$")
# A verdict is a decision's, a copy of another, or missing. Only a checker's own, which is called `verdict`, may be set freely.
DECIDED = re.compile(r".*(\.valid|\['valid'\])|None")
CHECKER_VERDICT_EDITOR = "harness/core/verdicts/checker_rulings.py"
# What is known about one system belongs in its folder in targets/. These may name systems, since they must work without a target.
SYSTEM_NAMERS = (
    # The observers and backups of an application's stores
    "harness/apps/recording/",
    "harness/apps/scenarios/",
    "harness/steps/templates.py",
    # Tables of well-known products, and heuristics for any container
    "harness/clusters/survey/application_map.py",
    "harness/clusters/attached/data_folders.py",
    "harness/clusters/attached/restart_risks.py",
    "harness/clusters/docker/copies/project/data_services.py",
    "harness/clusters/docker/copies/isolation/outside_hosts.py",
    "harness/clusters/docker/copies/isolation/user_commands.py",
    "harness/clusters/survey/known_stores.py",
    "harness/clusters/survey/known_tools.py",
    "harness/clusters/kubernetes/add_ons.py",
    "harness/clusters/kubernetes/faults/restarts.py",
    "harness/clusters/survey/services.py",
    "harness/core/util/proxies.py",
    # The syntax of passwords and URLs
    "harness/cli/commands/url_commands.py",
    "harness/cli/run_modes.py",
    "harness/core/secrets/masking.py",
    "harness/core/secrets/password_syntax.py",
    "harness/core/settings/url_dialects.py",
    "harness/core/settings/urls.py",
    # Client libraries, and Maelstrom's workload `kafka`
    "harness/cli/commands/maelstrom_command.py",
    "harness/clusters/docker/engine/images.py",
    "harness/core/settings/registry.py",
    "harness/report/maelstrom_terms.py",
    "harness/run/preparation/own_clients.py",
)
DATABASES = [path.parent.name for path in TOP.glob("targets/*/__init__.py") if re.search(r"\(\w*Database\):", path.read_text())]
SYSTEM_NAME = re.compile(
    rf"(?<![a-z0-9])({'|'.join(DATABASES)}|galera|mongo|mysql|patroni|repmgr|valkey)(d|ql)?(?![a-z0-9])", re.IGNORECASE
)


def find_problems(path: Path) -> list[str]:
    """Return the violations in one Python file."""
    text = path.read_text()
    where = path.relative_to(TOP)
    found = []
    opening, nodes = _read(path)
    if text.strip() and not opening and where.parts[0] in PACKAGES:
        found.append(f"{where}: opens without a paragraph that says why it exists")
    for node in nodes:
        if isinstance(node, ast.Import | ast.ImportFrom) and (name := _find_unprefixed_import(node)):
            found.append(f"{where}:{node.lineno}: import {name} as splitbrain.{name}")  # import-linter sees only that spelling
    for number, line in enumerate(text.splitlines(), 1):
        if where.parts[0] != ".ci" and FORBIDDEN.search(line):
            found.append(f"{where}:{number}: left open, or a path of one machine: {line.strip()[:80]}")
        if where.parts[0] == "checkers" and str(where) not in IMPORT_BY_NAME and HIDDEN_IMPORT.search(line):
            found.append(f"{where}:{number}: use an import statement, so that cycles are found")
    for probe in PROBE.finditer(text) if where.parts[0] in PACKAGES else ():
        if (str(where), probe[1]) not in ALLOWED_PROBES:
            number = text.count("\n", 0, probe.start()) + 1
            found.append(f"{where}:{number}: declare {probe[1]} in its protocol, with a default (harness/core/protocols/optional.py)")
    if where.parts[0] in PACKAGES and "plan" in text.lower():
        found += find_plan_edits(where, nodes)
    if where.parts[0] == "harness" and re.search(r"\bvalid\b|Results\(", text) and str(where) != CHECKER_VERDICT_EDITOR:
        found += find_verdict_edits(where, nodes)
    if where.parts[0] == "harness" and not str(where).startswith(SYSTEM_NAMERS) and SYSTEM_NAME.search(text):
        found += find_system_names(where, text)
    if where.parts[0] == "nemeses" and re.search(LABELS["fault"][0], text):
        missing = [label for label in LABELS["fault"][1] if f"\n{label} " not in opening]
        if missing:
            found.append(f"{where}: its opening lacks {', '.join(missing)}")
    return found


def find_system_names(where: Path, text: str) -> list[str]:
    """Return each line whose code has a system's name. A comment or a sentence may have one, as an example."""
    lines = set()
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Name | ast.Attribute | ast.Constant):
            word = node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else str(node.value)
            if SYSTEM_NAME.search(word) and not re.search(r"\w \w", word):
                lines.add(node.lineno)
    return [f"{where}:{line}: let the system's target declare this (CONTRIBUTING.md, A system)" for line in sorted(lines)]


def find_verdict_edits(where: Path, nodes: list[ast.stmt]) -> list[str]:
    """Return each place at which a function sets a verdict that no decision has given."""
    values = [value for outer in nodes for node in ast.walk(outer) for value in _list_assigned_verdicts(node)]
    lines = {value.lineno for value in values if isinstance(value, ast.IfExp | ast.BoolOp) or not DECIDED.fullmatch(ast.unparse(value))}
    return [
        f"{where}:{line}: do not set a verdict; return a ruling, and let `decide` give it (harness/core/verdicts/rulings.py)"
        for line in sorted(lines)
    ]


def _list_assigned_verdicts(node: ast.AST) -> list[ast.expr]:
    """Return the values that a node gives to a field `valid`."""
    if isinstance(node, ast.Call) and _name_function(node) in ("Results", "replace"):
        positional = node.args[2:3] if _name_function(node) == "Results" else []
        is_of_checker = bool(node.args) and ast.unparse(node.args[0]) == "verdict"
        return [] if is_of_checker else [*positional, *(keyword.value for keyword in node.keywords if keyword.arg == "valid")]
    fields = [(target, value) for target, value in _pair_targets(node) if isinstance(target, ast.Attribute)]
    return [value for target, value in fields if target.attr == "valid" and ast.unparse(target.value) != "verdict"]


def find_plan_edits(where: Path, nodes: list[ast.stmt]) -> list[str]:
    """Return each place at which a function changes a plan that it has not made itself."""
    lines = set()
    for function in nodes:
        if not isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        if str(where) not in PLAN_DRAFTERS and f"{where}:{function.name}" not in PLAN_DRAFTERS:
            lines |= _find_edited_lines(function)
    return [f"{where}:{line}: do not edit a plan that was given; return a new one (msgspec.structs.replace)" for line in sorted(lines)]


def _find_edited_lines(function: ast.FunctionDef | ast.AsyncFunctionDef) -> set[int]:
    """A plan is recognized by its name, by its annotation, or by being assigned from such a one."""
    arguments = (*function.args.posonlyargs, *function.args.args, *function.args.kwonlyargs)
    names = {each.arg for each in arguments if each.annotation and re.match(r"Plan\b", ast.unparse(each.annotation))}
    makers: dict[str, str] = {}  # variable -> the function that made its present value
    lines = set()
    for node in sorted((each for each in ast.walk(function) if isinstance(each, ast.stmt | ast.expr)), key=lambda each: each.lineno):
        edited, is_in_place = _find_edited(node)
        if edited in names or PLAN_NAME.search(edited):
            is_own = makers.get(edited) in DEEP_PLAN_MAKERS or (makers.get(edited) == "replace" and not is_in_place)
            if not is_own:
                lines.add(node.lineno)
        for name, value in _list_bindings(node):
            maker = _name_function(value)
            if maker != "replace" or makers.get(name) not in DEEP_PLAN_MAKERS:
                makers[name] = maker
            source = value.args[0] if isinstance(value, ast.Call) and maker == "replace" and value.args else value
            if isinstance(source, ast.Name | ast.Attribute) and (ast.unparse(source) in names or PLAN_NAME.search(ast.unparse(source))):
                names.add(name)
    return lines


def _find_edited(node: ast.AST) -> tuple[str, bool]:
    """Return the expression whose field a node changes, or ""; and whether it changes the field's list or dict in place."""
    field: ast.AST | None = None
    if isinstance(node, ast.Attribute) and not isinstance(node.ctx, ast.Load):
        return ast.unparse(node.value), False
    if isinstance(node, ast.Call) and _name_function(node) in PLAN_EDITORS and node.args:
        return ast.unparse(node.args[0]), False
    if isinstance(node, ast.Subscript) and not isinstance(node.ctx, ast.Load):
        field = node.value
    elif isinstance(node, ast.AugAssign):
        field = node.target
    elif isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr in IN_PLACE_METHODS:
        field = node.func.value
    while isinstance(field, ast.Subscript):
        field = field.value
    return (ast.unparse(field.value), True) if isinstance(field, ast.Attribute) else ("", False)


def _list_bindings(node: ast.AST) -> list[tuple[str, ast.expr]]:
    """Return the variables that an assignment binds, each with its value."""
    return [(name.id, value) for name, value in _pair_targets(node) if isinstance(name, ast.Name)]


def _pair_targets(node: ast.AST) -> list[tuple[ast.expr, ast.expr]]:
    """Return the targets of an assignment, each with its value."""
    if not isinstance(node, ast.Assign):
        return []
    target, value = node.targets[0], node.value
    if isinstance(target, ast.Tuple) and isinstance(value, ast.Tuple):
        return list(zip(target.elts, value.elts, strict=False))
    return [(target, value)]


def _name_function(node: ast.expr) -> str:
    """Return the last name of the function that an expression calls, or ""."""
    return ast.unparse(node.func).rpartition(".")[2] if isinstance(node, ast.Call) else ""


def list_advice(path: Path) -> list[str]:
    """Return a line for the file, and for each of its functions, that is long enough to be doing more than one job."""
    where, advice = path.relative_to(TOP), []
    if (lines := path.read_text().count("\n")) > LONG_FILE:
        advice.append(f"advice: {where} has {lines} lines; split it if it has more than one job")
    functions = (node for node in _read(path)[1] if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef))
    for function in functions:
        if (length := (function.end_lineno or function.lineno) - function.lineno + 1) > LONG_FUNCTION:
            advice.append(f"advice: {where}:{function.lineno}: {function.name} has {length} lines; split it if it has more than one job")
    return advice


@cache
def _read(path: Path) -> tuple[str, list[ast.stmt]]:
    """Return a file's docstring, its functions and its imports."""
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


def _find_unprefixed_import(node: ast.Import | ast.ImportFrom) -> str:
    """Return the module that a statement imports without the `splitbrain.` prefix, or ""."""
    names = [alias.name for alias in node.names] if isinstance(node, ast.Import) else [] if node.level else [node.module or ""]
    return next((name for name in names if name.partition(".")[0] in PACKAGES[:-1]), "")


def find_import_cycle(files: list[Path]) -> list[str]:
    """Return a cycle of files, or of packages in checkers/, that import each other. Imports inside functions or for types count too."""
    ours = {f"splitbrain.{'.'.join(path.relative_to(TOP).with_suffix('').parts)}".removesuffix(".__init__"): path for path in files}
    by_file = {name: _find_imports(name, path, ours) for name, path in ours.items()}
    by_package: dict[str, set[str]] = {}
    for name, used in by_file.items():
        by_package.setdefault(_get_package(name), set()).update({_get_package(other) for other in used} - {_get_package(name)})
    try:
        for graph in (by_file, by_package):
            TopologicalSorter(graph).prepare()
    except CycleError as error:
        return [f"import each other in a circle: {' <- '.join(error.args[1])}"]
    return []


def _get_package(module: str) -> str:
    """Return the package in checkers/ that a module belongs to. Any other module stands for itself."""
    return ".".join(module.split(".")[:3]) if module.startswith("splitbrain.checkers.") else module


def _find_imports(name: str, path: Path, ours: dict[str, Path]) -> set[str]:
    """Return the modules of this project that a file imports."""
    used = {f"splitbrain.checkers.{package}.arrays" for package in ARRAYS_IMPORT.findall(path.read_text())}
    for node in _read(path)[1]:
        if isinstance(node, ast.Import):
            used |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            module = _resolve_module(path, node)
            used |= {inner if (inner := f"{module}.{alias.name}") in ours else module for alias in node.names}
    return used & ours.keys() - {name}


def _resolve_module(path: Path, node: ast.ImportFrom) -> str:
    """Return the absolute name of the module after `from`; the fault agent uses relative imports."""
    if not node.level:
        return node.module or ""
    return ".".join(["splitbrain", *path.parents[node.level - 1].relative_to(TOP).parts, *([node.module] if node.module else [])])


def main() -> int:
    """Print the violations; return 1 if there are any."""
    gc.disable()  # it would search a million nodes of syntax trees again and again
    files = [
        path
        for package in (*PACKAGES, "testkit", "tests", "tools", "bench", "examples", ".ci")
        for path in sorted((TOP / package).rglob("*.py"))
    ]
    found = [problem for path in files for problem in find_problems(path)]
    found += find_import_cycle([path for path in files if path.relative_to(TOP).parts[0] in PACKAGES[:-1]])
    advice = [line for path in files for line in list_advice(path)]
    for line in (*advice, *found):
        print(line)
    print(f"house: {len(files)} files, {len(found)} problems")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
