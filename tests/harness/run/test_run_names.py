"""Runs are named after their target, and progress messages show keys without the run's prefix."""

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.run.progress.stale_read_detector import StaleReadDetector
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.runs import choose_run_label, create_run_folder, find_stored_run


class Named:
    name = "shop"


class Inheriting(Named):
    pass


class OddName:
    name = "../my db"


@pytest.mark.parametrize(
    ("given", "target", "label"),
    [
        ("etcd", Named(), "etcd"),
        ("x/target.py", Named(), "shop"),
        ("x/mydb.py:Named", Named(), "shop"),
        ("x/target.py", Inheriting(), "shop"),
        ("x/mydb.py", Inheriting(), "mydb"),
        ("x/mydb.py", OddName(), ".._my_db"),
        ("x/target.py", None, "target"),
    ],
)
def test_run_label(given, target, label):
    assert choose_run_label(Plan(given), target) == label


def test_run_folder_is_named_after_the_target(tmp_path):
    file = tmp_path / "target.py"
    file.write_text("import splitbrain\n\nclass Shop(splitbrain.Target):\n    name = 'shop'\n")
    assert create_run_folder(tmp_path / "store", Plan(str(file)), "abc123", Named()).name.endswith("-shop-abc123")


def test_empty_store_hint_says_how_to_create_a_run(tmp_path):
    with pytest.raises(UsageError, match="no runs yet: create some with `splitbrain demo`"):
        find_stored_run(tmp_path, "latest")


def test_stale_read_shows_key_without_run_prefix():
    detector = StaleReadDetector()
    detector.key_prefix = "abc123-"
    steps = [
        ("invoke", "write", 1),
        ("ok", "write", 1),
        ("invoke", "write", 2),
        ("ok", "write", 2),
        ("invoke", "read", None),
        ("ok", "read", 1),
    ]
    for index, (type_, f, value) in enumerate(steps):
        detector.observe(Op(index, 0, 0, type_, f, {"key": "abc123-r7", "value": value}))
    assert detector.first == "0.0 s: a read of r7 returned 1, which had been overwritten"
