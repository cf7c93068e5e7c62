"""An operation that fails because of a bug in the user's client says where the bug is."""

import runpy
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.op import INVOKE, Op
from splitbrain.harness.core.util import user_code
from splitbrain.harness.run.workers.client_worker import ClientWorker


@pytest.mark.parametrize(
    ("body", "error"),
    [("elemnt", "NameError: name 'elemnt' is not defined (db.py, line 2, in add)"), ("raise OSError('reset')", "OSError: reset")],
)
def test_only_a_programming_error_is_located(tmp_path, monkeypatch, body, error):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(user_code, "_folders", {f"{tmp_path}/"})
    (tmp_path / "db.py").write_text(f"def add(client, op):\n    {body}\n")
    workload = SimpleNamespace(read_only=frozenset(), apply=runpy.run_path(f"{tmp_path}/db.py")["add"])
    worker = ClientWorker(workload, lambda node: SimpleNamespace(open=lambda: None, close=lambda: None), "n1", blocking=True)
    assert worker.invoke(Op(0, 0, 0, INVOKE, "add", 1)).error == error
