"""How a target makes its fixes in a Compose override.

A target lists its writers as `FIX_WRITERS` in the module `fix_writers` of its package.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import ClassVar

from splitbrain.harness.core.events.projects import ServiceLaunch
from splitbrain.harness.core.settings.registry import collect_from_targets
from splitbrain.harness.core.verdicts.fix_steps import Step
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.flags import Flags, set_by_flags
from splitbrain.harness.run.overrides.services import Service


class FixWriter:
    """Writes each `Change` to one program. A subclass has `program`, and either `flags` or its own `write`. The rest is optional.

    program          as in `Change.program`
    flags            how the program takes settings on its command line
    changes_all      a change also goes to the system's other containers that run the program, though they serve no clients
    servers          the values of `ServiceLaunch.server` that get `memory_loss` and `list_checks`, whatever change replaces them
    memory_loss      what a new container may lack even with its volumes, as a clause
    storing_setting  the one with which a server that has its data only in memory begins to store it
    """

    program: ClassVar[str]
    flags: ClassVar[Flags | None] = None
    changes_all: ClassVar[bool] = False
    servers: ClassVar[Sequence[str]] = ()
    memory_loss: ClassVar[str] = ""
    storing_setting: ClassVar[str] = ""

    def write(self, service: Service, settings: Sequence[str]) -> None:
        """Give a service these settings, each as NAME=VALUE. Raise Unwritable if that cannot be done safely.

        `service.set_variable(name, value)` sets a variable. `service.launch.config_path` is the file that `find_config` has found.
        """
        if self.flags is None:
            raise Unwritable(f"no installed target can change the settings of {service.name}")
        set_by_flags(service, self.flags, settings)

    def adopt_data(self, service: Service, folders: Sequence[str], files: Sequence[str]) -> None:
        """Let a service that gets `storing_setting` start with the data that it has in these folders. `files` may be unknown."""

    def list_checks(self, launch: ServiceLaunch, containers: int) -> Iterable[Step]:
        """Return the steps that fail if it is unsafe to replace the containers of a service."""
        return ()

    def list_saves(self, launch: ServiceLaunch, containers: int) -> Iterable[Step]:
        """Return the steps that make the running servers store their data, before they get `storing_setting`."""
        return ()

    def list_steps_before(self, services: Sequence[Service], settings: Sequence[str]) -> Iterable[Step]:
        """Return the steps for the old containers, as for a cluster that has stored its settings and ignores those in its files."""
        return ()

    def list_steps_after(self, services: Sequence[Service], settings: Sequence[str]) -> Iterable[Step]:
        """Return the steps for the new containers."""
        return ()


def list_writers() -> Sequence[FixWriter]:
    """Return those of all registered targets."""
    return collect_from_targets("fix_writers")


def find_writer(program: str) -> FixWriter:
    """Return the writer for a program. For an unknown one, return a writer that has no steps, and refuses to write."""
    return next((writer for writer in list_writers() if writer.program == program), FixWriter())
