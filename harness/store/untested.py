"""What a project has that a run or an assessment has not tested. The docstring is part of the JSON Schema of results.json."""

from __future__ import annotations

from typing import Literal

import msgspec

from splitbrain.harness.core.verdict import Reason

GAPS_EVENT = "gaps"  # {"services": [UntestedService]}
GAP_CODES = {"store": "store-not-tested", "member": "member-absent"}


class UntestedService(msgspec.Struct, omit_defaults=True):
    """A service of the project that holds data, or might seem to, but got no rows; or a member that its cluster lacks.

    why         as a clause
    holds_data  false if it is known to store nothing
    gap         what it is, if the verdict cannot be valid without it
    way_out     the step that settles that
    """

    name: str
    why: str
    holds_data: bool = True
    gap: Literal["", "store", "member"] = ""
    way_out: str = ""

    def describe_gap(self) -> Reason:
        """Return the reason for the verdict."""
        headline = f"the store {self.name} was not tested" if self.gap == "store" else f"the cluster was tested without {self.name}"
        return Reason(GAP_CODES[self.gap], headline, self.why, self.way_out)
