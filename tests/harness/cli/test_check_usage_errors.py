"""Mistakes in the options or files given to `check` and `explain` are refused with a message and a hint, never misinterpreted."""

import json

import pytest

from splitbrain.checkers.monitors.checker import Queue
from splitbrain.checkers.objects.checker import Linearizable
from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.checkers.sequential import CausalRegister
from splitbrain.checkers.sessions import Sessions
from splitbrain.checkers.staleness import Staleness
from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import Budget, CheckRequest, read_case
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.cli.app import main
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.history.read import read_history


def write_ops(tmp_path, *ops, name="history.jsonl"):
    """Write a history of sequential operations, each given as (process, f, argument, result), and return its path."""
    lines = []
    for process, f, argument, result in ops:
        lines += [(process, "invoke", f, argument), (process, "ok", f, result)]
    path = tmp_path / name
    path.write_text("".join(json.dumps({"process": p, "type": t, "f": f, "value": v}) + "\n" for p, t, f, v in lines))
    return path


STALE = [(0, "write", 1, 1), (0, "write", 2, 2), (1, "read", None, 1)]


@pytest.mark.parametrize("made", [LinearizableRegister, Linearizable, Queue, CausalRegister, Sessions, Staleness])
@pytest.mark.parametrize(
    "option", [{"keyed": "zz"}, {"keyed": [1]}, {"failed_cas": "x"}, {"budget": -1}, {"budget": "x"}, {"budget": True}, {"budget": 1e9}]
)
def test_invalid_checker_option_value_is_refused(made, option):
    (name,) = option
    if name in made.options:
        with pytest.raises(UsageError, match=name):
            made(**option)


def test_counter_initial_value_must_be_a_number():
    with pytest.raises(UsageError, match="initial"):
        Linearizable("counter", initial="abc")


@pytest.mark.parametrize(
    ("budget", "cas", "said"),
    [
        (Budget(-1.0), "nothing", "--timeout"),
        (Budget(float("nan")), "nothing", "--timeout"),
        (Budget(float("inf")), "nothing", "--timeout"),
        (Budget(memory_mb=0), "nothing", "--memory"),
        (Budget(memory_mb=10**12), "nothing", "--memory"),
        (Budget(), "maybe", "--failed-cas"),
    ],
)
def test_invalid_budget_or_failed_cas_is_refused(budget, cas, said):
    from splitbrain.harness.cli.options import validate_request

    with pytest.raises(UsageError, match=said):
        validate_request(CheckRequest(budget=budget, failed_cas=cas))


def test_usage_error_is_one_json_object_per_path(tmp_path, capfdbinary):
    path = write_ops(tmp_path, *STALE)
    assert main(["check", str(path), str(path), "--json", "--consistency", "sortof"]) == 254
    objects = [json.loads(line) for line in capfdbinary.readouterr().out.splitlines()]
    assert [(one["path"], one["valid"]) for one in objects] == [(str(path), None)] * 2 and "sortof" in objects[0]["error"]


@pytest.mark.forks
def test_zero_timeout_gives_unknown_with_one_reason(tmp_path):
    results = check_path(write_ops(tmp_path, *STALE), CheckRequest(budget=Budget(0.0)))
    assert results.valid == "unknown" and results.reason.count("timed out after 0 s") == 1


@pytest.mark.parametrize(
    "arguments", [["--most", "0"], ["--most", "-1"], ["--out", "{dir}/x.jsonl"], ["--minimize", "--out", "{dir}/none/x.jsonl"]]
)
def test_explain_validates_its_options_first(tmp_path, capsys, arguments):
    path = write_ops(tmp_path, *STALE)
    assert main(["explain", str(path), *(word.format(dir=tmp_path) for word in arguments)]) == 254
    said = capsys.readouterr()
    assert said.out == "" and "hint:" in said.err and arguments[-2] in said.err.replace(str(tmp_path / "none"), "--out")


@pytest.mark.parametrize(
    ("ops", "model"),
    [
        ([(0, "increment", None, None), (0, "read", None, 1)], "counter-linearizable"),
        ([(0, "offer", 1, 1), (0, "poll", None, 1)], "queue"),
        ([(0, "insert", 1, 1), (0, "dequeue", None, 1)], "priority-queue"),
        ([(0, "insert", 1, True), (0, "remove", 1, True)], "set-object"),
        ([(0, "push", 1, 1), (0, "peek", None, 1)], "stack"),
        ([(0, "acquire", None, None)], ""),
        ([(0, "down", None, None), (0, "up", None, None)], ""),
        ([(0, "txn", [["r", "x", None]], [["r", "x", None]])], ""),
        ([(0, "enqueue", 1, 1), (0, "frob", 1, 1)], "queue"),  # the checker names the op that a queue has not
        ([(0, "frob", 1, 1)], ""),
    ],
)
def test_model_is_inferred_if_the_operations_fit_only_one(tmp_path, ops, model):
    assert infer_model(read_history(write_ops(tmp_path, *ops))) == model


@pytest.mark.parametrize(
    ("f", "said"),
    [
        ("acquire", "--as mutex | fenced-mutex | semaphore;"),
        ("peek", "--as queue | stack | priority-queue;"),
        ("down", "a model that must be named"),
        ("frob", "no model matches its operations (frob)"),
    ],
)
def test_ambiguous_model_error_lists_the_candidates(tmp_path, f, said):
    with pytest.raises(UsageError) as refused:
        read_case(write_ops(tmp_path, (0, f, None, None)), CheckRequest())
    assert said in str(refused.value) and "list models" in str(refused.value)


def test_misspelled_model_gets_a_suggestion(tmp_path):
    with pytest.raises(UsageError, match="unknown model 'regster'") as refused:
        read_case(write_ops(tmp_path, *STALE), CheckRequest(as_model="regster"))
    assert "did you mean register?" in str(refused.value)


def test_a_file_without_a_client_op_is_unknown_whatever_it_is(tmp_path):
    path = tmp_path / "nemesis.jsonl"
    path.write_text('{"process":"nemesis","type":"info","f":"start","value":null}\n')
    results = check_path(path, CheckRequest())
    assert results.valid == "unknown" and "no client op" in results.reason


def test_a_users_file_that_ends_the_process_is_refused(tmp_path):
    path, model = write_ops(tmp_path, *STALE), tmp_path / "ends.py"
    model.write_text("import sys\nsys.exit(1)\n")
    assert "SystemExit" in check_path(path, CheckRequest(as_model=f"{model}:M")).error
    model.write_text("import sys\nclass M:\n    initial = 0\n    def step(self, state, act):\n        sys.exit(3)\n")
    results = check_path(path, CheckRequest(as_model=f"{model}:M"))
    assert results.valid == "unknown" and "step raised SystemExit" in results.reason


def test_paths_that_are_not_histories_give_errors(tmp_path):
    prose, folder = tmp_path / "prose.txt", tmp_path / "folder"
    prose.write_text("hello world\n")
    folder.mkdir()
    assert "'hello' is not an operation" in check_path(prose, CheckRequest()).error
    assert f"{folder} is a folder without a history.jsonl" in check_path(folder, CheckRequest()).error


def test_list_does_not_treat_brackets_as_markup(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "200")
    assert main(["list", "checkers"]) == 0 and "[key, value]" in capsys.readouterr().out
    assert main(["list", "models"]) == 0 and "as  by" not in capsys.readouterr().out


def test_misspelled_command_gets_a_suggestion(capsys):
    assert main(["chek"]) == 254 and "Did you mean 'check'" in capsys.readouterr().err


def test_code_that_a_header_names_is_not_run(tmp_path):
    (tmp_path / "model.py").write_text(f"open({str(tmp_path / 'ran')!r}, 'w')\n")
    path = write_ops(tmp_path, *STALE)
    path.write_text(json.dumps({"splitbrain": 1, "model": f"{tmp_path}/model.py:Model"}) + "\n" + path.read_text())
    assert "its header names code" in check_path(path, CheckRequest()).error and not (tmp_path / "ran").exists()
    assert check_path(path, CheckRequest(as_model="register")).valid is False
