"""`splitbrain show`: prints a stored run's verdict, or the declared options of a target, workload or fault."""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Any

from splitbrain.harness.cli.stored_verdict import format_results, read_results, warn_about_untrusted_code
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.settings.options import get_options
from splitbrain.harness.core.settings.registry import find, list_registered, load_user_class
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.runs import find_stored_run


def show_command(name: str, store: str, as_json: bool, details: bool = False, allow_code: bool = False) -> int:
    """Show a run, target, workload or fault. Return the verdict's exit code for a run, otherwise 0."""
    if name in list_registered("targets") or name.lower().endswith(".toml"):
        return _show_target(name)
    if ".py" in name and not any(os.path.isdir(place) for place in (name, Path(store, name))):  # a run's folder may have any name
        return _show_user_class(name)
    if name in list_registered("workloads"):
        return _show_workload(find("workloads", name))
    if name in list_registered("faults"):
        return _show_fault(find("faults", name))
    folder = find_stored_run(Path(store), name)
    results = load_or_check_results(folder, allow_code)
    if not allow_code:
        warn_about_untrusted_code(folder)
    if as_json:
        sys.stdout.buffer.write(format_results(results) + b"\n")
    else:
        from splitbrain.harness.report.kinds import make_report

        print(make_report(results).format_run(details))
    return results.exit_code


def load_or_check_results(folder: Path, allow_code: bool = False) -> Results:
    """Return the run's results.json. If it is missing, as after a killed run, check the run now and store the verdict."""
    if (stored := read_results(folder)) is not None:
        return stored
    from splitbrain.harness.check.checking import check_run
    from splitbrain.harness.check.jobs.case import CheckRequest
    from splitbrain.harness.cli.web.listing import is_running
    from splitbrain.harness.report.failures import isolate_failure

    try:
        case, results = check_run(folder, CheckRequest(allow_code=allow_code))
        if is_running(folder):
            print("note: this run may still be running; until it ends, its verdict reads as if it had been killed", file=sys.stderr)
    except OSError as error:
        raise UsageError(f"{folder} cannot be read: {error.strerror}", way_out="give the folder of a complete run") from error
    if case is not None and case.complete:
        with isolate_failure(f"writing {folder / 'results.json'}", results.path):
            replace_file(folder / "results.json", format_results(results))
    return results


def _show_user_class(name: str) -> int:
    """Show a class from a user's file, whatever its kind."""
    kind, cls = load_user_class(name)
    if kind == "targets":
        return _show_target(name)
    if kind == "workloads":
        return _show_workload(cls)
    if kind == "faults":
        return _show_fault(cls)
    if kind == "formats":
        print(f"format {cls.__name__}: {cls.title}\n\nsplitbrain check HISTORY --format {name}")
        return 0
    label = "rule or checker" if kind == "checkers" else "model"
    print(f"{label} {getattr(cls, 'name', cls.__name__)}\n\nsplitbrain check HISTORY --as {name}")
    return 0


def _show_workload(cls: Any) -> int:
    from splitbrain.harness.cli.client_needs import format_client_needs

    code = _show_options(cls, "workload", "-w")
    print("", *format_client_needs(cls), "", "how to write a client: docs/guides/write-a-target.md", sep="\n")
    return code


def _show_fault(cls: Any) -> int:
    code = _show_options(cls, "fault", "-p", get_options(cls))
    print(f"\nrequires: {cls.effect}   (`splitbrain doctor` shows whether it is available here)")
    return code


def _show_target(name: str) -> int:
    from splitbrain.harness.cli.system_files import has_secret_default
    from splitbrain.harness.cli.target_promises import format_promises
    from splitbrain.harness.core.decisions.system_files import FileTarget
    from splitbrain.harness.core.decisions.target_loading import load_target_class, read_target_options
    from splitbrain.harness.core.protocols.target import get_declared_options
    from splitbrain.harness.core.secrets.masking import MASK
    from splitbrain.harness.store.resolve import list_supported_workloads

    cls = load_target_class(name)
    options = dict(get_declared_options(cls))
    for key, option in cls.own_options.items() if issubclass(cls, FileTarget) else ():
        if has_secret_default(option) and option.default and not option.default.startswith("env:"):
            options[key] = option._replace(default=MASK)
    code = _show_options(cls, "target", "-o", options)
    print(f"\nworkloads: {', '.join(cls.workloads) or 'choose one with --workload'}")
    try:
        # A system file refuses all workloads but its own, and showing it must not start its program.
        client = None if issubclass(cls, FileTarget) else cls(read_target_options(cls, {})).client_class()
    except (LookupError, ImportError, SplitbrainError):  # no client is defined yet, or its library is not installed
        client = None
    if client is not None and (others := [each for each in list_supported_workloads(client) if each not in cls.workloads]):
        print(f"its client {'also supports' if cls.workloads else 'supports'}: {', '.join(others)}")
    print(f"failover time T: {cls.failover_s:g} s")
    print(format_promises(cls), end="")
    return code


def _show_options(cls: Any, kind: str, flag: str, options: Any = None) -> int:
    """Print each option with its values and default, and its description below, wrapped to the terminal."""
    from splitbrain.harness.cli.target_promises import wrap_to_terminal

    declared = options if options is not None else cls.options
    print(f"{kind} {cls.name}: {cls.title}", f"options ({flag} key=value):{'' if declared else ' none'}", sep="\n\n")
    for name, option in sorted(declared.items()):
        print(f"  {option.describe(name)}")
        if option.doc:
            print(wrap_to_terminal(option.doc, " " * 6))
    return 0
