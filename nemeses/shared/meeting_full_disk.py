"""Makes servers meet their full disks, and finds the evidence that they did.

A request that fails is no evidence, since a busy machine can cause that too. The server must say that it lacks space, or exit.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Sequence
from pathlib import Path

from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.maintenance import Action
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.run.watchers.absent_node import LogReader
from splitbrain.harness.store.logs import SERVICE_LOG

NO_SPACE = re.compile(
    r"no space left|\bENOSPC\b|disk (is )?full|(disk|drive) path full|\b(errno|errcode|os error|with error)\W{1,3}28\b", re.IGNORECASE
)
PRESS_LIMIT_S = 15.0
LOAD_ALONE_LIMIT_S = 5.0  # if the target cannot press, the load's own writes must use up the last block of a file
RESUME_LIMIT_S = 70.0  # MySQL tries a failed write again only once a minute
POLL_S, REQUEST_TIMEOUT_S = 0.1, 10.0
MAX_QUOTE_LENGTH = 200
REQUEST_ERRORS = (Definite, Indefinite, OSError, EOFError)


class FullDiskMeeting:
    """One injection on these nodes. `met` maps each node that has met the full disk to what shows that."""

    def __init__(self, running: Running, nodes: Sequence[str], logs: Path | None) -> None:
        self._running, self._nodes = running, nodes
        self._actions = running.target.full_disk_actions()
        self._logs = {} if logs is None else {node: LogReader(logs / node / SERVICE_LOG) for node in nodes}
        self._limit_s = LOAD_ALONE_LIMIT_S if self._actions.press is None else scale_limit(PRESS_LIMIT_S)
        self._pids: dict[str, frozenset[int]] = {}  # before the disk is filled
        self.met: dict[str, str] = {}

    async def rehearse(self) -> str:
        """Age the files and press while there is space. Return why pressing fails even then, or ""."""
        await self._try_on_all(self._actions.age, REQUEST_TIMEOUT_S)
        for log in self._logs.values():
            log.read()  # earlier lines are no evidence
        self._pids = {node: frozenset((await self._running.cluster.status(node)).pids) for node in self._nodes}
        if self._actions.press is None:
            return ""
        for node in self._nodes:
            try:
                if complaint := await self._call(self._actions.press, node):
                    return str(complaint)
            except REQUEST_ERRORS as error:
                return explain_error(error)
        return ""

    async def await_evidence(self) -> str:
        """Wait until each node has met the full disk. Return "", or which of them has not in time."""
        pressing = [asyncio.create_task(self._keep_pressing(node)) for node in self._nodes]
        try:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._watch_nodes(), self._limit_s)
        finally:
            for task in pressing:
                task.cancel()
            await asyncio.wait(pressing)
        for task in pressing:
            if not task.cancelled():
                task.result()  # a bug in the target must not pass for a server that needs no space
        if not self._list_unmet():
            return ""
        return f"its server neither reported a lack of space nor exited in {self._limit_s:.0f} s on a full disk"

    async def resume(self) -> None:
        """Wait for, or repeat, the work that has failed. The run's own checks notice a server that still refuses."""
        await self._try_on_all(self._actions.resume, RESUME_LIMIT_S)

    async def _try_on_all(self, action: Action | None, limit_s: float) -> None:
        if action is None:
            return
        for node in self._nodes:
            with contextlib.suppress(*REQUEST_ERRORS):
                await self._call(action, node, limit_s)

    def _list_unmet(self) -> list[str]:
        return [node for node in self._nodes if node not in self.met]

    async def _watch_nodes(self) -> None:
        while unmet := self._list_unmet():
            await asyncio.sleep(POLL_S)
            for node in unmet:
                for line in self._logs[node].read() if node in self._logs else ():
                    self._note_if_about_space(node, line)
                if await self._has_exited(node):
                    self.met.setdefault(node, "it exited")

    async def _has_exited(self, node: str) -> bool:
        """A restart policy may have started it again between two polls."""
        status = await self._running.cluster.status(node)
        return not status.running or (bool(self._pids[node]) and self._pids[node].isdisjoint(status.pids))

    async def _keep_pressing(self, node: str) -> None:
        while self._actions.press is not None and node not in self.met:
            try:
                if complaint := await self._call(self._actions.press, node):
                    self.met.setdefault(node, str(complaint))
            except REQUEST_ERRORS as error:
                self._note_if_about_space(node, explain_error(error))
            await asyncio.sleep(POLL_S)

    def _note_if_about_space(self, node: str, text: str) -> None:
        if found := NO_SPACE.search(text):
            self.met.setdefault(node, text[: found.end()][-MAX_QUOTE_LENGTH:])

    async def _call(self, action: Action, node: str, limit_s: float = REQUEST_TIMEOUT_S) -> object:
        timeout_s = scale_limit(limit_s)
        async with asyncio.timeout(timeout_s):  # an action may make several requests
            return await call_hook(action, self._running.access(node)._replace(timeout_s=timeout_s))
