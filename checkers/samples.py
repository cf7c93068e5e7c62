"""Lets a special-purpose checker apply its rules to a small *sample* of a large history.

Decoding a million operations takes ten times as long as checking them on arrays. So the module `arrays` of a checker's package finds and
counts the findings on arrays, and selects the calls that show those that are reported. The checker's ordinary code explains these, which
keeps messages and witnesses the same. A history that the arrays do not cover is its own sample.

Invariant: the sample has no finding that the history lacks, and the first MAX_REPORTED findings of each class are the same in both. A
*class* is a type of finding together with the models that it rules out.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History

if TYPE_CHECKING:
    from splitbrain.checkers.findings import Findings


class Sample(NamedTuple):
    """Some calls of a history, whose ops keep their indices, and what was counted in all of it.

    counts  type -> the number of findings
    facts   those of the verdict's facts that the sample does not show
    """

    history: History
    counts: Mapping[str, int] = {}
    facts: Mapping[str, Any] = {}

    def correct(self, findings: Findings, facts: dict[str, Any]) -> dict[str, Any]:
        """Replace the counts of the sample's findings by those of the history, and return the facts of the history."""
        for type_, count in self.counts.items():
            assert (count > 0) == (type_ in findings.counts), f"the arrays and the rules disagree on {type_}"
            if count:
                findings.counts[type_] = int(count)
        return {**facts, **self.facts}


def take_sample(package: str, history: History, *options: Any) -> Sample:
    """Return the result of `select_sample(history, *options)` of a checker's package if the history has arrays, or else all of it."""
    if history.table is None and history.txns is None:
        return Sample(history)
    sample: Sample | None = import_module(f"splitbrain.checkers.{package}.arrays").select_sample(history, *options)
    return sample or Sample(history)


def take_excerpt(package: str, history: History, anomalies: Sequence[Anomaly]) -> History | None:
    """Return the calls that can confirm or refute these witnesses, from the package's `select_excerpt`; None if all may be needed."""
    if history.table is None:
        return None
    excerpt: History | None = import_module(f"splitbrain.checkers.{package}.arrays").select_excerpt(history, anomalies)
    return excerpt
