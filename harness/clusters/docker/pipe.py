"""The process on the controller that connects its stdin and stdout to the fault agent in a helper container.

The fault backend starts an agent as a command. This is that command for Docker, and it does not need the `docker` program. When this
process exits for any reason, Docker closes the container's stdin; the agent then heals and exits, and its container removes itself. If
stdin closed because the harness was killed, this process also restarts the attached containers that its faults stopped.

It runs with `python -P`, so that no local module named `docker` can shadow the SDK.
"""

from __future__ import annotations

import contextlib
import json
import signal
import sys
import time
from collections.abc import Mapping

if __name__ == "__main__":
    # Docker's SDK loads paramiko if it can, for ssh:// addresses, which `Engine` never gives it. That would double this process's start.
    sys.modules["paramiko"] = None  # type: ignore[assignment]

import requests
from docker.errors import APIError, NotFound

from splitbrain.harness.clusters.docker.engine.engine import ROLE, RUN, Engine, format_api_error, is_owner_alive
from splitbrain.harness.clusters.docker.engine.helper import attach_stdio, create_helper, remove_container, run_once
from splitbrain.harness.clusters.docker.engine.images import AGENT, RELAY
from splitbrain.harness.clusters.docker.engine.streams import connect_stdio
from splitbrain.harness.clusters.docker.engine.volumes import find_helper_image
from splitbrain.harness.clusters.docker.nodes.record import restore_containers
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.util.deadlines import scale_limit

EXIT_TIMEOUT_S, LATE_EXIT_S = 10, 5


def main(plan_json: str) -> int:
    """Create the container and copy bytes both ways until it exits. Return its exit code."""
    plan = json.loads(plan_json)
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    engine = Engine()
    with engine.translate_errors("starting the helper container"):
        container = create_helper(engine, plan["name"], plan["command"], plan["labels"], host=plan["host"], image=plan["image"])
        try:
            stream = attach_stdio(engine, container)
            engine.api.start(container)
        except BaseException:
            remove_container(engine, container)
            raise
    connect_stdio(stream)
    code = _wait_for_exit(engine, container)
    if plan["keep"] and not is_owner_alive(plan["labels"]):
        _restart_attached(engine, plan["keep"], plan["labels"])
        if RELAY in plan["command"]:  # the relay's end resets connections, and a service may exit a little later because of that
            time.sleep(LATE_EXIT_S)
            _restart_attached(engine, plan["keep"], plan["labels"])
    return code


def _wait_for_exit(engine: Engine, container: str) -> int:
    """Wait for the container and return its exit code. Remove it if it does not exit in time."""
    try:
        return int(engine.api.wait(container, timeout=scale_limit(EXIT_TIMEOUT_S))["StatusCode"])
    except NotFound:
        return 0
    except (APIError, requests.RequestException):
        with contextlib.suppress(APIError, requests.RequestException):
            remove_container(engine, container)
        return 1


def _restart_attached(engine: Engine, names: list[str], labels: Mapping[str, str]) -> None:
    with contextlib.suppress(APIError, requests.RequestException):
        restore_containers(engine, labels[RUN], set(names) - _stopped_by_other_runs(engine, labels), find_helper_image(engine))


def _stopped_by_other_runs(engine: Engine, labels: Mapping[str, str]) -> set[str]:
    """Return the containers that other runs have killed or stopped and will restart themselves. `labels` are those of this run."""
    from splitbrain.harness.clusters.docker.cleanup.leftovers import attached_by_other_runs

    try:
        # The container keeps the dead owner, or `heal` would take the run for a live one. So a `heal` may remove it.
        result = run_once(engine, ["python3", "-I", AGENT, "down", labels[RUN]], {**labels, ROLE: "once"})
        return {name for names in json.loads(result.out).values() for name in names}
    except (ValueError, APIError):  # unknown: then assume every container to which another run is attached
        return attached_by_other_runs(engine, labels[RUN])


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1]))
    except SplitbrainError as error:
        print(error.seen, file=sys.stderr)
    except APIError as error:
        print(format_api_error(error), file=sys.stderr)
    sys.exit(1)
