"""Watches the healthy copy for errors that repeat, before the first row. That takes no time unless one was logged a moment ago."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable

from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.records.repeated_errors import RepeatingError
from splitbrain.harness.experiments.assessment.error_tally import ErrorTally

WATCH_S, POLL_S = 12.0, 1.0


def watch_errors(copy: Copy | None, say: Callable[[str], None]) -> list[RepeatingError]:
    """Return the errors that the services of a Docker copy keep logging; none if their output cannot be read."""
    if copy is None or copy.host or not copy.dependencies:
        return []
    from splitbrain.harness.clusters.docker.copies.start.output import CopyOutput  # these load Docker's SDK
    from splitbrain.harness.clusters.docker.engine.engine import Engine

    try:
        with contextlib.closing(Engine()) as engine, engine.translate_errors("reading the copy's logs"):
            output = CopyOutput(engine, copy.project)
            began = now = time.time()
            tally = ErrorTally(output.hosts, began)
            while True:
                for line in output.read():
                    tally.note(*line)
                if now - began >= WATCH_S or not tally.may_repeat(now):
                    return tally.list_repeating(now)
                if now == began:
                    say(f"waiting up to {WATCH_S:g} s, to see whether an error in the logs repeats")
                time.sleep(POLL_S)
                now = time.time()
    except SplitbrainError as error:  # no row depends on it
        say(f"note: the logs were not searched for errors that repeat: {error.seen}")
        return []
