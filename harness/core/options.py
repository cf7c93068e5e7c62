"""The options that targets and workloads declare, and the conversion of the values that users give.

One declaration serves `-o r=1` on the command line, `r = 1` in a plan file, and the table in `--help`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import UsageError

TYPE_DESCRIPTIONS: dict[type, str] = {int: "an integer", float: "a number", bool: "true or false"}


class Option(NamedTuple):
    """A declared option.

    default  its value if it is not given
    doc      one line of help
    choices  the allowed values; empty allows any value of its type
    kind     its type, if that is not the default's
    secret   it may only be given as `env:NAME`, so that it is not stored with the run
    is_load  it changes the test's load, not the system, so changing it cannot show that a bug is fixed
    """

    default: Any
    doc: str
    choices: tuple[Any, ...] = ()
    kind: type | None = None
    secret: bool = False
    is_load: bool = False

    def read(self, name: str, value: Any) -> Any:
        """Convert a text or TOML value to the option's type. Raise UsageError, saying what is allowed, if it is invalid."""
        kind = self.kind or (type(self.default) if self.default is not None else str)
        try:
            converted = _convert(kind, value)
        except (TypeError, ValueError) as error:
            expected = TYPE_DESCRIPTIONS.get(kind, f"a valid {kind.__name__}")
            hint = f"use one of {self.shape()}" if self.choices else f"set {name} to {expected}"
            raise UsageError(f"option {name}={value!r} is not {expected}", way_out=hint) from error
        if self.choices and converted not in self.choices:
            raise UsageError(f"option {name}={value!r} is not a valid choice", way_out=f"use one of {self.shape()}")
        return converted

    def shape(self) -> str:
        """Return the allowed values, or the name of the type, as text."""
        return "|".join(map(str, self.choices)) if self.choices else f"{(self.kind or type(self.default)).__name__}"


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
    if isinstance(value, kind) and not isinstance(value, bool):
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
