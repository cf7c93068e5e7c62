"""What a target knows about its server and a full disk. The fault `disk_full` uses it with the option `until_met`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

BALLAST_BYTES = 512 * 1024  # of one write: within etcd's limit for a request, and far more than a file's last block
MET_FIELD = "met"  # in the evidence of the injection: node -> what shows that it has met the full disk
DISK_FULL = "disk-full"  # the row


class FullDiskActions(NamedTuple):
    """The calls to a node whose disk is filled. Each is optional, and gets its `Access`. `Target.tidy` must remove whatever they write.

    press   makes the server need new space, as a longer load would: one with a preallocated log needs none for minutes. It is called
            once before the disk is filled, and then repeatedly. It may return a text if the server reports that it cannot write its files
    resume  is called once the space is free. It waits for, or repeats, failed work that the server would repeat by itself much later
    age     is called first. It puts the server's files into the state that longer use would, if a full disk does more harm to those
    save    is called before the restart that ends the row. It writes what the server would write at a clean stop, so that the full disk
            is not blamed if the stop signal never reaches the server
    """

    press: Callable[..., Any] | None = None
    resume: Callable[..., Any] | None = None
    age: Callable[..., Any] | None = None
    save: Callable[..., Any] | None = None
