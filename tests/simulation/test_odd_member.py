"""The row `odd-member` stops and kills the member that the other rows may miss, although the survey advises against kills."""

import pytest

from testkit.simulation.comparison import list_mismatches
from testkit.simulation.running import assess
from testkit.simulation.stores import Store


def test_a_founder_that_rejoins_is_stopped_and_killed_and_passes(tmp_path):
    assessment = assess(tmp_path, Store(has_founder=True), "--nemesis", "assess,odd-member")
    part = assessment.get_part("odd-member")
    assert (assessment.exit_code, assessment.rows["odd-member"].valid, list_mismatches(part)) == (0, True, [])
    stopped, killed = part.truth.absences
    assert (stopped.node, killed.node) == ("n3", "n3")
    assert stopped.to_s < killed.from_s < stopped.to_s + 5


@pytest.mark.costly
def test_one_that_founds_at_each_start_fails(tmp_path):
    assessment = assess(tmp_path, Store(has_founder=True, founds_once=False), "--nemesis", "assess,odd-member")
    row, part = assessment.rows["odd-member"], assessment.get_part("odd-member")
    assert (row.valid, row.not_recovered, part.truth.stuck) == (False, [part.results.names["n3"]], ["n3"])
