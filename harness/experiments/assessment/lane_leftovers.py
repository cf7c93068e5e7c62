"""Removes what a lane has left on the Docker Engine, if it was killed or its clean-up was broken off."""

from __future__ import annotations

from splitbrain.harness.clusters.docker.cleanup.leftovers import heal_crashed
from splitbrain.harness.clusters.docker.copies.orphans import remove_orphans
from splitbrain.harness.clusters.docker.engine.engine import start_time
from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.core.errors import SplitbrainError


def identify_process(pid: int) -> str:
    """Return what `remove_leftovers` needs to know about a lane's process. Ask while that is alive."""
    return start_time(pid)


def remove_leftovers(pid: int, started: str, unfinished: str) -> None:
    """Remove the lane's own copy, and the objects of the run in the folder `unfinished`, which may have been on a borrowed one."""
    remove_orphans(pid, started, _say)
    if not unfinished:
        return
    run_id = unfinished.rpartition("-")[2]
    try:
        heal_crashed(run_id, _say)
    except SplitbrainError as error:
        _say(f"warning: {error.seen}; run `splitbrain heal {run_id}`")


def _say(line: str) -> None:
    print_notices([line])
