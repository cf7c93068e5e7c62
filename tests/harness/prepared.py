"""Prepares a plan as the commands do."""

from splitbrain.harness.core.settings.registry import list_registered
from splitbrain.harness.experiments.series_admission import open_attached_series
from splitbrain.harness.run.preparation.consent import obtain_consent
from splitbrain.harness.run.preparation.decision import decide
from splitbrain.harness.run.preparation.facts import open_system
from splitbrain.harness.run.preparation.fault_consent import FaultChoice
from splitbrain.harness.run.preparation.request import Request

EVERY_FAULT = frozenset(list_registered("faults"))


def prepare(plan, **fields):
    """Return the decided plan. `fields` are those of the request, which by default allows every fault."""
    request = Request(plan, **{"allow_faults": EVERY_FAULT, **fields})
    with open_system(request) as facts:
        decision = decide(request, facts)
    return obtain_consent(decision, FaultChoice()).make_plan()


def open_series(plan, jobs=1, scheduler="", confirmed=False, allow_faults=EVERY_FAULT):
    """Return the decided plan and the guard of a series on a running project."""
    return open_attached_series(Request(plan, is_series=True, confirmed=confirmed, allow_faults=frozenset(allow_faults)), jobs, scheduler)
