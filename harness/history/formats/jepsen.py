"""Jepsen's test.jepsen, and the older test.fressian: a whole run in one file, from which the history is read.

A crashed run leaves no other file. The reader (jepsen_run.py) is imported lazily, since this module is loaded for every EDN file.
"""

from __future__ import annotations

import re
from pathlib import Path

from splitbrain.harness.history.history import History


def recognises(head: bytes) -> bool:
    """Return whether the file begins with Jepsen's magic word or with a Fressian map."""
    return head.startswith(b"JEPSEN") or re.match(rb"\xc0[\xe4-\xed]", head) is not None


def read(path: Path, data: bytes) -> History:
    """Return the history, with a note if the run crashed and operations may be missing."""
    from splitbrain.harness.history.jepsen.jepsen_run import read as read_run

    return read_run(path, data)


def read_every_op(path: Path, data: bytes) -> History:
    """Return the history as objects, without columns."""
    from splitbrain.harness.history.jepsen.jepsen_run import read as read_run

    return read_run(path, data, arrays=False)
