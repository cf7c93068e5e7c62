"""Constructs a checker with its options."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from inspect import signature

from splitbrain.harness.check.interface.protocol import Checker
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.settings.options import Option, get_options


def get_checker_options(name: str) -> Mapping[str, Option]:
    """Return the options of a checker that users may set."""
    from splitbrain.harness.core.settings.registry import find

    return get_options(find("checkers", name))


def check_options_are_known(specs: Sequence[CheckerSpec], request: CheckRequest) -> None:
    """Raise UsageError for an option that none of the checkers has."""
    known_options = {name: option for spec in specs for name, option in get_checker_options(spec.name).items()}
    unknown = sorted(request.options.keys() - known_options.keys())
    if unknown:
        available = "; ".join(f"{name}: {option.doc}" for name, option in sorted(known_options.items())) or "none"
        raise UsageError(f"no checker of this history has an option {unknown[0]!r}", way_out=f"available: {available}")


def make_checker(spec: CheckerSpec, request: CheckRequest) -> Checker:
    """Construct the checker with the spec's options, overridden by those that the user set."""
    from splitbrain.harness.core.settings.registry import find

    accepted = get_checker_options(spec.name)
    user_options = dict(request.options)
    if request.failed_cas != "nothing":
        user_options["failed_cas"] = request.failed_cas
    given = {name: value for name, value in user_options.items() if name in accepted}
    for name, value in given.items():
        accepted[name].check(name, value)
    cls = find("checkers", spec.name)
    # A parameter's own default is left alone: a subclass may have changed it.
    required = [name for name, each in signature(cls).parameters.items() if each.default is each.empty] if accepted else []
    checker: Checker = cls(**{name: accepted[name].default for name in required if name in accepted} | dict(spec.options) | given)
    return checker
