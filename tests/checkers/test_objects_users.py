"""Users' own models: the example works from Python and from the command line, and errors in a model name the operation and the line."""

from pathlib import Path

import msgspec
import pytest

from splitbrain.checkers.objects import Linearizable
from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.errors import UsageError
from tests.checkers.object_examples import check, get_only_anomaly, history

TICKETS = Path(__file__).resolve().parents[2] / "examples" / "tickets.py"
TAKEN = "0 invoke take\n1 invoke take\n0 ok take 1\n1 ok take 2\n0 invoke give 1\n0 ok give 1\n2 invoke take\n2 ok take 2"


def test_user_model_gets_the_same_messages_as_builtin_ones():
    anomaly = get_only_anomaly(check(TAKEN, f"{TICKETS}:Tickets"))
    assert "leaves a Tickets that is (1, 3), but the operation is not valid in that state" in anomaly.message
    assert check(TAKEN.replace("ok take 2", "ok take 1").replace("1 ok take 1", "1 ok take 3"), f"{TICKETS}:Tickets").valid is True


def test_a_users_model_from_the_command_line(tmp_path):
    path = tmp_path / "history.jsonl"
    lines = [msgspec.json.encode(op) for op in history(TAKEN).ops]
    path.write_bytes(b"\n".join(lines))
    results = check_path(path, CheckRequest(as_model=f"{TICKETS}:Tickets"))
    assert results.valid is False and results.anomalies[0].type == "nonlinearizable"


BROKEN = {
    "raises": ("return [state[act.argument]]", "step raised TypeError", "(line 6)"),
    "nonsense": ("return 7", "step returned 7, not a list of states", ""),
    "changes": ("state.append(1)\n        return [state]", "step modified its state argument", ""),
    "unhashable": ("return [Unhashable()]", "a state cannot be compared with others", ""),
}


@pytest.mark.parametrize("name", BROKEN)
def test_a_users_model_that_fails_is_named_with_the_op(name, tmp_path):
    body, error, line = BROKEN[name]
    path = tmp_path / "broken.py"
    path.write_text(f"class Broken:\n    initial = []\n    fs = ()\n\n    def step(self, state, act):\n        {body}\n\n\n{UNHASHABLE}")
    with pytest.raises(UsageError) as raised:
        check("0 invoke go\n0 ok go", f"{path}:Broken")
    text = str(raised.value)
    assert f"the model {path}:Broken on process 0: go" in text and error in text and line in text


UNHASHABLE = "class Unhashable:\n    __hash__ = None\n"


def test_user_model_that_cannot_be_created_is_a_usage_error(tmp_path):
    path = tmp_path / "broken.py"
    path.write_text("class Broken:\n    def __init__(self):\n        1 / 0\n\n    def step(self, state, act):\n        return []\n")
    with pytest.raises(UsageError) as raised:
        Linearizable(f"{path}:Broken")
    assert "cannot be created: ZeroDivisionError" in str(raised.value) and "(line 3)" in str(raised.value)
    path.write_text("class Broken:\n    def step(self, state, act):\n        return []\n")
    with pytest.raises(UsageError) as raised:
        Linearizable(f"{path}:Broken")
    assert "has no `initial`" in str(raised.value)
