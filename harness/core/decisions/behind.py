"""The options and events of a run on an application that has a database behind it.

Such a run has two targets. The application's, a system file or a client program, gives the load and the final reads. The database's gives
all that faults need. The plan names the first as its target, and the second in the option `database`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.load import Behind

PROGRAM_TARGET = "program"  # that of --client
PROBE_KEY = "probe"  # follows the run's prefix in what is written directly to the database
DATABASE_OPTION, OPTION_PREFIX = "database", "database."
AUTO, NONE = "auto", "none"
SHARED_OPTIONS = ("T", "ready_timeout")

PROBE_CONNECTIONS = 8  # the most that the probe opens, while its writes hang


def may_be_application(target: str) -> bool:
    """Return whether the target takes the option `database` in this sense. For SQL targets, it is the name of a database."""
    return target == PROGRAM_TARGET or target.lower().endswith(".toml")


def get_database_choice(target: str, options: Mapping[str, Any]) -> str:
    """Return the value of the option `database`. Without it, as in the plans of earlier releases, there is none."""
    return str(options.get(DATABASE_OPTION) or NONE) if may_be_application(target) else NONE


def select_own_options(target: str, options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options that are meant for the plan's own target."""
    if not may_be_application(target):
        return dict(options)
    return {name: value for name, value in options.items() if name != DATABASE_OPTION and not name.startswith(OPTION_PREFIX)}


def select_database_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options for the database's target, under the names that it declares."""
    shared = {name: options[name] for name in SHARED_OPTIONS if name in options}
    return shared | {name.removeprefix(OPTION_PREFIX): value for name, value in options.items() if name.startswith(OPTION_PREFIX)}


def qualify_options(hint: str) -> str:
    """Return a hint of the database's target, with its options written as a run on the application takes them."""
    hint = hint.replace("-o ", f"-o {OPTION_PREFIX}")
    for name in SHARED_OPTIONS:
        hint = hint.replace(f"{OPTION_PREFIX}{name}=", f"{name}=")
    return hint


def list_application_nodes(events: Events) -> list[str]:
    """Return the nodes of the application in front of the run's database, or [] in any other run."""
    behind = events.first(Behind)
    return list(behind.nodes) if behind else []
