"""The row `replica-absence` fails only a replica that cannot return, names the fix, and says what it has left untested."""

import pytest

import splitbrain as sb
from splitbrain.harness.core.errors import Unsupported
from testkit.simulation.running import assess
from testkit.simulation.stores import STUCK_LINE, Store
from testkit.simulation.target import SimulatedStore

ROW = "replica-absence"
FORGETFUL = Store(keeps_log=False, resyncs=False)


def play(folder, store, *words):
    return assess(folder, store, "--nemesis", f"assess,{ROW}", "--rate", "10", *words)


def read_printed(assessment):
    return " ".join(assessment.printed.split())


@pytest.mark.costly
def test_a_replica_without_its_log_fails_the_row(tmp_path):
    assessment = play(tmp_path, FORGETFUL)
    row, part = assessment.rows[ROW], assessment.get_part(ROW)
    assert (assessment.exit_code, row.valid) == (1, False)
    assert row.not_recovered == [part.results.names[node] for node in part.truth.stuck] != []
    assert STUCK_LINE in read_printed(assessment).partition("INVALID")[2]
    assert [fix.action for fix in part.results.fixes] == ["Set keeps_log"]
    assert [fix.action for fix in sb.check(part.folder).results.fixes] == ["Set keeps_log"]


@pytest.mark.costly
def test_the_printed_line_accepts_that(tmp_path):
    (line,) = [line for line in play(tmp_path / "found", FORGETFUL).printed.splitlines() if "accept." in line]
    accepted = tmp_path / "accept.toml"
    accepted.write_text(line[line.index("accept.") :])
    assert play(tmp_path / "accepted", FORGETFUL, "--accept", str(accepted)).exit_code == 0


@pytest.mark.costly
@pytest.mark.parametrize("shards", [pytest.param(1, marks=pytest.mark.costly), 2])
def test_a_replica_that_gets_a_snapshot_passes(tmp_path, shards):
    assessment = play(tmp_path, Store(keeps_log=False, shards=shards))
    assert (assessment.exit_code, assessment.rows[ROW].valid) == (0, True)
    assert assessment.rows[ROW].recovered_s is not None
    assert "was held" not in read_printed(assessment)


def test_a_log_that_is_kept_passes_and_the_verdict_names_its_holder(tmp_path):
    assessment = play(tmp_path, Store(resyncs=False))
    assert (assessment.exit_code, assessment.rows[ROW].valid) == (0, True)
    assert "held by keeps_log" in read_printed(assessment)


@pytest.mark.costly
def test_a_kept_log_is_not_blamed_for_a_replica_that_survives_no_restart(tmp_path):
    assessment = play(tmp_path, Store(rejoins=False))
    assert assessment.rows[ROW].valid is False
    assert assessment.get_part(ROW).results.fixes == []


@pytest.mark.costly
def test_a_system_that_refuses_is_not_played(tmp_path, monkeypatch):
    async def refuse(self, access):
        raise Unsupported("only a superuser may")

    monkeypatch.setattr(SimulatedStore, "recycle_log", refuse)
    assessment = assess(tmp_path, FORGETFUL, "--nemesis", f"assess,replica-restart,{ROW}")
    assert (assessment.exit_code, list(assessment.rows)) == (0, ["replica-restart"])
    assert f"{ROW} (only a superuser may)" in read_printed(assessment)


@pytest.mark.costly
@pytest.mark.parametrize("outcome", [None, pytest.param(sb.Definite("connection refused"), marks=pytest.mark.costly)])
def test_recycling_without_proof_is_unknown(tmp_path, monkeypatch, outcome):
    async def fail(self, access):
        if outcome is not None:
            raise outcome

    monkeypatch.setattr(SimulatedStore, "recycle_log", fail)
    assert play(tmp_path, FORGETFUL).rows[ROW].valid == "unknown"


@pytest.mark.costly
def test_a_target_without_the_hook_does_not_get_the_row(tmp_path, monkeypatch):
    monkeypatch.delattr(SimulatedStore, "recycle_log")
    assessment = assess(tmp_path, FORGETFUL, "--nemesis", f"assess,replica-restart,{ROW}")
    assert list(assessment.rows) == ["replica-restart"]
    assert f"{ROW} (its target cannot make a primary recycle its log)" in read_printed(assessment)
