"""The values that `setup` saves from its answers for later steps, such as a room's id in `{setup.room}`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from splitbrain.harness.steps.templates import HttpTemplate, StepError
from splitbrain.targets.system_file.placeholders import SAVED, list_names
from splitbrain.targets.system_file.steps import ALL, Step

_SECRET_NAME = re.compile(r"token|secret|pass|key|auth|credential|session|cookie|jwt", re.IGNORECASE)


def select_saved(names: Iterable[str]) -> set[str]:
    """Return those of the placeholders that `setup` fills."""
    return {name for name in names if name.startswith(SAVED)}


def check_saved_names(setup: Sequence[Step], step: Step) -> None:
    """Raise StepError if a step uses a value that no earlier step of `setup` saves."""
    if step.saves and step.on == ALL:
        raise StepError("saves a value, but each node would answer with its own", 'remove on = "all"')
    earlier = setup[: setup.index(step)] if step.name == "setup" else setup
    for name in sorted(select_saved(step.uses)):
        if step.name in ("ready", "primary"):
            raise StepError(f"uses {{{name}}}, but runs before `setup`", "remove that placeholder")
        if not any(name in each.saves for each in earlier):
            hint = f'add save.{name.removeprefix(SAVED)} = "JSON.PATH" to a step of `setup`'
            raise StepError(f"uses {{{name}}}, which no earlier step saves", hint)


def list_own_steps(setup: Sequence[Step]) -> list[Step]:
    """Return the steps that create something for this run alone: they name the run, or use what such a step has saved."""
    own_steps, own_names = [], {"run", "prefix"}
    for step in setup:
        if not step.sends.isdisjoint(own_names):
            own_steps.append(step)
            own_names.update(step.saves)
    return own_steps


def may_be_secret(name: str, steps: Sequence[Step]) -> bool:
    """Return whether a saved value is named like a credential, or is sent like one."""
    for step in steps:
        found = step.saves.get(name)
        if found is not None and _SECRET_NAME.search(f"{name} {found.json} {found.header} {found.regex}"):
            return True
        hidden = step.action.headers if isinstance(step.action, HttpTemplate) else step.action.env
        if name in list_names(" ".join(hidden.values())):
            return True
        if step.name == "login" and name in step.sends:
            return True
    return False
