"""The options that a system file declares. A user sets them with -o, steps use them as {options.NAME}, and a run stores their values."""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from splitbrain.harness.core.decisions.behind import DATABASE_OPTION, SHARED_OPTIONS
from splitbrain.harness.core.secrets.masking import register_secrets
from splitbrain.harness.core.secrets.password_syntax import is_secret_name
from splitbrain.harness.core.settings.client_arguments import ARGUMENTS
from splitbrain.harness.core.settings.env_options import resolve_secrets
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.steps.templates import StepError, shorten_value
from splitbrain.targets.system_file.placeholders import OPTION
from splitbrain.targets.system_file.steps import get_typed

RESERVED_NAMES = (*SHARED_OPTIONS, DATABASE_OPTION, ARGUMENTS)
HINT = 'write its default, or its choices with the default first: options.reads = ["leader", "local"]'


def read_options(table: Mapping[str, Any]) -> dict[str, Option]:
    """Return the file's options. Raise StepError for a mistake."""
    return {name: _read_option(name, given) for name, given in get_typed(table, "options", {}).items()}


def _read_option(name: str, given: Any) -> Option:
    if not re.fullmatch(r"[A-Za-z][\w-]*", name, re.ASCII):
        raise StepError(f"has the option {shorten_value(name)}, but a name is a letter with more letters, digits, - and _", "rename it")
    if name in RESERVED_NAMES:
        raise StepError(f"declares the option {name}, which Splitbrain itself uses", "rename it")
    values = given if isinstance(given, list) else [given]
    if len(set(map(type, values))) != 1 or not all(map(_is_plain, values)):
        raise StepError(f"needs a text, a number, true or false for `options.{name}`, or a list of one of these kinds", HINT)
    if is_secret_name(name) and not isinstance(given, str | bool):
        hint = f'write options.{name} = "env:NAME"; or rename it, if it is no secret'
        raise StepError(f"needs one text for `options.{name}`, since a run would store a number or a choice", hint)
    if isinstance(given, list):
        return Option(given[0], "", tuple(given))
    return Option(given, "", secret=isinstance(given, str) and is_secret_name(name))


def _is_plain(value: Any) -> bool:
    """Return whether JSON, a command line and a variable can all carry the value."""
    if isinstance(value, str):
        return "\0" not in value
    return isinstance(value, int | float) and math.isfinite(value)


def check_option_names(placeholders: Iterable[str], declared: Collection[str]) -> None:
    """Raise StepError for the placeholder of an option that is not declared."""
    for placeholder in sorted(placeholders):
        if placeholder.startswith(OPTION) and placeholder.removeprefix(OPTION) not in declared:
            raise StepError(f"uses {{{placeholder}}}, which the file does not declare", f'add {placeholder} = "DEFAULT"')


def read_default_variables(declared: Mapping[str, Option], values: Mapping[str, Any]) -> dict[str, str]:
    """Return and mask the values of the options that still have a default of the form env:NAME. Raise UsageError if one is not set."""
    unresolved = {name: values[name] for name, option in declared.items() if values[name] == option.default}
    resolved = resolve_secrets({name: value for name, value in unresolved.items() if str(value).startswith("env:")})
    register_secrets(filter(None, resolved.values()))
    return resolved
