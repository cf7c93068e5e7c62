"""Follows the files to which a node's programs write their assertions through an Antithesis SDK.

An SDK opens the file that ANTITHESIS_SDK_LOCAL_OUTPUT names, and keeps it open. Some append to it. Others empty it, and write from its
beginning, over whatever another process of the node writes there. So `OutputFolder` renames the file as soon as it appears: its writers go
on, and the next process creates a new one. A pipe would be simpler, but blocks a program while nobody reads, and Go's SDK refuses it.

The folder is not on the node's data disk, so no disk fault touches it. The fault agent and the ssh supervisor have copies of this file, so
it needs only the standard library of Python 3.9.
"""

from __future__ import annotations

import base64
import contextlib
import os
import stat
import time
from typing import IO, Any

VARIABLE, FILE_NAME = "ANTITHESIS_SDK_LOCAL_OUTPUT", "assertions.jsonl"
CHUNK_BYTES = 1 << 18  # of one file in one call
HEAD_BYTES = 1 << 18  # the beginning of a file, which is read again each time to see whether it was overwritten
MAX_OPEN_FILES = 32  # a program that opens the file for each record must not get a new one each time
Piece = dict[str, Any]  # {"file": a name, "offset": of its data in that file, "data": base64, "is_last": nothing follows in that file}


def make_piece(name: str, offset: int, data: bytes, is_last: bool = False) -> Piece:
    """Return bytes of a file in a form that JSON can carry."""
    return {"file": name, "offset": offset, "data": base64.b64encode(data).decode(), "is_last": is_last}


class Tail:
    """Finds what is new in a file that may grow, be emptied, or be overwritten."""

    def __init__(self) -> None:
        self._offset, self._head = 0, b""

    def read(self, file: IO[bytes]) -> tuple[int, bytes]:
        """Return the offset and the bytes of the next new part, which is empty if there is none. A line may be returned again."""
        file.seek(0)
        head = file.read(len(self._head))
        if head != self._head:
            first_change = next((index for index, (new, old) in enumerate(zip(head, self._head)) if new != old), len(head))
            self._offset = head.rfind(b"\n", 0, first_change) + 1
        elif file.seek(0, os.SEEK_END) < self._offset:
            self._offset = head.rfind(b"\n") + 1
        offset = file.seek(self._offset)
        data = file.read(CHUNK_BYTES)
        if offset < HEAD_BYTES:
            self._head = (head[:offset] + data)[:HEAD_BYTES]
        self._offset += len(data)
        return offset, data


class OutputFolder:
    """The folder with one node's output. `path` is the value for the variable."""

    def __init__(self, folder: str) -> None:
        self.folder, self.path = folder, os.path.join(folder, FILE_NAME)
        self._tails: dict[str, Tail] = {}
        self._finished: set[str] = set()  # files of earlier starts, which nothing writes to any more
        self._has_shown_file = False

    def prepare_start(self) -> None:
        """Make way for a new start of the node. None of its processes may be running."""
        os.makedirs(self.folder, exist_ok=True)
        self._rename_file()
        self._finished = set(os.listdir(self.folder))

    def read(self) -> list[Piece]:
        """Return the next new parts of the files. Call it until there are none."""
        try:
            if FILE_NAME in (names := os.listdir(self.folder)) and len(names) - len(self._finished) <= MAX_OPEN_FILES:
                self._rename_file()
                names = os.listdir(self.folder)
        except FileNotFoundError:  # the node was never started
            return []
        pieces = []
        for name in sorted(names):
            offset, data = self._read_file(name)
            is_last = name in self._finished and len(data) < CHUNK_BYTES
            if data or is_last or not self._has_shown_file:  # an empty file tells that the program has an SDK
                self._has_shown_file = True
                pieces.append(make_piece(name, offset, data, is_last))
            if is_last:
                self._remove_file(name)
            if len(data) == CHUNK_BYTES:  # this bounds the size of an answer
                break
        return pieces

    def _rename_file(self) -> None:
        name = f"{time.time_ns():020d}.jsonl"
        with contextlib.suppress(FileNotFoundError):
            os.rename(self.path, os.path.join(self.folder, name))
            self._tails[name] = self._tails.pop(FILE_NAME, Tail())

    def _read_file(self, name: str) -> tuple[int, bytes]:
        """Return what is new in a file. The node can put anything here, and a link or a pipe is not followed."""
        try:
            with open(os.open(os.path.join(self.folder, name), os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
                if stat.S_ISREG(os.fstat(file.fileno()).st_mode):
                    return self._tails.setdefault(name, Tail()).read(file)
        except OSError:
            pass
        return 0, b""

    def _remove_file(self, name: str) -> None:
        self._finished.discard(name)
        self._tails.pop(name, None)
        with contextlib.suppress(OSError):
            os.unlink(os.path.join(self.folder, name))
