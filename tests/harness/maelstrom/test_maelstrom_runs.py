"""Maelstrom's stored runs are checked against the model that their workload promises."""

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.history.read import read_history
from splitbrain.harness.history.write import write_history
from tests.checkers.histories_eventual import FINAL, PAUSE, add, read, write_edn

STALE_COUNTER = [add(0, 2), read(1, 0), read(1, 2, FINAL), read(0, 2, FINAL)]
STALE_SET = [add(0, 2), read(1, "[]"), read(1, "[2]", PAUSE), read(0, "[2]")]
STALE_TXN = [(0, "txn", "[[:w 1 5]]", "[[:w 1 5]]"), (1, "txn", "[[:r 1 nil]]", "[[:r 1 nil]]"), (0, "txn", "[[:r 1 nil]]", "[[:r 1 5]]")]


def check_file(path, **more):
    return check_path(path, CheckRequest(**more))


def write_log(folder, workload, models="[:strict-serializable]"):
    options = f'{{:args []\n :db\n #object[maelstrom.db$db 0x1 "db"]\n :workload :{workload}\n :consistency-models {models}\n :rate 5}}\n'
    (folder / "jepsen.log").write_text(f"2024-03-01 10:00:00,000{{GMT}}\tINFO\t[jepsen test runner] jepsen.core: Running test:\n{options}")


@pytest.mark.parametrize(("answer", "valid"), [('"hi"', True), ('"ho"', False), ("nil", False)])
def test_echo_field_of_reply_is_checked(tmp_path, answer, valid):
    path = write_edn(tmp_path / "h.edn", [(0, "echo", '"hi"', f'{{:type "echo_ok", :in_reply_to 1, :echo {answer}}}')])
    assert check_file(path).valid is valid


@pytest.mark.parametrize(("last", "valid"), [("[40]", True), ("nil", False)])
def test_a_broadcast_is_an_eventual_set(tmp_path, last, valid):
    path = write_edn(tmp_path / "h.edn", [(0, "broadcast", 40, 40), read(1, "nil"), read(1, last, FINAL), read(0, "[40]", FINAL)])
    results = check_file(path)
    assert (results.valid, results.expected) == (valid, "eventual-consistency")
    assert check_file(path, consistency="linearizable").valid is False
    write_history(read_history(path), tmp_path / "h.json")
    assert check_file(tmp_path / "h.json").valid is valid


@pytest.mark.parametrize(
    ("workload", "calls", "models"),
    [
        ("g-counter", STALE_COUNTER, "[:strict-serializable]"),
        ("pn-counter", STALE_COUNTER, "[:strict-serializable]"),
        ("g-set", STALE_SET, "[:strict-serializable]"),
        ("txn-rw-register", STALE_TXN, "(:read-committed)"),
    ],
)
def test_model_is_read_from_jepsen_log(tmp_path, workload, calls, models):
    path = write_edn(tmp_path / "history.edn", calls)
    assert check_file(path).valid is False
    write_log(tmp_path, workload, models)
    assert check_file(path).valid is check_file(tmp_path).valid is True
    assert check_file(path, consistency="strict-serializable").valid is False
    write_history(read_history(tmp_path), tmp_path / "copy.edn")
    assert check_file(tmp_path / "copy.edn").valid is True


def test_without_log_workload_is_read_from_folder_name(tmp_path):
    path = write_edn(tmp_path / "g-counter" / "20240301T100000.000Z" / "history.edn", STALE_COUNTER)
    assert check_file(path).valid is False  # any Jepsen test may have this name
    path.with_name("results.edn").write_text("{:net {:all {:msg-count 8, :msgs-per-op 2.0}}}")
    assert check_file(path).valid is True


def test_a_stored_kafka_run_with_a_crashed_client(tmp_path):
    calls = [
        (0, "assign", '["3"]', '["3"]'),
        (1, "send", '[[:send "3" 1]]', '[[:send "3" [0 1]]]'),
        (0, "poll", "[[:poll]]", '[[:poll {"3" [[0 1]], "4" nil}]]'),
        (1, "crash", "nil", "nil"),
    ]
    path = write_edn(tmp_path / "h.edn", calls)
    path.write_text(path.read_text().replace(":ok, :process 1, :f :crash", ":info, :process 1, :f :crash"))
    assert check_file(path).valid is True
