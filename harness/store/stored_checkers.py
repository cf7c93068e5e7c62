"""Stores the checkers that a run's target adds in checks.json, so that the run can be checked without the target's file.

The target file of a CI artifact is elsewhere, and that of a foreign run (one that the user did not make) must not be imported (`read_plan`
marks such names). Like everything in a run's folder, the content of checks.json is untrusted.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.secrets.masking import mask_option
from splitbrain.harness.core.settings.registry import Untrusted, UntrustedCodeError, find, is_registered, split_file
from splitbrain.harness.store.files import read_regular_file, replace_file
from splitbrain.harness.store.plan import Plan, locate_name
from splitbrain.harness.store.provenance import make_relative

CHECKS_FILE = "checks.json"


class Checks(msgspec.Struct):
    """The content of checks.json."""

    target: list[CheckerSpec]


def store_checkers(folder: Path, plan: Plan) -> None:
    """Write checks.json, unless the target is built in. Raise OSError if that fails."""
    with contextlib.suppress(SplitbrainError, TypeError):  # options that are not JSON: such a run needs its target
        cls = load_target_class(plan.target)
        if not is_registered("targets", plan.target) or not cls.__module__.startswith("splitbrain.targets."):
            specs = [_map_paths(spec, make_relative) for spec in cls.judges(plan.target_options)]
            replace_file(folder / CHECKS_FILE, msgspec.json.encode(mask_option(msgspec.to_builtins(Checks(specs)))) + b"\n")


def load_target_checkers(folder: Path, plan: Plan, others: Sequence[CheckerSpec], allow_code: bool) -> list[CheckerSpec] | None:
    """Return the target's checkers: from the target if it may be imported, else from the folder; None if they are unknown.

    `others` are the run's other checkers. Raise `UntrustedCodeError` if untrusted code would be needed.
    """
    try:
        return load_target_class(plan.target).judges(plan.target_options)
    except UsageError as error:
        stored = _read_checkers(folder, allow_code)
        if stored is not None:
            return stored
        # Without checks.json, go on only if the target is untrusted or its file is missing. Any other error is passed on.
        file = split_file(plan.target)
        if not isinstance(error, UntrustedCodeError) and (file is None or Path(file[0]).is_file()):
            raise
        # A run of an earlier release: its stored verdict names the checkers that it had. If all are among `others`, the target added none.
        recorded_names = _read_checker_names(folder)
        if recorded_names is not None and not recorded_names <= {spec.name for spec in others}:
            raise
        return None if recorded_names is None else []


def _read_checkers(folder: Path, allow_code: bool) -> list[CheckerSpec] | None:
    try:
        specs = msgspec.json.decode(read_regular_file(folder / CHECKS_FILE), type=Checks).target
    except (ValueError, RecursionError):
        return None
    specs = [_map_paths(spec, lambda name: locate_name(name, folder)) for spec in specs]
    if not allow_code and (code := [name for spec in specs for name in _iter_code_names(spec)]):
        raise UntrustedCodeError(code)
    for spec in specs:
        try:
            find("checkers", spec.name)(**spec.options)
        except (TypeError, ValueError, LookupError, AttributeError) as error:
            message = f"{folder / CHECKS_FILE} has invalid options for the checker {spec.name}: {error}"
            raise UsageError(message, way_out="remove that file") from error
    return specs


def _read_checker_names(folder: Path) -> set[str] | None:
    try:
        return set(json.loads(read_regular_file(folder / "results.json"))["checkers"]) or None
    except (ValueError, LookupError, TypeError, RecursionError):
        return None


def reject_code_in_options(specs: Iterable[CheckerSpec], plan: Plan) -> None:
    """Raise `UntrustedCodeError` if a workload or target passes a foreign plan's option on as the name of a checker or model."""
    given = [text for text in _iter_strings([plan.target_options, plan.workload_options, plan.expected]) if ".py" in text or ":" in text]
    named = (name for spec in specs for name in _iter_code_names(spec))
    if code := [Untrusted(name) for name in named if any(Path(text).name in name for text in given)]:
        raise UntrustedCodeError(code)


def _iter_code_names(spec: CheckerSpec) -> Iterator[str]:
    """Yield the files and modules that constructing this checker could import."""
    if not is_registered("checkers", spec.name) and (split_file(spec.name) or ":" in spec.name):
        yield spec.name
    for option, value in spec.options.items():
        yield from (text for text in _iter_strings(value) if split_file(text) or ("model" in option and ":" in text))


def _iter_strings(value: Any) -> Iterator[str]:
    stack = [value]
    while stack:
        item = stack.pop()
        if isinstance(item, str):
            yield item
        elif isinstance(item, dict | list | tuple):
            stack += item.values() if isinstance(item, dict) else item


def _map_paths(spec: CheckerSpec, transform: Any) -> CheckerSpec:
    """Return the spec with `transform` applied to the paths of its Python files."""
    options = {name: transform(value) if isinstance(value, str) and split_file(value) else value for name, value in spec.options.items()}
    return CheckerSpec(transform(spec.name) if split_file(spec.name) else spec.name, options, spec.informs)
