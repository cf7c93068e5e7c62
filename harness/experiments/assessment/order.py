"""Decides in which order the rows are played. The table always has the order of the catalog."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.core.failures import find_failure
from splitbrain.harness.core.failures.declaration import Expectation
from splitbrain.harness.store.assessment import AssessedService, Part

# Played one at a time, these two follow each other on a copy. That can decide the second: a Sentinel that has restarted knows its primary
# only by the address in its file. The second is also the row that may take longest, since it waits for cached addresses to expire.
RESTART, MOVE = "power-cut", "new-address"


def spoils_copy(part: Part) -> bool:
    """Return whether it is known in advance that no row can follow this one on its copy."""
    failure = find_failure(part.failure)
    return failure is not None and failure.spoils_copy


def restarts_project(part: Part) -> bool:
    """Return whether a row restarts all containers, which loads the machine like the start of a copy."""
    failure = find_failure(part.failure)
    return failure is not None and failure.expects is Expectation.RETURN


def restarts_services(part: Part) -> bool:
    """Return whether a row restarts several services at once. One that starts from an earlier failure does, if not always all."""
    failure = find_failure(part.failure)
    return restarts_project(part) or (failure is not None and failure.starts_from is not None)


def causes_failover(part: Part, services: Sequence[AssessedService]) -> bool:
    """Return whether another node should take over in this row. The first seconds of a start could delay its election."""
    failure = find_failure(part.failure)
    if failure is None or any(service.name == part.service and service.no_takeover for service in services):
        return False
    return failure.expects is Expectation.TAKEOVER or failure.starts_from is not None


def list_heirs(waiting: Sequence[Part], failed_over: str) -> list[Part]:
    """Return the rows that can use a copy on which this service has another primary: they would begin by replacing the first one."""
    failures = ((row, find_failure(row.failure)) for row in waiting if row.service == failed_over)
    return [row for row, failure in failures if failure is not None and failure.starts_from is not None]


def choose_next_row(waiting: Sequence[Part], failed_over: str = "") -> Part:
    """Return the first row, but those that spoil their copy last: the one with which a copy ends anyway costs no fresh start.

    If the copy is about to be replaced only because the service `failed_over` has another primary, its heirs go first.
    """
    return min(list_heirs(waiting, failed_over) or waiting, key=spoils_copy)


def is_sequel(row: Part, earlier: Part | None) -> bool:
    """Return whether a row belongs right after the earlier one, on the same copy."""
    return earlier is not None and earlier.service == row.service and (earlier.failure, row.failure) == (RESTART, MOVE)


def choose_row_of_lane(waiting: Sequence[Part], previous: Part | None, is_copy_starting: bool) -> Part:
    """Return the next row for one of several copies.

    A row with a sequel goes early, so that no long row begins last. But it restarts all nodes, which beside the start of another copy
    would overload a small machine.
    """
    sequels = [row for row in waiting if is_sequel(row, previous)]
    if sequels or is_copy_starting:
        return choose_next_row(sequels or waiting)
    openers = [row for row in waiting if any(is_sequel(other, row) for other in waiting)]
    return choose_next_row(openers or waiting)
