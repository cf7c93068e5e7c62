"""Removes the copy of a `splitbrain run` that was killed. Whoever started that process does so, and touches no other run's leftovers."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from splitbrain.harness.clusters.docker.cleanup.leftovers import heal_crashed, list_objects_by_run
from splitbrain.harness.clusters.docker.cleanup.removal import remove_run
from splitbrain.harness.clusters.docker.engine.engine import ATTACHED, HOST, OWNER, STARTED, Engine, host_identity, start_time
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.protocols.cluster import Say


@contextlib.contextmanager
def remove_orphans_afterwards(pid: int, say: Say) -> Iterator[None]:
    """Remove what a process has left. It is running before the block, and has ended after it."""
    started = start_time(pid)
    try:
        yield
    finally:
        remove_orphans(pid, started, say)


def remove_orphans(pid: int, started: str, say: Say) -> bool:
    """Remove what the process with this id and start time has left. Return False, and say why, if that failed."""
    try:
        engine = Engine()
    except SetupError:  # the run could not reach it either, and has said so
        return True
    try:
        with contextlib.closing(engine), engine.translate_errors("removing the copy of a killed run"):
            copies, attached = _find_runs(engine, {OWNER: str(pid), STARTED: started, HOST: host_identity()})
            for run in attached:  # its agent may hold the copy's disks
                remove_run(engine, run)
        # The copy goes first, or healing would restart its containers and wait for them.
        failures = [heal_crashed(run, say)[1] for run in (*copies, *attached)]
    except SplitbrainError as error:
        say(f"warning: {error.seen}; `splitbrain heal` removes what is left")
        return False
    return not any(failures)


def _find_runs(engine: Engine, owner: dict[str, str]) -> tuple[list[str], list[str]]:
    """Return the ids of the owner's copies, and those of the runs that were attached to them."""
    runs = list_objects_by_run(engine)
    owned = [run for run, objects in runs.items() if any(owner.items() <= labels.items() for labels in objects)]
    projects = tuple(f"sb-{run}" for run in owned)
    attached = [run for run, objects in runs.items() if any(labels.get(ATTACHED, "").startswith(projects) for labels in objects)]
    return [run for run in owned if run not in attached], attached
