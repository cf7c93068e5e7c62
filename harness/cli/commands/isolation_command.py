"""`splitbrain run --isolation-table`: measures which anomalies a SQL database shows at each isolation level, and stores an example of each.

There is no load, no fault and no history. The database is reached, guarded and cleaned up as in any run by URL or on a project.
"""

from __future__ import annotations

import asyncio
import signal
import sys
import time
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, UsageError
from splitbrain.harness.core.protocols.isolation import IsolationTable, MeasuresIsolation
from splitbrain.harness.core.protocols.site import Site
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util.command_record import create_run_id
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.hangup import note_interruption
from splitbrain.harness.core.util.private_folders import create_private_folder
from splitbrain.harness.report.isolation_table import format_example, format_markdown, format_text, has_example, name_example
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.harness.store.runs import report_write_errors

APPLICABLE_OPTIONS = frozenset(
    {"isolation_table", "target", "urls", "option", "compose", "service", "label", "containers", "yes", "store", "quiet", "json"}
    | {"context", "namespace"}
)
SUPPORTED = "PostgreSQL, MySQL or MariaDB"
FEATURED_ANOMALIES = ("lost-update", "write-skew")  # the first of these that occurs at the default level is printed as the example


def check_table_options(target: str, explicit: set[str]) -> None:
    """Raise UsageError for a file or an option that would be ignored."""
    if target.endswith(".toml") or (target and Path(target, "plan.toml").is_file()):
        raise UsageError("--isolation-table takes no plan, scenarios or run folder", way_out="give a URL, or --compose PROJECT")
    if ignored := sorted(f"--{name.replace('_', '-')}" for name in explicit - APPLICABLE_OPTIONS):
        message = f"--isolation-table tests a running database without load or faults, so it takes no {', '.join(ignored)}"
        raise UsageError(message, way_out="remove one of them")


def isolation_command(plan: Plan, options: Mapping[str, Any]) -> int:
    """Measure, store and print the table. Return 0 if it agrees with the manual, 1 if it does not, and 2 if a cell is unknown."""
    if not plan.attach:
        raise UsageError("--isolation-table needs a running database", way_out="give its URL, or --compose PROJECT")
    if plan.target and not issubclass(load_target_class(plan.target), MeasuresIsolation):
        raise UsageError(f"--isolation-table needs {SUPPORTED}, not {plan.target}", way_out="omit it to test this system under load")
    if not plan.urls:
        plan = _admit_project(plan, bool(options.get("yes")))
    target, run_id, store = make_target(plan), create_run_id(), Path(plan.store)
    folder = store / f"{time.strftime('%Y%m%dT%H%M%S', time.gmtime())}-isolation-{target.name}-{run_id}"
    with report_write_errors(store, "nothing was touched"):
        create_private_folder(store)
    try:
        table = asyncio.run(_measure(plan, target, run_id, options))
    except (KeyboardInterrupt, asyncio.CancelledError):
        print("interrupted: there is no table", file=sys.stderr)
        return EXIT_INTERRUPTED
    if options["json"]:
        print(msgspec.json.encode(table).decode(), flush=True)
    else:
        print(format_text(table), flush=True)
    _store_table(table, folder)
    if not options["json"]:
        _print_example(table, folder)
    return table.exit_code


def _admit_project(plan: Plan, confirmed: bool) -> Plan:
    """Return the plan with a target, by default the project's only SQL database. Raise SplitbrainError if that must not be written to."""
    from splitbrain.harness.run.preparation.consent import admit_attached_table
    from splitbrain.harness.run.preparation.selection import select_only_system
    from splitbrain.harness.run.preparation.startup import await_startup
    from splitbrain.harness.run.preparation.survey import ProjectReport, describe_independent, inspect_project

    def inspect() -> ProjectReport:
        project = inspect_project(plan.attach, plan.target_options, plan.target)
        project.systems = [system for system in project.systems if issubclass(load_target_class(system.target), MeasuresIsolation)]
        return project

    project = await_startup(plan, inspect, needs_health=not plan.target)
    if not project.systems:
        message = f"{plan.target} is not running there" if plan.target else f"no {SUPPORTED} was detected there"
        raise UsageError(message, "nothing was touched", "run `splitbrain look` to see what is running")
    if problem := describe_independent(project.systems):
        raise UsageError(problem, "nothing was touched", "select one with --service")
    commands = [f"splitbrain run {system.target} with the same options" for system in project.systems]
    system = project.systems[0] if plan.target else select_only_system(project, commands)
    admit_attached_table(plan, system, confirmed)
    return replace(plan, target=system.target)


async def _measure(plan: Plan, target: Target, run_id: str, options: Mapping[str, Any]) -> IsolationTable:
    def say(line: str) -> None:
        if not options["quiet"] and not options["json"]:
            print(escape_line(line), file=sys.stderr, flush=True)

    task = asyncio.current_task()
    assert task is not None and isinstance(target, MeasuresIsolation)
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)  # so that the test's table is removed, as after Ctrl-C
    async with _open_session(plan, target, run_id, bool(options.get("yes"))) as site:
        if not plan.urls:  # by URL, what is written has been listed already
            say(f"all data that this test writes has {run_id} in its name, and is removed at the end")
        try:
            table = await target.measure_isolation(site, plan.target_options, say)
        finally:
            note_interruption()  # only removing the data and storing the result remain
    for cell in table.cells:  # a library's error may quote the login
        cell.detail = mask(cell.detail) if cell.outcome == "unknown" else cell.detail
    return table


def _open_session(plan: Plan, target: Target, run_id: str, confirmed: bool) -> AbstractAsyncContextManager[Site]:
    if plan.urls:
        from splitbrain.harness.clusters.url.session import open_session

        return open_session(target, run_id, confirmed)
    if plan.namespace:
        from splitbrain.harness.clusters.kubernetes.maintenance import open_pod_session

        return open_pod_session(plan.attach, target, run_id)
    from splitbrain.harness.clusters.docker.attached.session import open_project_session

    return open_project_session(plan.attach, target, run_id)


def _store_table(table: IsolationTable, folder: Path) -> None:
    with report_write_errors(folder.parent, "the database is as it was"):
        create_private_folder(folder)
        (folder / "examples").mkdir()
        (folder / "isolation.json").write_bytes(msgspec.json.encode(table))
        (folder / "isolation.md").write_text(format_markdown(table), encoding="utf-8")
        for cell in filter(has_example, table.cells):
            (folder / name_example(cell)).write_text(format_example(table, cell), encoding="utf-8")


def _print_example(table: IsolationTable, folder: Path) -> None:
    """Print the example that matters most, a broken promise or else a common bug at the default level, and say where the others are."""
    occurred = [cell for cell in table.cells if cell.outcome == "occurred"]
    common = [cell for name in FEATURED_ANOMALIES for cell in occurred if (cell.anomaly, cell.level) == (name, table.default)]
    if featured := [*(cell for cell in occurred if cell.ruled_out), *common]:
        print(f"\n{format_example(table, featured[0])}", end="")
    print(f"\nAn example for each cell is in {escape_line(str(folder / 'examples'))}")
