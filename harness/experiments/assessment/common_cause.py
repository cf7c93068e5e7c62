"""Recognizes that one cause has left the first rows of a service undecided, so that it would do the same to the others."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.check.row_verdict import NOT_TESTED, UNHEALTHY
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.assessed_rows import AssessedRow

FIRST_ROWS = 3
# These come from what a failure did, and another failure may do something else. A row's other doubts may follow from them.
OF_ONE_FAILURE = frozenset({NOT_TESTED, UNHEALTHY, "recovery-undecided"})


class CommonCause(NamedTuple):
    """`hides_losses` is true if none of the rows could count lost writes. Otherwise a later row can still find some."""

    says: str
    hides_losses: bool


def find_common_cause(rows: Sequence[AssessedRow], service: str) -> CommonCause | None:
    """Return the cause if the service has just had its first rows, and they share one."""
    own = [row for row in rows if row.service == service and row.failure != APPLY]
    if len(own) != FIRST_ROWS or any(row.valid != "unknown" or row.findings or row.lost for row in own):
        return None
    shared = set.intersection(*(set(map(_identify, row.reasons)) for row in own))
    if not shared or any(reason.code in OF_ONE_FAILURE for row in own for reason in row.reasons):
        return None
    headline = next(reason.headline for reason in own[0].reasons if _identify(reason) in shared)
    return CommonCause(f"the first {FIRST_ROWS} rows were undecided for one reason: {headline}", all(row.lost is None for row in own))


def _identify(reason: Reason) -> tuple[str, str]:
    """Return what is the same whenever this cause recurs: all but its figures."""
    return reason.code, re.sub(r"\d[\d,.]*", "", reason.headline)
