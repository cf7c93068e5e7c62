"""Tells a system file from the other TOML files that `run` takes, and gives its plan the file's defaults."""

from __future__ import annotations

import contextlib
import os
import re
import shlex
import tomllib
from collections.abc import Collection
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.core.decisions.system_files import FileTarget, has_toml_suffix
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.secrets.masking import find_passwords
from splitbrain.harness.core.secrets.password_syntax import find_stated_passwords
from splitbrain.harness.core.settings.compose_option import has_project
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.registry import ALLOW_CODE
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.store.plan import Plan, find_run_folder
from splitbrain.harness.store.resolve import make_target
from splitbrain.harness.store.toml_file import load_toml

OWN_KEYS = frozenset({"write", "read", "cas", "primary", "port", "services", "client"})
SCENARIO_KEYS = frozenset({"do", "see", "given", "rule"})
STEP_LINE = re.compile(rb"(?m)^\s*((write|read)\s*[=.]|(http|run|client)\s*=)")
MAX_SEARCHED_BYTES = 1 << 20


def is_system_file(name: str) -> bool:
    """Return whether a file describes a system. A plan names a target, and a scenario has steps such as `do`."""
    # A run folder's plan is read as a plan whatever it holds, since only that path asks for consent.
    if not has_toml_suffix(name) or Path(name).name == "plan.toml" or not os.path.isfile(name):
        return False
    try:
        tables = load_toml(Path(name))
    except (OSError, tomllib.TOMLDecodeError, SplitbrainError):  # then go by its look, so that the error comes with the right hint
        with contextlib.suppress(OSError), open(name, "rb") as file:
            return bool(STEP_LINE.search(file.read(MAX_SEARCHED_BYTES)))
        return False
    has_scenario = any(isinstance(table, dict) and SCENARIO_KEYS & table.keys() for table in tables.values())
    return "target" not in tables and not has_scenario and not OWN_KEYS.isdisjoint(map(str.lower, tables))


def is_plan_file(name: str) -> bool:
    """Return whether the target on a command line is a plan."""
    return name.endswith(".toml") and not is_system_file(name)


def check_origin(name: str, allow_code: bool) -> None:
    """Raise UsageError for a system file in a run folder, unless the user consents. No run stores one, so somebody has put it there."""
    if not allow_code and find_run_folder(Path(name)) is not None:
        problem = f"{escape_line(name)} came with a run folder, and its steps can run commands and read your environment"
        raise UsageError(problem, way_out=f"read it; if you trust it, copy it into your project, or add {ALLOW_CODE} to `splitbrain run`")


def apply_file_defaults(plan: Plan, explicit: Collection[str]) -> None:
    """Give a new plan the rate that suits its system file, and the values of its options. Raise UsageError for a mistake in the file."""
    cls = load_target_class(plan.target)
    assert issubclass(cls, FileTarget)
    if not plan.attach or plan.urls:
        hint = "add --compose PROJECT, or --compose FILE for a copy"
        if has_project(os.curdir):
            hint += f": `splitbrain run {shlex.quote(os.path.relpath(cls.path))} --compose .`"
        raise UsageError(f"{escape_line(cls.path.name)} describes a system in running containers", way_out=hint)
    if "rate" not in explicit:
        plan.rate = cls.rate
    plan.target_options = _list_lasting_defaults(cls) | plan.target_options
    make_target(plan)  # a missing variable is reported before any container is inspected


def _list_lasting_defaults(cls: type[FileTarget]) -> dict[str, Any]:
    """Return the defaults that a run stores, so that it repeats the same mode after the file has changed. Passwords stay in the file."""
    return {name: option.default for name, option in cls.own_options.items() if not has_secret_default(option)}


def has_secret_default(option: Option) -> bool:
    """Return whether the default of a system file's option is a password, or has one in it."""
    return option.secret or bool(find_passwords(str(option.default)) or find_stated_passwords(str(option.default)))


def print_expectations(plan: Plan, names_workload: bool = True) -> None:
    """Say what a run of a system file checks, where the user has left that open."""
    cls = load_target_class(plan.target)
    notes = [] if plan.consistency else [cls.promises[0].says]
    is_open = names_workload and not plan.workload
    if is_open and "register" in cls.workload_options and cls.workloads[0] == "register":
        notes.append("the workload is register, which tests `cas`; --workload write-once counts lost writes")
    elif is_open and "register" in cls.workload_options:
        notes.append("the workload is write-once, which does not use `cas`; --workload register does")
    print_notices(f"note: {each}" for each in notes)
