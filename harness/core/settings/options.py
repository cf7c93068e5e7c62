"""The options that targets, workloads, faults and checkers declare, and the validation of the values that users give.

One declaration serves `-o r=1` on the command line, `r = 1` in a plan or a schedule, `splitbrain show`, and the reference pages.
"""

from __future__ import annotations

import json
import math
from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.secrets.masking import mask_option

DECLARATION_HINT = 'declare each option in the class, as in options = {"NAME": sb.Option(DEFAULT, "what it does")}'
TYPE_DESCRIPTIONS: dict[type, str] = {
    int: "an integer",
    float: "a number",
    bool: "true or false",
    str: "text",
    list: "a list",
    dict: "a table",
}
ALL_FOLLOWING = "*"  # among the options of a survey, it stands for each option that follows the project
ACCEPTED_TYPES: dict[type, tuple[type, ...]] = {float: (int, float), list: (list, tuple), tuple: (list, tuple)}


class Option(NamedTuple):
    """A declared option.

    default  its value if it is not given
    doc      one line of help
    choices  the allowed values; empty allows any value of its type
    kind     its type, if that is not the default's; `object` allows any value
    secret   it may only be given as `env:NAME`, so that it is not stored with the run
    is_load  it changes the test's load, not the system, so changing it cannot show that a bug is fixed
    bounds   the lowest and the highest allowed number
    is_time  a fault's option is written like "500ms" or "2T", and the fault gets it in seconds
    follows_project  a new plan on a Compose project leaves a target's option as "", for what an application gets from the servers
    """

    default: Any
    doc: str
    choices: tuple[Any, ...] = ()
    kind: type | None = None
    secret: bool = False
    is_load: bool = False
    bounds: tuple[float, float] | None = None
    is_time: bool = False
    follows_project: bool = False

    @property
    def value_type(self) -> type:
        """The type of its values."""
        return self.kind or (str if self.default is None else type(self.default))

    def read(self, name: str, value: Any) -> Any:
        """Convert a text or TOML value to the option's type. Raise UsageError, saying what is allowed, if it is invalid."""
        if self.follows_project and value == "":
            return value
        try:
            converted = _convert(self.value_type, value)
        except (TypeError, ValueError):
            converted = value  # `check` rejects it
        self.check(name, converted, f"option {name}={value!r}")
        return converted

    def check(self, name: str, value: Any, subject: str = "") -> None:
        """Raise UsageError if the value has the wrong type or is not allowed. `subject` replaces the beginning of the message."""
        if value is None and self.default is None:
            return
        subject = subject or f"option {name}={value!r}"
        kind = self.value_type
        expected = TYPE_DESCRIPTIONS.get(kind, f"a valid {kind.__name__}")
        if self.choices:
            if value not in self.choices:
                raise UsageError(f"{subject} is not a valid value", way_out=f"use one of {self.shape()}")
            return
        hint = f"set {name} to {expected}{self._format_bounds()}"
        if not isinstance(value, ACCEPTED_TYPES.get(kind, kind)) or (isinstance(value, bool) and kind in (int, float)):
            raise UsageError(f"{subject} is not {expected}", way_out=hint)
        if self.bounds and isinstance(value, int | float) and not self.bounds[0] <= value <= self.bounds[1]:
            raise UsageError(f"{subject} is out of range", way_out=hint)

    def shape(self) -> str:
        """Return the allowed values, or the name of the type with its bounds, as text."""
        if self.choices:
            return "|".join(map(str, self.choices))
        kind = "time" if self.is_time else "any" if self.kind is object else self.value_type.__name__
        return kind + self._format_bounds()

    def describe(self, name: str) -> str:
        """Return the name with its allowed values and its default, in one line."""
        default = mask_option(self.format_default())
        return f"{name}={self.shape()}" + (f"  (default: {default})" if default else "")

    def format_default(self) -> str:
        """Return the default as a user would write it, or "" if there is none."""
        if self.default is None or isinstance(self.default, str):
            return self.default or ""
        return json.dumps(self.default, ensure_ascii=False, default=str)

    def _format_bounds(self) -> str:
        if not self.bounds:
            return ""
        low, high = (f"{bound:.15g}{' s' if self.is_time else ''}" for bound in self.bounds)
        return f" from {low}" + (f" to {high}" if math.isfinite(self.bounds[1]) else " up")


def _convert(kind: type, value: Any) -> Any:
    if kind is bool:
        if isinstance(value, bool):
            return value
        text = str(value).lower()
        if text in ("true", "yes", "on", "1"):
            return True
        if text in ("false", "no", "off", "0"):
            return False
        raise ValueError(text)
    if kind is int and isinstance(value, float) and not value.is_integer():
        raise ValueError(value)
    if kind is object or (isinstance(value, kind) and not isinstance(value, bool)):
        return value
    return kind(value)


def read_options(declared: Mapping[str, Option], given: Mapping[str, Any], of: str) -> dict[str, Any]:
    """Return the defaults overridden by the given values. Raise UsageError for an unknown option; `of` names their owner."""
    for name in given:
        if name not in declared:
            option_names = ", ".join(sorted(declared)) or "none"
            raise UsageError(f"{of} has no option {name!r}", way_out=f"available: {option_names}; see `splitbrain show {of.split()[-1]}`")
    return {
        name: option.read(name, given.get(name, option.default)) if (name in given or option.default is not None) else None
        for name, option in declared.items()
    }


def leave_open(declared: Mapping[str, Option]) -> dict[str, str]:
    """Return the empty value of each option that follows the project."""
    return {name: "" for name, option in declared.items() if option.follows_project}


def get_options(extension: Any) -> Mapping[str, Option]:
    """Return the options of a fault or a checker, which need not declare any. Raise UsageError if one is no `Option`."""
    options: Mapping[str, Option] = getattr(extension, "options", {})
    for name, option in options.items():
        if not isinstance(option, Option):
            raise UsageError(f"the option {name} is declared as {option!r}", way_out=DECLARATION_HINT)
    return options
