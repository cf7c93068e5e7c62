"""Puts a file into each data folder of a node, so that its absence shows that a start has emptied the folder."""

from __future__ import annotations

import contextlib
import posixpath
from collections.abc import Iterable

from splitbrain.harness.clusters.attached.data_folders import SHARED_FOLDER
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.cluster import Cluster


class DataMarkers:
    """The markers of one node of a copy. `folders` are those that have got one."""

    def __init__(self, cluster: Cluster, node: str) -> None:
        self._cluster, self._node = cluster, node
        # No clone of a peer brings this name back. It has no leading dot, which `rm -r FOLDER/*` would spare.
        self._name = f"splitbrain-{cluster.run_id}-{node}"
        self.folders: list[str] = []

    async def place(self, folders: Iterable[str]) -> None:
        """Mark those of these folders that can be marked. One that other programs use too, such as /tmp, is left out."""
        for folder in folders:
            if SHARED_FOLDER.fullmatch(folder):
                continue
            with contextlib.suppress(SplitbrainError, OSError):
                await self._create(self._locate(folder))
                await self._cluster.get(self._node, self._locate(folder))
                self.folders.append(folder)

    async def _create(self, path: str) -> None:
        try:
            await self._cluster.put(self._node, path, b"")
        except SplitbrainError:  # Docker copies nothing into a container whose root is read-only
            await self._cluster.exec(self._node, ["touch", path])

    async def are_gone(self) -> bool:
        """Return whether there were markers, and each is known to have vanished."""
        return bool(self.folders) and all([await self._is_gone(folder) for folder in self.folders])

    async def _is_gone(self, folder: str) -> bool:
        try:
            await self._cluster.get(self._node, self._locate(folder))
        except FileNotFoundError:
            return True
        except (SplitbrainError, OSError):
            return False
        return False

    async def remove(self) -> None:
        """Remove them, if the container has a program for that."""
        if self.folders:
            with contextlib.suppress(SplitbrainError, OSError):
                await self._cluster.exec(self._node, ["rm", "-f", *map(self._locate, self.folders)])

    def _locate(self, folder: str) -> str:
        return posixpath.join(folder, self._name)
