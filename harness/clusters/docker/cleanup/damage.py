"""Records which files of attached containers a run has damaged.

Damage outlasts the run, so `splitbrain heal` after a kill -9 must not report that nothing is left. The record is a label on an empty
volume, which is removed with the run's other objects.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterable, Mapping, Sequence

from splitbrain.harness.clusters.backends.damaged_files import DAMAGE_REMAINS, format_damaged_files, merge_damaged_files
from splitbrain.harness.clusters.docker.engine.engine import LABEL, RUN, Engine

DAMAGED_FILES_LABEL = f"{LABEL}.damaged"
MAX_RECORDED_FILES = 200  # per container


def record_damage(engine: Engine, labels: Mapping[str, str], files: Mapping[str, Sequence[str]]) -> None:
    """Record these files, given as container -> file names."""
    truncated = {
        name: [
            *file_names[:MAX_RECORDED_FILES],
            *([f"{len(file_names) - MAX_RECORDED_FILES} more"] if len(file_names) > MAX_RECORDED_FILES else []),
        ]
        for name, file_names in files.items()
    }
    with engine.translate_errors("recording the damage"):
        volume = f"sb-{labels[RUN]}-damage-{secrets.token_hex(3)}"
        engine.api.create_volume(volume, labels={**labels, DAMAGED_FILES_LABEL: json.dumps(truncated)})


def describe_damage(label_sets: Iterable[Mapping[str, str]]) -> str:
    """Describe a run's damage from the labels of its leftover objects. Return "" if there is none."""
    files = merge_damaged_files(json.loads(labels[DAMAGED_FILES_LABEL]) for labels in label_sets if DAMAGED_FILES_LABEL in labels)
    return f"{DAMAGE_REMAINS}: {format_damaged_files(files)}" if files else ""
