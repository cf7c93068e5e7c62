"""Notices when the start of a copy has stalled: all that is still awaited keeps logging the same error, and nothing is left to fix it."""

from __future__ import annotations

import contextlib
import re
import time
from collections import Counter
from collections.abc import Sequence

from splitbrain.harness.clusters.docker.copies.start.evidence import ERROR, quote_logs
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.labels import SERVICE
from splitbrain.harness.clusters.docker.facts.container_settings import Inspection
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS

STALL_S = 40.0  # a script may retry until another service has done its own set-up
RESTARTED_STALL_S = 15.0  # if each has also exited before
RECENT_LINES, MIN_REPEATS = 20, 5
POLL_INTERVAL_S = 0.5
STALLED = "has opened no port, and repeats an error"
NUMBER = re.compile(r"\d+")  # times, pids and counts differ between the repeats


class StallWatch:
    """Follows one wait."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._moved_at = time.monotonic()
        self._last_logs: list[str] = []

    def note_progress(self) -> None:
        """Restart the timer, since another container is still starting and may end their errors."""
        self._moved_at = time.monotonic()

    def have_stalled(self, awaited: Sequence[Inspection]) -> bool:
        """Return whether these containers have all done nothing but repeat an error for long enough. Call it at each poll."""
        logs = [self._read_log(container) for container in awaited]
        has_logged_again, self._last_logs = logs != self._last_logs, logs  # one that has fallen silent has got past its error
        if not self.sees_errors:
            self.note_progress()
        limit_s = RESTARTED_STALL_S if all(container["RestartCount"] for container in awaited) else STALL_S
        return has_logged_again and time.monotonic() - self._moved_at >= limit_s

    @property
    def sees_errors(self) -> bool:
        """Whether all containers were repeating an error at the last poll."""
        return all(map(repeats_error, self._last_logs))

    def _read_log(self, container: Inspection) -> str:
        with contextlib.suppress(*DOCKER_ERRORS):
            return str(self._engine.api.logs(container["Id"], tail=RECENT_LINES, timestamps=True).decode(errors="replace"))
        return ""


def await_stalls(engine: Engine, names: Sequence[str]) -> dict[str, str]:
    """Watch these containers while all of them repeat an error. Return service -> what it does, if they have stalled; else {}.

    This is for those that have counted as ready, since their servers opened a port before they failed.
    """
    watch, deadline = StallWatch(engine), time.monotonic() + STALL_S + RESTARTED_STALL_S
    with contextlib.suppress(*DOCKER_ERRORS):
        containers = [engine.api.inspect_container(name) for name in names]
        while not watch.have_stalled(containers):
            if not watch.sees_errors or time.monotonic() > deadline:
                return {}
            time.sleep(POLL_INTERVAL_S)
        return {each["Config"]["Labels"][SERVICE]: "; ".join([STALLED, *quote_logs(engine, each)]) for each in containers}
    return {}


def repeats_error(log: str) -> bool:
    """Return whether a log has one error several times, and ends with a line that it has had as often."""
    lines = [NUMBER.sub("", line) for line in log.splitlines()]
    repeated = [line for line, count in Counter(lines).items() if count >= MIN_REPEATS]
    return any(map(ERROR.search, repeated)) and lines[-1] in repeated
