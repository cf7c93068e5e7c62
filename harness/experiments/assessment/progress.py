"""Keeps the further copies of an assessment from repeating what the first one has printed."""

from __future__ import annotations

import contextlib
import io
from collections.abc import Iterator

from splitbrain.harness.clusters.survey.admission import print_notices


@contextlib.contextmanager
def hide_progress() -> Iterator[None]:
    """Print only the block's warnings. The first copy has said all the rest."""
    printed = io.StringIO()
    try:
        with contextlib.redirect_stderr(printed):
            yield
    finally:
        with contextlib.suppress(OSError):  # the terminal may be gone
            print_notices(line for line in printed.getvalue().splitlines() if line.startswith("warning:"))
