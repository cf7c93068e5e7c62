"""What an explanation is."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.store.results import Results


class Explanation(NamedTuple):
    """A step that adds to the results after the decision. `title` names it in the note that it becomes if it fails."""

    title: str
    add: Callable[[Evidence, Results], None]
