"""What a database or a set of volumes offers so that its data can be saved and restored.

A module for a database has `open_state(site)`, which returns an object that is both a `Restorable` and a `Store` (scenarios/stores/
changes.py), and `recover(site, folder)`, which returns a `Recovery`. The module for volumes has the same functions, of a `Project`.
`open_state` changes nothing, and raises SetupError for what must be refused. Methods block, are called by one thread at a time, and raise
OSError while the server is unavailable; they may then be called again with the same arguments.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol

from splitbrain.harness.apps.scenarios.queries import Server
from splitbrain.harness.core.errors import LostError

if TYPE_CHECKING:
    from splitbrain.harness.apps.recording.state.programs import RunProgram

UNTOUCHED = "nothing was touched"
INSTRUCTIONS = "HOW-TO-LOAD.txt"  # beside a complete copy: the commands that load it without Splitbrain


class RestoreError(LostError):
    """A checkpoint cannot be saved or restored. `seen` is a clause that says why. Another checkpoint may still work."""


class Site(NamedTuple):
    """One database server of the project.

    locate       returns its address, which a restart may change, and its login
    is_inside    whether a client's address or host name, as the server shows it, belongs to the project
    check_paths  raises SetupError if a path in its container is on a bind mount or an external volume that the user has not named
    run_program  runs a program in its container, which is named `container`; None if that is not possible
    list_hosts   returns the addresses at which such a program may reach the server
    report       takes a sentence for the user about what the last restore has done
    is_application_halted  whether all services of the application are halted, and will start without their memory
    """

    service: str
    locate: Callable[[], Server]
    is_inside: Callable[[str], bool]
    check_paths: Callable[[Iterable[str]], None]
    run_program: RunProgram | None = None
    container: str = ""
    list_hosts: Callable[[], list[str]] = lambda: ["127.0.0.1"]
    report: Callable[[str], None] = lambda sentence: None
    is_application_halted: Callable[[], bool] = lambda: False


class Restorable(Protocol):
    """Data that can be put back. If it is also a `Store`, `take_changes` reports what `save` has read, and nothing up to a `restore`."""

    def describe(self) -> list[str]:
        """Return a phrase for each thing that would be overwritten, such as "the PostgreSQL database shop in db (94 tables)"."""

    def explain_no_copy(self) -> str:
        """Return a clause that says why `begin` cannot take a complete copy which loads without Splitbrain, or ""."""

    def begin(self, folder: Path) -> None:
        """Save checkpoint 0. Write to the empty private folder all that `recover` needs, even for changes after this process has died.

        Also write the complete copy there, schema included, and its INSTRUCTIONS.
        """

    def save(self, checkpoint: int) -> None:
        """Save the present state under a number that is higher than all earlier ones."""

    def restore(self, checkpoint: int) -> None:
        """Put back the state of any checkpoint. Raise RestoreError, if possible before anything is written, if that cannot be done."""

    def explain_unrestorable(self, first: int, last: int) -> str:
        """Return a clause that says why a difference between two checkpoints cannot be restored, or ""."""

    def finish(self) -> list[str]:
        """Put back checkpoint 0 for good, verify that, and return a clause for each harmless difference.

        If any data or schema is not back, put back all the rest, and then raise RestoreError. The folder is then kept for heal.
        """

    def is_erased(self) -> bool:
        """After `finish`, return True if data of checkpoint 0 has been removed again. What was only added or updated does not count."""

    def close(self) -> None:
        """Close its connections. This may be called twice, and without `begin`."""


class Recovery(Protocol):
    """Puts back checkpoint 0 from the folder of a run that has died."""

    def describe_changes(self) -> list[str]:
        """Return a line, without values, for each part that differs from checkpoint 0 now. This changes nothing."""

    def save_current(self, folder: Path) -> None:
        """Write what `restore` would overwrite to an empty private folder, in a form that the user can load."""

    def restore(self) -> list[str]:
        """Do the same as `Restorable.finish`."""

    def is_erased(self) -> bool:
        """Do the same as `Restorable.is_erased`."""

    def close(self) -> None:
        """Close its connections."""
