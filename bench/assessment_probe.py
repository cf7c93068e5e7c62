"""An independent measurement of one row of an assessment. It uses no code of Splitbrain.

It writes numbered items to each server that takes writes, times the acknowledgements, and then reads its items back and removes them.
"""

from __future__ import annotations

import contextlib
import itertools
import threading
import time
from collections.abc import Mapping

import docker
import msgspec
import redis
from assessment_sessions import SESSIONS, Session
from evidence_blocks import Row

SERVICE_LABEL, SENTINEL_PORT = "com.docker.compose.service", 26379
INTERVAL_S, RETRY_S = 0.1, 0.25
TOLERANCE_S, TOLERANCE_SHARE = 1.5, 0.1  # two times agree within the sum of both
UNSEEN_LOSS_S = 0.3  # a shorter loss may hit only one of the two writers


class Access(msgspec.Struct, forbid_unknown_fields=True):
    """The Compose services that the probe may write to, and their login. With `sentinels`, it connects only to the one that those name."""

    services: list[str]
    user: str = ""
    password: str = ""
    sentinels: str = ""


class Probe:
    """Writes to the containers of one Compose project, from its creation until `finish`."""

    def __init__(self, project: str, target: str, access: Access) -> None:
        self._target, self._access = target, access
        self._engine = docker.from_env().api
        listed = self._engine.containers(filters={"label": f"com.docker.compose.project={project}"})
        self._containers = [each["Id"] for each in listed if each["Labels"].get(SERVICE_LABEL) in access.services]
        self._sentinels = [each["Id"] for each in listed if each["Labels"].get(SERVICE_LABEL) == access.sentinels]
        self._numbers = itertools.count(time.time_ns())  # never those of an earlier row
        self._acknowledged: dict[int, float] = {}
        self._last_error = ""
        self._stop = threading.Event()
        self._writers = [threading.Thread(target=self._write, args=(container,), daemon=True) for container in self._containers]
        for writer in self._writers:
            writer.start()

    def is_served(self) -> bool:
        """Return whether a write was acknowledged just now."""
        return time.monotonic() - max(self._acknowledged.copy().values(), default=0.0) < RETRY_S

    def finish(self) -> Row:
        """Stop writing, and return the figures."""
        self._stop.set()
        ended = time.monotonic()
        for writer in self._writers:
            writer.join(INTERVAL_S)
        figures = summarize_writes(dict(self._acknowledged), self._collect_items(), ended)
        self._engine.close()
        if "lost" not in figures:
            figures["error"] = self._last_error
        return figures

    def _connect(self, container: str) -> contextlib.closing[Session]:
        return contextlib.closing(SESSIONS[self._target](self._list_names(container)[0], self._access.user, self._access.password))

    def _list_names(self, container: str) -> list[str]:
        """Return its addresses, then its aliases. Ask each time: the address of a stopped container may go to another."""
        networks = self._engine.inspect_container(container)["NetworkSettings"]["Networks"]
        addresses = [network["IPAddress"] for network in networks.values() if network["IPAddress"]]
        if not addresses:
            raise ConnectionError("the container is not running")
        return [*addresses, *(alias for network in networks.values() for alias in network["Aliases"] or ())]

    def _is_announced(self, container: str) -> bool:
        """A restarted Redis primary takes writes until it is demoted, but no client of the Sentinels is sent there."""
        for sentinel in self._sentinels:
            with contextlib.suppress(ConnectionError, redis.RedisError):
                address = self._list_names(sentinel)[0]
                with redis.Redis(address, SENTINEL_PORT, socket_timeout=RETRY_S, retry=None, protocol=2, decode_responses=True) as client:
                    return any(primary["ip"] in self._list_names(container) for primary in client.sentinel_masters().values())
        return not self._sentinels

    def _write(self, container: str) -> None:
        while not self._stop.is_set():
            try:
                with self._connect(container) as session:
                    self._write_until_stopped(session, container)
            except Exception as error:  # each driver has its own errors, and all mean "not acknowledged"
                self._last_error = repr(error)
                self._stop.wait(RETRY_S)

    def _write_until_stopped(self, session: Session, container: str) -> None:
        while not (session.takes_writes() and self._is_announced(container)):
            if self._stop.wait(INTERVAL_S):
                return
        while not self._stop.is_set():
            number = next(self._numbers)
            session.add(number)
            self._acknowledged[number] = time.monotonic()
            self._stop.wait(INTERVAL_S)

    def _collect_items(self) -> set[int] | None:
        """Read the items from the primary, and remove them. Return None if no primary answers."""
        items = None
        for container in self._containers:
            try:
                with self._connect(container) as session:
                    if session.takes_writes() and self._is_announced(container):
                        items = session.read()
                        session.remove()
            except Exception as error:
                self._last_error = repr(error)
            if items is not None:
                break
        return items


def summarize_writes(acknowledged: Mapping[int, float], present: set[int] | None, ended: float) -> Row:
    """Return the figures that follow from the time of each item's acknowledgement, and from the items that were read back."""
    times = sorted(acknowledged.values())
    figures: Row = {"acknowledged": len(times)}
    if not times:
        return figures
    figures["writes_down_s"] = round(max(later - earlier for earlier, later in itertools.pairwise([*times, ended])), 2)
    if present is None:
        return figures
    lost = sorted(moment for number, moment in acknowledged.items() if number not in present)
    figures["lost"] = len(lost)
    if lost:
        figures["loss_s"] = round(lost[-1] - lost[0], 2)
        figures["first_loss_after_s"] = round(lost[0] - times[0], 2)
    return figures


def compare_figures(row: Row, probe: Row, nodes: int) -> dict[str, bool]:
    """Return whether the outage and the loss agree, as far as both the row and the probe have measured them."""
    agreement = {}
    cuts_only_clients = nodes == 1 and row["failure"] == "primary-isolation"  # the probe is none of those clients
    if "writes_down_s" in probe and row["writes_down_s"] is not None and not cuts_only_clients:
        agreement["outage"] = _is_close(row["writes_down_s"], probe["writes_down_s"])
    if "lost" in probe and row["lost"] is not None:
        agreement["loss"] = _has_same_loss(row, probe)
    return agreement


def _has_same_loss(row: Row, probe: Row) -> bool:
    if row["lost"] and row["loss_s"] is None:  # it reaches back to the first write
        return bool(probe["lost"] and probe["first_loss_after_s"] <= TOLERANCE_S)
    if row["lost"] and probe["lost"]:
        return _is_close(row["loss_s"], probe["loss_s"])
    return bool(max(row["loss_s"] or 0.0, probe.get("loss_s", 0.0)) < UNSEEN_LOSS_S)


def _is_close(reported_s: float, probed_s: float) -> bool:
    return abs(reported_s - probed_s) <= TOLERANCE_S + TOLERANCE_SHARE * probed_s
