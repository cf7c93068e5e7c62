"""`splitbrain list`: prints tables of registered names and stored runs.

Users select everything by name. Names come from the registry, and descriptions from the classes themselves.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.options import get_options
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.store.runs import list_stored_runs

# Argument of `list` -> kind in the registry; "" for lists that come from elsewhere.
KINDS = {
    "targets": "targets",
    "workloads": "workloads",
    "nemeses": "faults",
    "faults": "faults",
    "schedules": "",
    "clusters": "clusters",
    "checkers": "checkers",
    "models": "models",
    "formats": "",
    "runs": "",
}


def list_command(list_name: str, store: str) -> int:
    """Print the table for one kind, or an overview of all names if no kind is given."""
    if list_name and list_name not in KINDS:
        raise UsageError(f"cannot list {list_name!r}", way_out=f"available: {', '.join(KINDS)}")
    from rich.console import Console

    console = Console()
    if list_name:
        console.print(_build_runs_table(Path(store)) if list_name == "runs" else _build_registry_table(list_name))
    else:
        console.print(_build_overview(Path(store)))
        print("\n`splitbrain list KIND` describes each; `splitbrain show NAME` lists its options.")
    return 0


def _build_overview(store: Path) -> Any:
    """Return a table with one row of names for each kind."""
    from rich.markup import escape

    from splitbrain.harness.check.interface.protocol import known_models
    from splitbrain.harness.history.formats import list_format_names

    table = _make_table("")
    table.show_header = False
    names_by_kind = {"schedules": find("schedules", "shipped")(), "models": known_models(), "formats": list_format_names()}
    for kind in dict.fromkeys(KINDS[kind] or kind for kind in KINDS):
        if kind == "runs":
            run_count = sum(1 for _ in list_stored_runs(store))
            table.add_row(kind, f"{run_count} in {escape(str(store))}")
        else:
            table.add_row(kind, escape(", ".join(sorted(names_by_kind[kind] if kind in names_by_kind else list_registered(kind)))))
    return table


def _make_table(title: str, *columns: str) -> Any:
    from rich.table import Table

    table = Table(title=title or None, title_justify="left", box=None, pad_edge=False, header_style="dim")
    for column in columns:
        table.add_column(column, overflow="fold")
    return table


def _build_registry_table(kind: str) -> Any:
    from rich.markup import escape

    table = _make_table(kind, "name", "description")
    if kind == "models":
        from splitbrain.harness.check.interface.protocol import known_models
        from splitbrain.harness.report.meanings import CHECKER_RULES

        for name, model in sorted(known_models().items()):
            checkers = [spec.name for spec in model.checkers]
            promise = f"as {model.consistency} " if model.consistency else ""
            # Unlike the other checkers with a rule, that of sets decides linearizability if it is asked to.
            rule = "" if promise and checkers == ["set-full"] else next(filter(None, map(CHECKER_RULES.get, checkers)), "")
            table.add_row(name, f"checked by {', '.join(checkers)}: {rule}" if rule else f"checked {promise}by {', '.join(checkers)}")
        return table
    if kind == "formats":
        from splitbrain.harness.history.formats import list_format_names, load_format

        for name in list_format_names():
            try:
                format_ = load_format(name)
                table.add_row(name, escape(getattr(format_, "title", "") or (format_.__doc__ or name).splitlines()[0]))
            except UsageError as error:  # a plugin from another package failed to load
                table.add_row(name, escape(str(error)))
        return table
    if kind == "schedules":
        for name, summary in find("schedules", "shipped")().items():
            table.add_row(name, escape(summary))
        return table
    for name in list_registered(KINDS[kind]):
        try:
            cls = find(KINDS[kind], name)
        except UsageError as error:  # a plugin from another package failed to load
            table.add_row(name, escape(str(error)))
            continue
        options = (
            "".join(f"\n  -o {option.describe(key)}: {option.doc}" for key, option in get_options(cls).items())
            if kind == "checkers"
            else ""
        )
        table.add_row(name, escape(_get_title(cls) + options))
    return table


def _get_title(cls: Any) -> str:
    """Return the class's title, or else the first line of its package's or module's docstring."""
    if title := getattr(cls, "title", ""):
        return str(title)
    module = sys.modules[cls.__module__]
    top_package, _, name = module.__name__.removeprefix("splitbrain.").partition(".")
    package = (
        sys.modules[f"splitbrain.{top_package}.{name.partition('.')[0]}"] if top_package in ("checkers", "workloads", "nemeses") else module
    )
    first_line = (package.__doc__ or cls.__doc__ or "").strip().splitlines()[0]
    return first_line.partition(": ")[2] or first_line


def _build_runs_table(store: Path) -> Any:
    from rich.markup import escape

    from splitbrain.harness.cli.stored_verdict import read_results

    table = _make_table(escape(f"runs in {store}"), "run", "verdict", "anomalies")
    for folder in list_stored_runs(store):
        verdict, kinds = "not checked", ""
        if (results := read_results(folder)) is not None:
            verdict = results.label.lower()
            violations = results.broken or results.counts  # older runs do not say which of them violate the promised model
            kinds = ", ".join(f"{kind} ×{count}" for kind, count in results.counts.items() if kind in violations)
        table.add_row(escape(escape_line(folder.name)), verdict, escape(escape_line(kinds)))
    return table
