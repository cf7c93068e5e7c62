"""The last restore of all parts of a project, at the end of a run or in `heal`."""

from __future__ import annotations

import traceback
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import NamedTuple

from splitbrain.harness.apps.recording.state.halting import ApplicationHalt
from splitbrain.harness.apps.recording.state.retrying import call_patiently
from splitbrain.harness.core.errors import SplitbrainError


class LastRestore(NamedTuple):
    """A part's name for the user, its `finish` or `restore`, and its `is_erased` (restorable.py)."""

    subject: str
    restore: Callable[[], list[str]]
    is_erased: Callable[[], bool]


class Ending(NamedTuple):
    """What the last restore has left, as clauses: `losses` about data that is not back, and `remarks` about anything else."""

    losses: list[str]
    remarks: list[str]


def restore_and_restart(halt: ApplicationHalt, parts: Sequence[LastRestore], before_restart: Callable[[], object] = lambda: None) -> Ending:
    """Restore the parts while the application is halted, restart it, and make sure that its start has not erased the data."""
    with halt.hold():
        ending = restore_parts((part.subject, part.restore) for part in parts)
        before_restart()
    if not ending.losses:
        again = restore_parts((part.subject, partial(_restore_if_erased, part, halt)) for part in parts)
        ending = Ending(again.losses, list(dict.fromkeys(ending.remarks + again.remarks)))
    return Ending(ending.losses, ending.remarks + halt.problems)


def _restore_if_erased(part: LastRestore, halt: ApplicationHalt) -> list[str]:
    """Some applications reset their database at every start, as with Hibernate's `create` or Laravel's `migrate:fresh`."""
    if not part.is_erased():
        return []
    remarks = part.restore()
    halt.report(f"the application removed data from {part.subject} when it started, so that was put back once more")
    return remarks


def restore_parts(restores: Iterable[tuple[str, Callable[[], list[str]]]]) -> Ending:
    """Call the last restore of each named part. Whatever goes wrong in one, the others still get theirs."""
    ending = Ending([], [])
    for subject, restore in restores:
        try:
            ending.remarks.extend(call_patiently(subject, restore))
        except SplitbrainError as error:
            ending.losses.append(f"{error.seen} (hint: {error.way_out})" if error.way_out else error.seen)
        except Exception as error:  # its text may quote the user's data
            frame = traceback.extract_tb(error.__traceback__)[-1]
            ending.losses.append(f"Splitbrain failed to restore {subject}: {type(error).__name__} in {frame.name}, line {frame.lineno}")
    return ending
