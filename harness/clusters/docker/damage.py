"""Records which files of attached containers a run has damaged.

Damage outlasts the run, so `splitbrain heal` after a kill -9 must not report that nothing is left. The record is a label on an empty
volume, which is removed with the run's other objects.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterable, Mapping, Sequence

from splitbrain.harness.clusters.docker.engine import LABEL, RUN, Engine
from splitbrain.harness.planes.damaged_files import STAY, in_words, united

FILES = f"{LABEL}.damaged"
MOST = 200  # per container


def note(engine: Engine, labels: Mapping[str, str], files: Mapping[str, Sequence[str]]) -> None:
    """Record these files, given as container -> file names."""
    short = {name: [*each[:MOST], *([f"{len(each) - MOST} more"] if len(each) > MOST else [])] for name, each in files.items()}
    with engine.translate_errors("recording the damage"):
        volume = f"sb-{labels[RUN]}-damage-{secrets.token_hex(3)}"
        engine.api.create_volume(volume, labels={**labels, FILES: json.dumps(short)})


def told(things: Iterable[Mapping[str, str]]) -> str:
    """Describe a run's damage from the labels of its leftover objects. Return "" if there is none."""
    files = united(json.loads(labels[FILES]) for labels in things if FILES in labels)
    return f"{STAY}: {in_words(files)}" if files else ""
