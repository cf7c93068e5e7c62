"""Each counterexample that TLC finds in a spec also occurs on real nodes, and the spec's pattern prevents it."""

import shlex

import pytest

from testkit.programs import needs_programs
from tests.harness.long_runs import LONG_RUNS
from tests.harness.runs import splitbrain

pytestmark = [*LONG_RUNS, needs_programs("java")]

FIVE_NODES = "-c 'Nodes={a, b, c, d, e}'"
OTHER_CONSTANTS = {  # constants that differ from those in the specs' own tables
    "QuorumRegister": (FIVE_NODES, "-c 'Nodes={n1, n2}' -c 'Readers={r}' --position 'R + W <= N'"),
    "AtomicRegister": (FIVE_NODES, "-c 'Writers={1, 2, 3}' -c Clocks=3"),
    "HintedHandoff": (f"{FIVE_NODES} -c W=3", "-c 'Nodes={x, y}'"),
    "TombstoneGrace": (FIVE_NODES, "-c 'Nodes={a, b, c, d}' -c Grace=3"),
    "EventAppend": ("-c 'Writers={a, b, c}' -c Events=3",),
    "LeaseMargin": ("-c 'Clients={a, b, c}' -c Length=8 -c Skew=3 --position 'no margin'",),
}
CASES = [(spec, constants) for spec, others in OTHER_CONSTANTS.items() for constants in ("", *others)]


def test_tlc_gives_the_expected_result_for_every_position():
    done = splitbrain("spec", "check", timeout=600)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(("spec", "constants"), CASES)
def test_real_nodes_behave_as_the_spec_says(spec, constants, tmp_path):
    done = splitbrain("spec", "replay", spec, *shlex.split(constants), "--store", tmp_path, timeout=600)
    assert done.returncode == 0, done.stdout + done.stderr
