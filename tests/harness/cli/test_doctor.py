"""The fault table of `splitbrain doctor` covers every registered fault, and the local cluster is really probed."""

import io

import pytest
from rich.console import Console

from splitbrain.harness.cli import doctor_faults
from splitbrain.harness.cli.app import main
from splitbrain.harness.cli.diagnostics.probing import ProbeResult, build_support_rows, probe_clusters
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.settings.registry import find, list_registered

pytestmark = pytest.mark.cluster

PARTLY_WORKING = ProbeResult(
    {"links": Mechanism("links", "nft"), "clock": Mechanism("clock", works=False, why="ptrace is forbidden", mend="add SYS_PTRACE")}
)
UNAVAILABLE = ProbeResult({}, "no Engine answers", "start Docker")


def test_every_fault_has_a_mechanism_or_a_reason_and_fix_on_every_cluster():
    found = {row.fault: row.cells for row in build_support_rows({"half": PARTLY_WORKING, "none": UNAVAILABLE})}
    assert sorted(found) == list_registered("faults")
    assert found["partition"] == {"half": (True, "nft"), "none": (False, "no Engine answers; to fix it: start Docker")}
    assert found["clock"]["half"] == (False, "ptrace is forbidden; to fix it: add SYS_PTRACE")
    assert found["pause"]["half"] == (False, "not supported by this cluster")


def test_each_reason_is_printed_once(monkeypatch):
    monkeypatch.setattr(
        "splitbrain.harness.cli.diagnostics.probing.probe_clusters", lambda clusters: {"half": PARTLY_WORKING, "none": UNAVAILABLE}
    )
    console = Console(width=120, record=True, file=io.StringIO())
    doctor_faults.print_faults(console, ["half", "none"])
    shown = console.export_text()
    assert shown.count("no Engine answers; to fix it: start Docker") == 1 and "partition" in shown and "nft" in shown


@pytest.mark.slow
def test_local_cluster_is_probed():
    answer = probe_clusters(["local"])["local"]
    assert answer.why == "" and answer.mechanisms["process"].works
    assert {find("faults", name).effect for name in ("kill", "restart")} <= set(answer.mechanisms)


def test_unknown_cluster_is_a_usage_error(capsys):
    assert main(["doctor", "--cluster", "moon"]) == 254
    assert "unknown cluster 'moon'" in capsys.readouterr().err
