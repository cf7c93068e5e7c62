"""Calls a part of a project's data again while its server is unavailable."""

from __future__ import annotations

import errno
import time
from collections.abc import Callable
from typing import TypeVar

from splitbrain.harness.apps.recording.state.restorable import RestoreError
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.steps.templates import StepError

PATIENCE_S = 30.0  # for a server that is unavailable, as after a crash
RETRY_S = 0.2
DISK_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EIO)
T = TypeVar("T")


def call_patiently(subject: str, function: Callable[[], T]) -> T:
    """Call a function again while its server is unavailable, and in the end raise RestoreError."""
    deadline = None
    while True:
        try:
            return function()
        except StepError as error:  # such as a login that has stopped working
            raise RestoreError(f"Splitbrain {error}", way_out=error.hint) from error
        except OSError as error:
            if error.filename or error.errno in DISK_ERRORS:
                raise RestoreError(f"the copy of {subject} cannot be used: {error}", way_out="make room in the state folder") from error
            deadline = deadline or Deadline(PATIENCE_S)  # from the first failure, since a call may take long
            if not deadline.left():
                raise RestoreError(f"{subject} was unavailable for {deadline.limit_s:g} s: {error}") from error
        time.sleep(RETRY_S)
