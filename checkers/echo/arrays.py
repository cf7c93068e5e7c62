"""Select the sample (checkers/samples.py) of a large echo history: the first wrong echoes."""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.act_arrays import count, find_first, read_act_arrays
from splitbrain.checkers.echo import WRONG
from splitbrain.checkers.samples import Sample
from splitbrain.harness.history.history import History


def select_sample(history: History) -> Sample | None:
    """Return the sample, or None unless all values are scalars."""
    if (acts := read_act_arrays(history, "echo")) is None:
        return None
    ok = np.flatnonzero(acts.ok)
    asked, given = acts.get_scalars(acts.call), acts.get_scalars(acts.done[ok])
    if asked is None or given is None:
        return None
    wrong = asked[ok] != given
    return Sample(acts.excerpt(ok[find_first(wrong)]), {WRONG: count(wrong)}, {"sent": len(asked), "came_back": len(ok)})
