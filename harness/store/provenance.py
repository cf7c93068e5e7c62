"""Stores a run's plan so that it can be shared, and records it as the user's own.

A stored plan must work on another machine and hold no password, while its author's commands must need no `--allow-code`. So its paths are
made relative, and the absolute ones go into the trust record (trust.py), from which `read_plan` restores them.
"""

from __future__ import annotations

import os
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.secrets.masking import mask_option
from splitbrain.harness.core.settings.registry import split_file
from splitbrain.harness.core.settings.set_up_values import seal_set_up
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.plan import ID_LINE, Plan, format_plan, list_code_names, map_copy_paths, map_file_names, read_plan
from splitbrain.harness.store.trust import record_run


def store_plan(plan: Plan, path: Path) -> None:
    """Write a plan with relative paths and without passwords, and add it to the trust record. Raise OSError if that fails."""
    paths: dict[str, str] = {}

    def shorten(name: str) -> str:
        relative = make_relative(name)
        if relative != name:
            paths[relative] = name
        return relative

    def shorten_option(value: Any) -> Any:
        """Make only the project's files relative: other absolute paths, such as /bin/sh, are the same on every machine."""
        is_project_file = isinstance(value, str) and value.startswith(os.path.join(os.getcwd(), "")) and os.path.isfile(value)
        return shorten(value) if is_project_file else mask_option(value)

    stored = msgspec.structs.replace(plan, store=shorten(plan.store), workload_options=mask_option(plan.workload_options))
    map_file_names(stored, shorten)
    stored.reuse_images = False  # a replay tests today's code
    stored.found_data = {}
    stored.set_up = seal_set_up(plan.set_up)
    map_copy_paths(stored, shorten)
    stored.target_options = {name: shorten_option(value) for name, value in plan.target_options.items()}
    identifier, text = os.urandom(8).hex(), format_plan(stored)
    replace_file(path, f"{ID_LINE}{identifier}\n{text}")
    record_run(identifier, tomllib.loads(text), paths)


def make_relative(name: str) -> str:
    """Make an absolute name relative to the current folder: `./db/target.py:Class`. Return any other name unchanged."""
    if not os.path.isabs(name):
        return name
    file, suffix = split_file(name) or (name, "")
    relative = os.path.relpath(file)
    return ("" if relative.startswith("../") else "./") + relative + suffix


def adopt_run(folder: Path, sent: Mapping[str, str]) -> None:
    """Record a run that a remote worker made as the user's own. `sent` maps each name on the worker to the local one.

    A run whose plan names code that was not sent stays foreign.
    """
    try:
        plan = read_plan(folder / "plan.toml", locate=False)
        local_by_remote = {os.path.normpath(remote): local_name for remote, local_name in sent.items()}
        if all(os.path.normpath(name) in local_by_remote for name in list_code_names(plan)):
            map_file_names(plan, lambda name: _make_absolute(local_by_remote.get(os.path.normpath(name), name)))
            for option, value in plan.target_options.items():
                if isinstance(value, str) and "/" in value and os.path.normpath(value) in local_by_remote:
                    plan.target_options[option] = _make_absolute(local_by_remote[os.path.normpath(value)])
            plan.store = str(folder.parent)
            store_plan(plan, folder / "plan.toml")
    except (SplitbrainError, OSError):
        return  # it can still be read as a foreign run


def _make_absolute(name: str) -> str:
    file, suffix = split_file(name) or (name if name.endswith(".toml") else "", "")
    return os.path.abspath(file) + suffix if os.path.isfile(file) else name
