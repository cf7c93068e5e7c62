"""Makes a held call fail, and the calls after it that Linux would fail for the same cause."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Sequence

from .calls import get_descriptor
from .syscalls import Syscall
from .writes import locate_write, write_short

Answer = tuple[int, int]  # (result, errno)


class Failures:
    """The failures of one run, by the key of their point.

    planned  (errno, effect) for the calls that will fail when they are released. The effects are:
                 nothing  the call returns the error
                 short    a write takes only a part of its bytes
                 partial  the same, and the write of the rest returns the error
                 dropped  a sync returns the error, and so does the next one on each other descriptor that the file has now
    done     the points whose call did fail
    """

    def __init__(self) -> None:
        self.planned: dict[str, tuple[int, str]] = {}
        self.done: set[str] = set()
        # (process, descriptor) -> (the point, errno, the size of the write that fails or -1 for a sync)
        self.following: dict[tuple[int, int], tuple[str, int, int]] = {}

    def answer_held(
        self, key: str, syscall: Syscall, pid: int, tid: int, arguments: Sequence[int], processes: Iterable[int]
    ) -> Answer | None:
        """Return the answer to a call that was held, or None to let it run. `processes` are those of its node."""
        if key not in self.planned:
            return None
        (error, effect), fd = self.planned.pop(key), get_descriptor(syscall, arguments)
        written = 0
        if effect in ("short", "partial"):
            written, left = write_short(syscall, pid, tid, arguments)
            if not written:
                return None
            self.following.update({(pid, fd): (key, error, left)} if effect == "partial" else {})
        elif effect == "dropped" and syscall.layout == "fd":
            others = set(_list_descriptors(os.readlink(f"/proc/{tid}/fd/{fd}"), processes)) - {(pid, fd)}
            self.following.update(dict.fromkeys(others, (key, error, -1)))
        self.done.add(key)
        return written, 0 if written else error

    def answer_following(self, syscall: Syscall, pid: int, tid: int, arguments: Sequence[int]) -> Answer | None:
        """Return the answer to a call that fails because an earlier one did, or None."""
        descriptor = pid, get_descriptor(syscall, arguments)
        if descriptor not in self.following:
            return None
        _, error, size = self.following[descriptor]
        if syscall.call not in (("fsync", "fdatasync") if size < 0 else ("write",)):
            return None
        del self.following[descriptor]
        return (0, error) if size < 0 or locate_write(syscall, tid, arguments).size == size else None

    def end(self, key: str) -> bool:
        """Fail no more calls for a point. Return whether its call has failed."""
        self.planned.pop(key, None)
        self.following = {descriptor: failure for descriptor, failure in self.following.items() if failure[0] != key}
        return key in self.done


def _list_descriptors(path: str, processes: Iterable[int]) -> Iterable[tuple[int, int]]:
    for pid in processes:
        with contextlib.suppress(OSError):
            for fd in os.listdir(f"/proc/{pid}/fd"):
                with contextlib.suppress(OSError):
                    if os.readlink(f"/proc/{pid}/fd/{fd}") == path:
                        yield pid, int(fd)
