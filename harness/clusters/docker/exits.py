"""Decides whether a container's unexpected exit is a finding, and whether the container should be started again.

A crashed database is a finding. A finished migration, a web server that lost its database, or a container killed by another run is not, and
a finished job must not run twice. `states.py` defines what a finished job looks like.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Container

import requests
from docker.errors import APIError
from msgspec.structs import replace

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.states import classify_container
from splitbrain.harness.core.events.exits import ExitApart, ExitByOthers, JobFinished, NodeExit, UnexpectedExit
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER

STATE_UPDATE_TIMEOUT_S, POLL_INTERVAL_S = 2.0, 0.05


class OtherRuns:
    """Tracks which containers other runs may have killed. Signals are remembered, since that run may be over when the exit is seen."""

    def __init__(self, engine: Engine, run_id: str, node: Callable[[str], Node]) -> None:
        self._engine, self._run_id, self._node = engine, run_id, node
        self._signalled: set[str] = set()

    def on_signal(self, name: str) -> None:
        """Note that this node is about to get a signal from outside the run."""
        self._signalled.discard(name)
        with contextlib.suppress(APIError, requests.RequestException):
            if self._is_attached(self._node(name).label):
                self._signalled.add(name)

    def may_have_killed(self, node: Node) -> bool:
        """Return True if another run is attached to the node, or was at its last signal. Docker's exceptions propagate."""
        return node.name in self._signalled or self._is_attached(node.label)

    def _is_attached(self, label: str) -> bool:
        from splitbrain.harness.clusters.docker.cleanup.leftovers import attached_by_other_runs

        return bool(label) and label in attached_by_other_runs(self._engine, self._run_id)


def classify_exit(
    engine: Engine,
    others: OtherRuns,
    node: Node,
    code: int,
    last_lines: str,
    non_members: Container[str],
    members_known: bool,
    is_service: bool = False,
) -> NodeExit:
    """Classify a container's exit.

    `non_members` are the nodes that are not members of the target, and `members_known` says whether membership is known at all.
    A container that `is_service` has not completed a job, whatever its exit code.
    """
    last_output = f"; {LAST_OUTPUT_MARKER}{last_lines}" if last_lines else ""
    is_non_member = node.name in non_members
    try:
        if not node.label:  # created by the run
            return UnexpectedExit(node.name, code, f"{node.name} exited unexpectedly with code {code}{last_output}")
        if code == 0 and not is_service and (is_non_member or not members_known) and _is_finished_job(engine, node.label):
            return JobFinished(node.name, code, f"{node.name} exited with code 0, so it counts as a completed job")
        if others.may_have_killed(node):  # not a finding: `splitbrain fault kill` during a run, for example
            why = "possibly killed by another run that is attached to the same container"
            return ExitByOthers(node.name, code, f"{node.name} exited with code {code}, {why}{last_output}")
    except (APIError, requests.RequestException):
        pass
    if is_non_member:
        return ExitApart(node.name, code, f"{node.name} exited with code {code}; it is no server, so that alone is no finding{last_output}")
    return UnexpectedExit(node.name, code, f"{node.name} exited unexpectedly with code {code}{last_output}")


def inspect_exit(engine: Engine, container: str, closed_s: float, event: NodeExit) -> NodeExit:
    """Return an exit's event with the fields that say when the container ended, and whether its restart policy starts it again.

    `closed_s` is the Unix time of the Engine's event, which follows the last output. The container may have ended once more since then.
    """
    try:
        inspection = engine.api.inspect_container(container)
        state = inspection["State"]
        ended_s = min(closed_s, engine.to_local_time(state.get("FinishedAt")))
    except (APIError, requests.RequestException):
        return event
    has_restarted = state.get("Running") and inspection.get("RestartCount")  # any other start resets the count
    restarts = bool(state.get("Restarting") or has_restarted)
    return replace(event, ended_wall_ns=round(ended_s * 1e9), closed_wall_ns=round(closed_s * 1e9), restarts=restarts)


def _is_finished_job(engine: Engine, name: str) -> bool:
    """Return True if the container is a finished job. The Engine's exit event may arrive just before its list is updated."""
    deadline = time.monotonic() + scale_limit(STATE_UPDATE_TIMEOUT_S)
    while True:
        listed = engine.api.containers(all=True)
        entry = next((each for each in listed if f"/{name}" in (each.get("Names") or ())), None)
        if entry is None or entry["State"] != "running" or time.monotonic() > deadline:
            return entry is not None and classify_container(engine, entry, listed).finished
        time.sleep(POLL_INTERVAL_S)
