"""Chooses the rows on which the fixes of an assessment rest, and has their override written."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from msgspec.structs import replace

from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.verdicts.fixes import Override
from splitbrain.harness.experiments.assessment.logbook import Logbook
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.results import Results


def write_fix_file(folder: Path, request: Request, logbook: Logbook, without: Collection[str] = ()) -> Override | None:
    """Write fix.yaml into the folder, `without` the fixes that have these actions. Return None if no row calls for any fix."""
    rows = list_rows_after_change(logbook)
    if not (advised := _list_advised_parts(rows, logbook)):
        return None
    from splitbrain.harness.run.overrides.writing import write_override  # it loads Docker's SDK

    parts = [logbook.results[row.part] for row in rows]
    return write_override(folder, request.plan, advised, request.other_options, parts, is_assessment=True, without=without)


def list_rows_after_change(logbook: Logbook) -> list[AssessedRow]:
    """Return the rows that a further fix may rest on. That of `apply` has seen the old settings and volumes."""
    return [row for row in logbook.list_judged_parts() if row.failure != APPLY]


def _list_advised_parts(rows: Collection[AssessedRow], logbook: Logbook) -> list[Results]:
    """Return the results of the rows that fail or have a cure. The fixes of an accepted finding are left out."""
    advised = []
    for row in rows:
        own = logbook.results[row.part]
        if row.valid is False:
            advised.append(own)
        elif row.cures:
            advised.append(replace(own, fixes=[]))
    return advised
