"""Describes the client interface that a workload requires, so that authors of clients need not read our code.

The workload's `needs` returns a capability for given options. Options that change the capability are found by trying their values.
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator, Mapping
from typing import Any

from splitbrain.harness.core.protocols.capabilities import methods
from splitbrain.harness.core.settings.options import Option


def format_client_needs(cls: Any) -> list[str]:
    """Return lines that list the required capability, its methods, and the extra methods that some options require."""
    defaults = {name: option.default for name, option in cls.options.items()}
    try:
        needs = cls.needs(defaults)
    except LookupError:  # raised by the base class: the workload does not define `needs` yet
        return ["the required client capability is unknown: the workload has no `needs`"]
    lines = [f"a client needs {needs.__name__}: {_describe_capability(needs)}", *_format_signatures(needs, ())]
    for name, value in _list_alternative_values(cls.options):
        other_needs = cls.needs({**defaults, name: value})
        if other_needs is not needs:
            value_text = str(value).lower() if isinstance(value, bool | str) else "…"
            lines += [
                f"with -w {name}={value_text} it needs {other_needs.__name__}: {_describe_capability(other_needs)}",
                *_format_signatures(other_needs, methods(needs)),
            ]
    return lines


def _describe_capability(capability: type) -> str:
    """Return the capability's docstring on one line."""
    return " ".join((inspect.getdoc(capability) or "").split())


def _format_signatures(capability: type, already_listed: Any) -> Iterator[str]:
    """Yield a line such as `  add(name, element, ext=None)` for each method that is not listed yet, with its return type if it has one."""
    for name in methods(capability):
        if name not in already_listed:
            signature = inspect.signature(getattr(capability, name))
            parameters = ", ".join(
                str(parameter.replace(annotation=parameter.empty))
                for parameter in signature.parameters.values()
                if parameter.name != "self"
            )
            return_type = str(signature.return_annotation)
            if return_type.startswith("Answer["):
                return_type = return_type.removeprefix("Answer[").removesuffix("]")
            yield f"  {name}({parameters})" + (f" -> {return_type}" if return_type not in ("None", "Any") else "")


def _list_alternative_values(options: Mapping[str, Option]) -> Iterator[tuple[str, Any]]:
    """Yield (option name, value) pairs with non-default values to try."""
    for name, option in options.items():
        for value in option.choices or ((not option.default,) if isinstance(option.default, bool) else ()):
            if value != option.default:
                yield name, value
        if isinstance(option.default, float):
            yield name, option.default + 0.5
