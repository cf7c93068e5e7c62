"""Decides from the load whether an application has recovered from its database's faults.

A readiness check would not do: a pool may have only some broken connections, or only ones to a replica, which still answers reads.
"""

from __future__ import annotations

import asyncio
import math
import re
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.harness.core.error_words import reword_op_error
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.verdicts.service import is_answer, is_read_only_txn
from splitbrain.harness.run.workers.interpreter import SECOND

QUIET_S = 2.0  # a node has recovered if no request has failed for this much longer than one can hang
MIN_WAIT_S = 10.0  # a shorter one would take a slow recovery for none
POLL_S, ANNOUNCE_AFTER_S = 0.1, 8.0
RECENT_REQUESTS, MIN_FAILURES = 50, 5
CLASSIFICATION = re.compile(r"^(Definite|Indefinite|UndeclaredReply): ")  # the client's, before the application's own words
THROTTLED = re.compile(r"\bstatus 429\b")
UNAUTHORIZED = re.compile(r"\bstatus 40[13]\b")
# Why failures prove nothing, and what to do about it.


class _Doubt(NamedTuple):
    """Why a node's failures may be no finding, and how to settle that."""

    says: str = ""
    hint: str = ""


NO_DOUBT = _Doubt()
RATE_LIMIT = _Doubt("it limits the rate of requests", "raise that limit for the test, or lower --rate")
REFUSED_LOGIN = _Doubt("its login may only have expired", "use a token that outlasts the run, or a `login` step")
RARE_FAILURES = _Doubt("too few to be sure that a fault is the cause", "a smaller pool shows a broken connection more clearly")


@dataclass
class _NodeLoad:
    """What became of the requests to one node. Times are in ns."""

    failed_at: int = 0
    wrote_at: int = 0
    was_writing: bool = False  # this and the next two: before the first fault
    early_requests: int = 0
    early_failures: int = 0
    errors: deque[str] = field(default_factory=lambda: deque(maxlen=RECENT_REQUESTS))  # "" for a success

    @property
    def recent_failures(self) -> int:
        """How many of the last requests failed."""
        return sum(map(bool, self.errors))


class ApplicationRecovery:
    """Gives each node `limit_s` to recover, from when the last fault was lifted and the database served again.

    `get_serving_since` returns that time for the database, or None while it is down. With `max_outage_s`, an application that
    accepts no write gets only that long, since a longer wait could not make the run valid.
    """

    def __init__(
        self,
        now: Callable[[], int],
        get_serving_since: Callable[[], int | None],
        read_only: Collection[str],
        op_timeout_s: float,
        limit_s: float,
        max_outage_s: float | None,
    ) -> None:
        self._now, self._get_serving_since, self._read_only = now, get_serving_since, read_only
        self._quiet_ns = (op_timeout_s + QUIET_S) * SECOND
        self.limit_s = max(limit_s, 2 * self._quiet_ns / SECOND)
        self._max_outage_s = math.inf if max_outage_s is None else max(max_outage_s, MIN_WAIT_S)
        self._nodes: dict[str, _NodeLoad] = defaultdict(_NodeLoad)
        self.faulted_at = 0

    def note_fault(self) -> None:
        """Note that a fault was just injected or lifted."""
        self.faulted_at = self._now()

    def observe(self, op: Op) -> None:
        """Note a recorded operation."""
        if not op.is_client:
            if op.f not in ("heal", "log"):
                self.note_fault()
            if isinstance(op.value, dict):  # a line of the schedule may allow more
                self._max_outage_s = max(self._max_outage_s, op.value.get("max_outage_s", 0.0))
            return
        if op.type == INVOKE or op.node is None:
            return
        load = self._nodes[op.node]
        is_served = op.type == OK or (op.type == FAIL and is_answer(op.error))
        is_read = op.f in self._read_only or (op.f == "txn" and is_read_only_txn(op.value))
        load.errors.append("" if is_served else str(op.error))
        if not is_served:
            load.failed_at = op.time
        elif not is_read:
            load.wrote_at = op.time
        if not self.faulted_at:
            load.was_writing = bool(load.wrote_at)
            load.early_requests += 1
            load.early_failures += not is_served

    def list_failing(self) -> list[str]:
        """Return the nodes that do not yet serve as they did before the faults."""
        return [node for node, load in self._nodes.items() if self.faulted_at and not self._has_recovered(load)]

    def _has_recovered(self, load: _NodeLoad) -> bool:
        if load.was_writing and load.wrote_at < self.faulted_at + SECOND:  # a single early write may have had the only good connection
            return False
        usual_failures = RECENT_REQUESTS * load.early_failures / max(1, load.early_requests)
        if usual_failures and load.recent_failures < usual_failures + MIN_FAILURES:  # it had such errors without any fault
            return True
        return not load.failed_at or self._now() - load.failed_at >= self._quiet_ns

    def _measure_wait_s(self) -> float:
        """Return for how long the application has had a working database."""
        serving_since = self._get_serving_since()
        return 0.0 if serving_since is None else (self._now() - max(serving_since, self.faulted_at)) / SECOND

    def _choose_limit_s(self) -> float:
        outage_s = (self._now() - max(load.wrote_at for load in self._nodes.values())) / SECOND
        return min(self.limit_s, self._max_outage_s) if outage_s > self._max_outage_s else self.limit_s

    async def wait(self, say: Callable[[str], None], stop: asyncio.Event) -> list[NotRecovered]:
        """Wait for all nodes, and return an event for each that has had its time in vain."""
        began, is_announced = self._now(), False
        while (failing := self.list_failing()) and not stop.is_set():
            waited_s = self._measure_wait_s()
            broken = [node for node in failing if self._is_failing_now(self._nodes[node])]
            if broken and waited_s >= self._choose_limit_s():
                return [self._describe_node(node, waited_s) for node in broken]
            if self._now() - began >= 2 * self.limit_s * SECOND:
                if waited_s < self.limit_s:  # the database was down too: the checkers decide
                    break
                return [self._describe_node(node, waited_s, RARE_FAILURES) for node in failing if self._fails_rarely(self._nodes[node])]
            if waited_s >= ANNOUNCE_AFTER_S and not is_announced:
                say(f"requests to {', '.join(failing)} still fail; waiting up to {self._choose_limit_s():.0f} s")
                is_announced = True
            await asyncio.sleep(POLL_S)
        return []

    def _describe_node(self, node: str, waited_s: float, doubt: _Doubt = NO_DOUBT) -> NotRecovered:
        load = self._nodes[node]
        for status, doubt_of_status in ((THROTTLED, RATE_LIMIT), (UNAUTHORIZED, REFUSED_LOGIN)):
            other_errors = [error for error in load.errors if error and not status.search(error)]
            if len(other_errors) < min(MIN_FAILURES, load.recent_failures):
                doubt = doubt_of_status
                break
        return NotRecovered(node, round(waited_s, 1), _describe_errors(load), doubt=doubt.says, hint=doubt.hint)

    def _fails_rarely(self, load: _NodeLoad) -> bool:
        return load.recent_failures > 0 and load.wrote_at > self.faulted_at

    def _is_failing_now(self, load: _NodeLoad) -> bool:
        return self._now() - load.failed_at < SECOND and load.recent_failures >= MIN_FAILURES


def _describe_errors(load: _NodeLoad) -> str:
    errors = Counter(filter(None, load.errors))
    commonest = reword_op_error(CLASSIFICATION.sub("", errors.most_common(1)[0][0]))
    return f"{errors.total()} of its last {len(load.errors)} requests failed, most often with: {commonest}"
