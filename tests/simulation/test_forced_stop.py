"""A primary that `docker stop` has to kill is a warning with its cause, and fails nothing by itself."""

import pytest

from splitbrain.harness.check.remedies.forced_stops import USE_EXEC
from splitbrain.harness.report.assessment.findings import tell_findings
from testkit.simulation.running import assess
from testkit.simulation.stores import Store


@pytest.mark.parametrize(("obeys_stop", "actions"), [(True, []), (False, [USE_EXEC])])
def test_a_shell_that_keeps_the_stop_signal_is_named(tmp_path, obeys_stop, actions):
    assessment = assess(tmp_path, Store(obeys_stop=obeys_stop), "--nemesis", "assess,primary-stop", "--rate", "20")
    warnings = [finding for finding in tell_findings(assessment.results) if not finding.fails]
    assert (assessment.exit_code, [fix.action for warning in warnings for fix in warning.fixes]) == (0, actions)
    assert all("bash" in fix.says for warning in warnings for fix in warning.fixes)
