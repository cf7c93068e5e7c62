"""The shipped findings: the risky run and the control of each are valid commands in this version, and they differ."""

import pytest

from splitbrain.harness.check.known.findings import SIDES, read_findings
from splitbrain.harness.cli.app import main
from splitbrain.harness.cli.commands import run_command
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.run.planning.setup import set_up

FINDINGS = {finding.name: finding for finding in read_findings(find("findings", "shipped"))}


@pytest.mark.parametrize("name", FINDINGS)
def test_finding_has_two_valid_and_different_runs(name, monkeypatch):
    finding, plans = FINDINGS[name], []

    def keep(given, explicit):
        plans.append(run_command.plan_from_options(given, explicit))
        return 0

    monkeypatch.setattr(run_command, "run_command", keep)
    for side in SIDES:
        assert main(["run", *finding.words(side), "--seed", "1"]) == 0
        plan = plans[-1]
        plan = set_up(plan).plan  # refuses what does not exist or fit
        assert plan.time_limit <= 120 and (plan.cluster == "docker" or plan.target == "quorum_store")
    assert finding.source and finding.finds and plans[0] != plans[1]
    assert not (finding.stop and "lost-write" in finding.finds), "a loss shows only in the final reads"
