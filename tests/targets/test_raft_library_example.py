"""The example of a Raft library names its primary, so that episodes need not hit random nodes."""

from pathlib import Path

from splitbrain.harness.core.decisions.primary_support import can_name_primary
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan

EXAMPLE = Path(__file__).parents[2] / "examples" / "raft_library" / "target.py"


def test_the_episodes_can_follow_the_examples_primary():
    assert can_name_primary(set_up(Plan(str(EXAMPLE))).target)
