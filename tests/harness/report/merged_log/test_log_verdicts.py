"""A verdict on a log claims only what was checked, and shows the records that matter."""

import msgspec
import pytest

from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.advice import advise_on_unknown
from splitbrain.harness.report.example import describe_example
from splitbrain.harness.report.expectation import describe_expected
from splitbrain.harness.report.summary import build_summary_parts
from splitbrain.harness.store.results import Results


@pytest.mark.parametrize("model", ["linearizable", "strict-serializable", "strong-serializable", "serializable"])
def test_a_valid_log_is_not_said_to_have_a_model_that_forbids_stale_polls(model):
    results = Results(1, "run", True, expected=model, checkers={"log": {"valid": True}})
    for claim in (build_summary_parts(results)[0][1], describe_expected(results)):
        assert "izab" not in claim and "lost" in claim


def describe_loss(folder, polled):
    """Return the rows of a lost send of 50 at offset 150, and of a poll."""
    ops = [
        Op(0, 0, 0, "invoke", "send", [["send", "log1", 50]]),
        Op(1, 1, 0, "ok", "send", [["send", "log1", [150, 50]]]),
        Op(2, 2, 1, "invoke", "poll", [["poll"]]),
        Op(3, 3, 1, "ok", "poll", [["poll", polled]]),
    ]
    (folder / "plan.toml").touch()
    (folder / "history.jsonl").write_bytes(msgspec.json.Encoder().encode_lines([{}, *ops]))
    anomaly = Anomaly("lost-write", "lost", [0, 1, 2, 3], key="log1", witness={"key": "log1", "values": [50], "offsets": [], "ops": [0, 2]})
    return describe_example(anomaly, Results(1, str(folder), False))[1:3]


def test_the_example_of_a_lost_record_shows_the_gap(tmp_path):
    records = [[100 + value, value] for value in range(99) if value != 50]
    send, poll = describe_loss(tmp_path, {"log0": [[7, 777]], "log1": records})
    assert "offset 150" in send
    assert "49 at offset 149, 51 at offset 151" in poll
    assert "777" not in poll and "offset 120" not in poll


def test_the_example_of_a_lost_record_shows_what_took_its_offset(tmp_path):
    _, poll = describe_loss(tmp_path, {"log1": [[offset, 1000 + offset] for offset in range(300)]})
    assert "1150 at offset 150" in poll


@pytest.mark.parametrize(("polled", "shown"), [({}, "nothing"), ({"log1": [[None, 8]]}, "8"), ({"log1": "odd"}, "odd")])
def test_the_example_takes_any_poll(tmp_path, polled, shown):
    assert shown in describe_loss(tmp_path, polled)[1]


def test_clients_that_bypass_the_relay_are_not_told_to_run_longer():
    faults = {"clients": {"possible": True, "asked": 2, "in_place": 2, "exercised": 0}}
    advice = advise_on_unknown(Results(1, "run", "unknown", checkers={"coverage": {"valid": "unknown"}}, coverage={"faults": faults}))
    assert "advertise" in advice and "--time-limit" not in advice
