"""The fault table of `splitbrain doctor` covers every registered fault, and the local cluster is really probed."""

import io

import pytest
from rich.console import Console

from splitbrain.harness.by_hand.probing import Probed, probe_clusters, rows
from splitbrain.harness.cli import doctor_faults
from splitbrain.harness.cli.app import main
from splitbrain.harness.plane import Mechanism
from splitbrain.harness.registry import find, names

pytestmark = pytest.mark.cluster

HALF = Probed(
    {"links": Mechanism("links", "nft"), "clock": Mechanism("clock", works=False, why="ptrace is forbidden", mend="add SYS_PTRACE")}
)
NONE = Probed({}, "no Engine answers", "start Docker")


def test_every_fault_has_a_mechanism_or_a_reason_with_its_mend_on_every_cluster():
    found = {row.fault: row.cells for row in rows({"half": HALF, "none": NONE})}
    assert sorted(found) == names("faults")
    assert found["partition"] == {"half": (True, "nft"), "none": (False, "no Engine answers; to fix it: start Docker")}
    assert found["clock"]["half"] == (False, "ptrace is forbidden; to fix it: add SYS_PTRACE")
    assert found["pause"]["half"] == (False, "this cluster cannot make it")


def test_a_reason_stands_once_below_the_table(monkeypatch):
    monkeypatch.setattr("splitbrain.harness.by_hand.probing.probe_clusters", lambda clusters: {"half": HALF, "none": NONE})
    console = Console(width=120, record=True, file=io.StringIO())
    doctor_faults.print_faults(console, ["half", "none"])
    shown = console.export_text()
    assert shown.count("no Engine answers; to fix it: start Docker") == 1 and "partition" in shown and "nft" in shown


def test_the_local_cluster_is_asked_by_trying():
    answer = probe_clusters(["local"])["local"]
    assert answer.why == "" and answer.mechanisms["process"].works
    assert {find("faults", name).effect for name in ("kill", "restart")} <= set(answer.mechanisms)


def test_a_cluster_that_is_none_is_a_sentence(capsys):
    assert main(["doctor", "--cluster", "moon"]) == 254
    assert "there is no cluster 'moon'" in capsys.readouterr().err
