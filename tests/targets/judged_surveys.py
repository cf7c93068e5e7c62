"""What the gate makes of a target's survey."""

from splitbrain.harness.core.decisions.hazards import assess_survey
from splitbrain.harness.core.nemesis.fault_gate import judge_faults, load_faults
from splitbrain.targets.etcd import Etcd


def withheld(survey):
    """Return fault -> why Splitbrain would not choose it."""
    return judge_faults(load_faults(), assess_survey(Etcd, survey)).withheld


def default_faults(survey):
    return tuple(kind for kind in survey.faults if kind not in withheld(survey))
