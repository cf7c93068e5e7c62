"""Fills a node's volume with an unnamed file.

Every system meets ENOSPC one day, and error paths are where systems break. This needs a separate volume for each node, and fallocate. The
file has no name, so it disappears as soon as its descriptor is closed. A few bytes are left free: once the node has used them up, we know
that it has hit the full disk.
"""

from __future__ import annotations

import contextlib
import errno
import os
from typing import Any

from .files import open_folder
from .shutdown import is_shut_down, require_own_device

BLOCK_SIZE = 4096
MAX_PIECE_BYTES = 1 << 30


class DiskFiller:
    """The unnamed file that fills one node's volume. `free_at_first` and `min_free` are the initial and the lowest free space."""

    def __init__(self, run: str, place: dict[str, Any], bytes_to_leave: int) -> None:
        """Allocate all free space except `bytes_to_leave` bytes. Raise OSError on failure."""
        self.bytes_to_leave = bytes_to_leave
        self.fd, self.folder = -1, open_folder(place, "disk")
        try:
            require_own_device(run, place, self.folder)
            self.fd = os.open(".", os.O_TMPFILE | os.O_RDWR | os.O_CLOEXEC, 0o600, dir_fd=self.folder)
            self._fill()
            if (shortfall := self.bytes_to_leave - self.free_bytes()) > 0:  # the file system used blocks for our file's extents
                os.ftruncate(self.fd, max(0, os.fstat(self.fd).st_size - shortfall))
            self.free_at_first = self.min_free = self.free_bytes()
        except OSError:
            self.close()
            raise

    def _fill(self) -> None:
        """Allocate in ever smaller pieces, because the number of blocks that the file system needs for extents is not known in advance."""
        size, piece = os.fstat(self.fd).st_size, MAX_PIECE_BYTES
        while piece >= BLOCK_SIZE:
            room = self.free_bytes() - self.bytes_to_leave
            if room < BLOCK_SIZE:
                return
            amount = min(piece, room // BLOCK_SIZE * BLOCK_SIZE)
            try:
                os.posix_fallocate(self.fd, size, amount)
                size += amount
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                size = os.fstat(self.fd).st_size
                # The failed call may have allocated a part, so continue from the file's real size, with half the amount.
                piece = amount // 2 // BLOCK_SIZE * BLOCK_SIZE

    def refill(self) -> None:
        """Take the space that another fault has freed."""
        if self.fd >= 0 and not is_shut_down(self.folder):  # a failed disk is filled anew after its remount
            self._fill()

    def free_bytes(self) -> int:
        """Return the number of bytes that the node can still write."""
        status = os.fstatvfs(self.folder)
        return status.f_bavail * status.f_frsize

    def is_full(self) -> bool:
        """Return True if a trial allocation fails with ENOSPC. The trial's space is freed again."""
        size = os.fstat(self.fd).st_size
        try:
            os.posix_fallocate(self.fd, size, self.bytes_to_leave + 64 * BLOCK_SIZE)
        except OSError as error:
            return error.errno == errno.ENOSPC
        finally:
            os.ftruncate(self.fd, size)
        return False

    def sample_free_space(self) -> None:
        """Update the lowest free space seen. It must be sampled, because the node may exit or delete files."""
        if self.folder >= 0:
            self.min_free = min(self.min_free, self.free_bytes())

    def release_space(self) -> bool:
        """Free the space, and return True if it is available again. This is idempotent."""
        self.sample_free_space()
        if self.fd >= 0:
            os.close(self.fd)
            self.fd = -1
        if self.folder < 0 or is_shut_down(self.folder):  # a failed disk frees the file when it is remounted
            return True
        return self.free_bytes() > self.bytes_to_leave + BLOCK_SIZE

    def close(self) -> None:
        """Close the descriptors, which would keep the disk from being unmounted. This is idempotent."""
        for fd in (self.fd, self.folder):
            if fd >= 0:
                with contextlib.suppress(OSError):
                    os.close(fd)
        self.fd = self.folder = -1
