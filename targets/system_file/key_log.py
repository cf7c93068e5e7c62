"""Remembers the keys that a run has sent, and what else its `cleanup` needs.

The list is a file in the user's state folder, so that `splitbrain heal` can finish the work of a run that was killed. It has a line `+KEY`
before a key's first write, `=KEY ID` once the server has assigned an id, `?KEY` if its item may arrive late, and `-KEY` after its
removal. `=setup.NAME ID` is an id that `setup` has saved.
"""

from __future__ import annotations

import contextlib
import json
from pathlib import Path

from splitbrain.harness.core.util.state_folder import list_state_folders, prepare_state_folder
from splitbrain.harness.store.files import read_regular_file
from splitbrain.targets.system_file.replies import ItemId


class KeyLog:
    """The keys of one run that may still exist. `is_found` says whether an earlier process has left a list.

    `awaited` has those that must be seen before they count as removed. `last_awaited` is the newest that ever was among them.
    """

    def __init__(self, run_id: str) -> None:
        self._path = _choose_path(run_id)
        lines = read_regular_file(self._path).decode(errors="replace").splitlines() if self._path else []
        self.is_found = bool(lines)
        self.keys: set[str] = set()
        self.ids: dict[str, ItemId] = {}
        self.awaited: set[str] = set()
        self.last_awaited = ""
        for line in lines:
            if line.startswith(f"+{run_id}-"):
                self.keys.add(line[1:])
            elif line.startswith("="):
                key, _, text = line[1:].partition(" ")
                with contextlib.suppress(ValueError):  # the run was killed within this line
                    self.ids[key] = json.loads(text)
            elif line.startswith("?"):
                self.awaited.add(line[1:])
                self.last_awaited = line[1:]
            else:
                self.keys.discard(line[1:])
        self.awaited &= self.keys

    def add(self, key: str) -> None:
        """Record a key that is about to be written."""
        if key not in self.keys:
            self.keys.add(key)
            self._append(f"+{key}")

    def add_id(self, key: str, item_id: ItemId) -> None:
        """Record the id that a key's item has got."""
        self.ids[key] = item_id
        self._append(f"={key} {json.dumps(item_id)}")

    def add_awaited(self, key: str) -> None:
        """Record that a key's item may arrive after a clean-up."""
        if key in self.keys:
            self.awaited.add(key)
        self.last_awaited = key
        self._append(f"?{key}")

    def discard(self, key: str) -> None:
        """Record that a key is gone."""
        self.keys.discard(key)
        self.awaited.discard(key)
        self._append(f"-{key}")

    def delete(self) -> None:
        """Remove the list's file."""
        if self._path is not None:
            self._path.unlink(missing_ok=True)

    def _append(self, line: str) -> None:
        if self._path is None:
            return
        with contextlib.suppress(OSError), self._path.open("a") as file:  # the run itself still knows its keys
            file.write(f"{line}\n")


def _choose_path(run_id: str) -> Path | None:
    for folder in list_state_folders():
        with contextlib.suppress(OSError):
            if prepare_state_folder(folder):
                (folder / "keys").mkdir(exist_ok=True)
                return folder / "keys" / Path(run_id).name
    return None
