"""The rules on what an assessment has not covered: stores without rows, absent members, and rows that the machine cannot play."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from splitbrain.harness.core.failures import list_failure_names
from splitbrain.harness.core.util.formatting import format_name_list
from splitbrain.harness.core.verdicts.rulings import Doubt, Ruling, Scope, Waiver
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.accepted_rows import name_gap
from splitbrain.harness.store.assessment import AssessmentRecord

CANNOT_PLAY, GAP_ACCEPTED = "cannot-play", "gap-accepted"
NO_REST_HINT = "provide what the table says is missing, and run it again"


def judge_untested(record: AssessmentRecord) -> Iterator[Ruling]:
    """Yield a doubt for each store or member that is a gap, and a waiver for each that a line of --accept leaves out."""
    for service in record.untested:
        if not service.gap:
            continue
        name, reason = name_gap(service.name), service.describe_gap()
        hint = reason.hint or f"test {service.name} with a system file, and leave it out here with its line for --accept"
        yield Doubt(name, replace(reason, hint=hint))
        if name in record.accepted:
            yield Waiver(name, Reason(GAP_ACCEPTED, reason.headline, record.accepted[name].reason), settles=(Scope(name),))


def judge_unplayable_rows(record: AssessmentRecord) -> Iterator[Ruling]:
    """Yield one doubt for all rows that apply, and that the machine cannot play."""
    failures = list(dict.fromkeys(part.failure for part in record.parts if part.obstacle == "machine"))
    if not failures:
        return
    if selected := set(record.nemesis).intersection(list_failure_names()):
        words = [word for word in record.nemesis if word not in failures] if selected.difference(failures) else []
    else:
        words = [*record.nemesis, *(f"-{name}" for name in failures)]
    hint = f"to test the rest on this machine: --nemesis {','.join(words)}" if words else NO_REST_HINT
    yield Doubt(CANNOT_PLAY, Reason(CANNOT_PLAY, f"{format_name_list(failures)} could not be played here", hint=hint))
