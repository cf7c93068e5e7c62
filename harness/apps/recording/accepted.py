"""Reads the file of `--accept`, whose keys are those of a scenario:

within = 30
ignore = ["search_index"]
data = ["loan_history"]
accept."race: basket_line (quantity changed less) in POST /basket/add/*/" = "a double click may add only one"
"""

from __future__ import annotations

import math
from dataclasses import replace
from typing import Annotated

import msgspec

from splitbrain.harness.apps.scenarios.file import check_settings
from splitbrain.harness.apps.scenarios.scenario import DEFAULT_WITHIN_S, Suite
from splitbrain.harness.apps.verdict.recorded import split_name
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.store.accepted_rows import is_row_name, read_accept_file

HINT = 'copy the `to accept` lines of a verdict; the other keys are ignore = ["TABLE"], data = ["TABLE"] and within = SECONDS'


class Accepted(msgspec.Struct, forbid_unknown_fields=True):
    """The contents of the file."""

    accept: dict[str, Annotated[str, msgspec.Meta(min_length=1)]] = {}
    ignore: list[str] = []
    data: list[str] = []
    within: Annotated[float, msgspec.Meta(gt=0)] = DEFAULT_WITHIN_S


def load_accepted(path: str, allow: list[str]) -> tuple[Suite, dict[str, str]]:
    """Return a suite without scenarios, and a finding's name -> why it is accepted. `path` may be "". Raise UsageError for a mistake."""
    content = read_accept_file(path, HINT) if path else {}
    if isinstance(lines := content.get("accept"), dict):  # the file may serve an assessment too
        content["accept"] = {name: reason for name, reason in lines.items() if not is_row_name(name)}
    try:
        found = msgspec.convert(content, Accepted)
    except msgspec.ValidationError as error:
        raise UsageError(f"{path} is no file of accepted findings: {error}", way_out=HINT) from error
    if wrong := next((name for name in found.accept if not split_name(name)[0]), None):
        raise UsageError(f'{path}: "{wrong}" is not the name of a finding', way_out=HINT)
    if math.isinf(found.within):
        raise UsageError(f"{path}: `within` must be finite", way_out="within = 30")
    suite = Suite([], within=found.within, allow=allow, ignore=found.ignore, data=found.data)
    check_settings(replace(suite, ignore=(), data=()))
    check_settings(replace(suite, source=path))
    return suite, found.accept
