"""The options that several checkers share, and the validation of a constructor's arguments.

An invalid option that silently became the default would give a verdict on a different question than the user asked.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.settings.options import Option

MAX_BUDGET = 10**15  # compiled code counts in 64 bits
BUDGET_OPTION = Option(
    2_000_000,
    "maximum number of configurations at one place in the search of a key; each operation gives 1/10,000 of it back",
    bounds=(0, MAX_BUDGET),
)
KEYED_OPTION = Option("auto", "key format: auto (detect) or tuple (every value is [key, value])", ("auto", "tuple"))
FAILED_CAS_OPTION = Option(
    "nothing", "what a failed cas shows: nothing, or that it observes another value than expected", ("nothing", "observes")
)
NIL_OPTION = Option(
    "value", "meaning of a null read: value (it returned null) or unknown (not recorded, as in Knossos)", ("value", "unknown")
)
INITIAL_OPTION = Option(None, "initial value of every key (default: null; for kv, the empty string)", kind=object)
ONE_ORDER_OPTION = Option(False, "require all processes to agree on one version order")
VERSIONS_OPTION = Option(
    "session",
    "source of version order for session guarantees: session (each process's own writes), realtime or ext",
    ("session", "realtime", "ext"),
)
SHARED_OPTIONS = {"budget": BUDGET_OPTION, "keyed": KEYED_OPTION, "failed_cas": FAILED_CAS_OPTION, "nil": NIL_OPTION}


def validate_options(declared: Mapping[str, Option] = SHARED_OPTIONS, /, **values: Any) -> None:
    """Raise UsageError if one of the values is invalid. An option that is not in `declared` must be a shared one."""
    for name, value in values.items():
        (declared.get(name) or SHARED_OPTIONS[name]).check(name, value)
