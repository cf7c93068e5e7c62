"""Who accepts a finding still hears of anything else that is wrong with the system after its row."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.protocols.containers import SPLIT_TROUBLE
from splitbrain.harness.experiments.assessment import stage
from testkit.simulation import replication
from testkit.simulation.running import assess
from testkit.simulation.stores import Store

pytestmark = pytest.mark.costly
SPLIT = f"n1 and n2 {SPLIT_TROUBLE}"


def play_accepting(tmp_path, monkeypatch, store, failure, type_, change):
    """Play a row with its finding, and any loss, accepted. `change` turns the true system into those that a survey finds."""

    def inspect_selection(plan, original=stage.inspect_selection):
        report = original(plan)
        return replace(report, systems=change(*report.systems))

    monkeypatch.setattr(stage, "inspect_selection", inspect_selection)
    (tmp_path / "accept.toml").write_text("".join(f'accept."{each}: {failure} in db" = "we know"\n' for each in (type_, "lost-write")))
    row = assess(tmp_path, store, "--nemesis", f"assess,{failure}", "--rate", "10", "--accept", str(tmp_path / "accept.toml")).rows[failure]
    assert type_ in [finding.type for finding in row.findings if finding.accepted]
    return row


@pytest.mark.parametrize(
    ("change", "trouble"),
    [
        (lambda system: [replace(system, wrong=SPLIT)], ""),
        (lambda system: [replace(system, nodes=system.nodes[:1]), replace(system, nodes=system.nodes[1:])], ""),
        (lambda system: [replace(system, wrong=f"{SPLIT}; n3 is not replicating")], "not replicating"),
        (lambda system: [replace(system, wrong=SPLIT, nodes=system.nodes[:-1])], "no server is running"),
    ],
    ids=["only the split", "two systems", "a stuck replica", "a node has exited"],
)
def test_accepted_primaries_excuse_only_themselves(tmp_path, monkeypatch, change, trouble):
    monkeypatch.setattr(replication, "NEWS_LAG_S", 1000.0)
    row = play_accepting(tmp_path, monkeypatch, Store(steps_down=False), "primary-isolation", "two-primaries", change)
    assert row.valid == ("unknown" if trouble else True)
    assert [trouble in reason.headline for reason in row.reasons] == [True] * bool(trouble)


@pytest.mark.parametrize(("running", "valid"), [(3, True), (1, "unknown")])
def test_an_accepted_broken_node_does_not_excuse_another(tmp_path, monkeypatch, running, valid):
    def change(system):
        return [replace(system, nodes=system.nodes[:running])]

    assert play_accepting(tmp_path, monkeypatch, Store(rejoins=False), "replica-restart", "not-recovered", change).valid == valid
