"""Follows a namespace through `kubectl`: its pods, Kubernetes' events about them, and containers' logs.

These commands never end by themselves, so each runs in a shell that ends it when the harness exits.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections import deque
from collections.abc import AsyncGenerator, Callable, Sequence
from pathlib import Path
from typing import BinaryIO

from splitbrain.harness.clusters.kubernetes.kubectl import Kubectl, KubectlError
from splitbrain.harness.clusters.kubernetes.pods import JsonObject, Pod
from splitbrain.harness.core.secrets.masking import mask_output

RETRY_S, MAX_LINE_BYTES = 1.0, 1 << 24
# The command replaces the shell, which leads a session. A background job ends that process group when stdin closes.
END_ON_EOF = 'exec 3<&0; { read -r line <&3; kill 0; } >/dev/null 2>&1 & exec "$@" </dev/null 3<&-'


async def read_lines(argv: Sequence[str]) -> AsyncGenerator[bytes, None]:
    """Run a command and yield its lines. It is ended when the iterator is closed."""
    pipe, quiet = asyncio.subprocess.PIPE, asyncio.subprocess.DEVNULL
    process = await asyncio.create_subprocess_exec(
        "/bin/sh", "-c", END_ON_EOF, "sh", *argv, stdin=pipe, stdout=pipe, stderr=quiet, start_new_session=True, limit=MAX_LINE_BYTES
    )
    assert process.stdin is not None and process.stdout is not None
    try:
        while line := await process.stdout.readline():
            yield line
    finally:
        process.stdin.close()
        await process.communicate()


class NamespaceWatch:
    """The current pods of the user's namespace, by UID. `on_pods()` is called after each change, and `on_event` with each new event."""

    def __init__(self, kubectl: Kubectl, on_pods: Callable[[], None], on_event: Callable[[JsonObject], None]) -> None:
        self._kubectl, self._on_pods, self._on_event = kubectl, on_pods, on_event
        self.pods: dict[str, Pod] = {}
        self.services: Sequence[JsonObject] = ()
        self._versions: dict[str, str] = {}

    async def load(self) -> None:
        """Read the pods and Services. Raise KubectlError if that fails."""
        self.services = (await asyncio.gather(self._list("services"), self._list_pods(), self._list("events", "?limit=1")))[0]

    async def run(self) -> None:
        """Follow the changes since `load`, until cancelled."""
        await asyncio.gather(self._follow("pods"), self._follow("events"))

    def _get_path(self, kind: str) -> str:
        return f"/api/v1/namespaces/{self._kubectl.namespace}/{kind}"

    async def _list(self, kind: str, query: str = "") -> list[JsonObject]:
        listed = json.loads(await asyncio.to_thread(self._kubectl.run, "get", "--raw", self._get_path(kind) + query))
        self._versions[kind] = listed["metadata"]["resourceVersion"]
        return list(listed["items"] or ())

    async def _list_pods(self) -> None:
        self.pods = {pod.uid: pod for pod in map(Pod, await self._list("pods"))}

    async def _follow(self, kind: str) -> None:
        while True:
            with contextlib.suppress(ValueError, OSError):  # a garbled line, or kubectl could not be started
                await self._watch(kind)
            # The server ends watches after a while, and may have forgotten our position.
            await asyncio.sleep(RETRY_S)
            with contextlib.suppress(KubectlError, ValueError):
                await (self._list_pods() if kind == "pods" else self._list(kind, "?limit=1"))
                self._on_pods()

    async def _watch(self, kind: str) -> None:
        path = f"{self._get_path(kind)}?watch=1&resourceVersion={self._versions[kind]}"
        async with contextlib.aclosing(read_lines(self._kubectl.argv("get", "--raw", path))) as lines:
            async for line in lines:
                if not line.endswith(b"\n") or (change := json.loads(line))["type"] == "ERROR":
                    break
                self._apply(kind, change["type"], change["object"])

    def _apply(self, kind: str, change: str, raw: JsonObject) -> None:
        self._versions[kind] = raw["metadata"]["resourceVersion"]  # so that a new watch replays nothing
        if kind == "pods":
            self.pods[Pod(raw).uid] = Pod(raw)
            self._on_pods()  # the last state of a deleted pod tells how its containers ended
            if change == "DELETED":
                del self.pods[Pod(raw).uid]
                self._on_pods()
        elif change != "DELETED":
            self._on_event(raw)


class ContainerLog:
    """Writes one node's output to logs/<node>/service.log, with the controller's arrival times and with secrets masked."""

    def __init__(self, kubectl: Kubectl, path: Path) -> None:
        self._kubectl, self._path = kubectl, path
        self.last: deque[str] = deque(maxlen=1)

    def _open(self) -> BinaryIO:
        self._path.parent.mkdir(parents=True, exist_ok=True)
        return open(self._path, "ab", buffering=0)

    async def follow(self, pod: str, container: str, from_start: bool) -> None:
        """Record the output of the current container until it exits."""
        argv = self._kubectl.argv("logs", "--follow", f"--tail={-1 if from_start else 0}", "-c", container, pod)
        with self._open() as file:
            async with contextlib.aclosing(read_lines(argv)) as lines:
                async for line in lines:
                    text, now = line.decode(errors="replace").rstrip("\r\n"), time.time()
                    self.last.append(mask_output(text))
                    file.write(f"{time.strftime('%H:%M:%S', time.gmtime(now))}.{int(now * 1e3) % 1000:03d} {self.last[-1]}\n".encode())
