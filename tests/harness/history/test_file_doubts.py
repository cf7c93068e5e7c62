"""The fast and the general path agree where a cell or a line can be read only by comparing it with the others."""

import csv
import io
import random

import msgspec
import pytest

from tests.harness.history.both_paths import KINDS, ROUNDS, check_both_ways, generate_ops, make_all_large, read_both_ways


@pytest.fixture(autouse=True)
def all_are_large(monkeypatch):
    make_all_large(monkeypatch)


@pytest.mark.slow
def test_mixed_columns_and_ragged_rows_are_read_alike(tmp_path):
    cells = [
        "a",
        "7",
        "7.0",
        "1.1",
        "1.10",
        "11e-1",
        "1e5",
        "nan",
        "nil",
        "True",
        "true",
        ":a",
        '["7"]',
        "[7]",
        "0",
        "-0",
        "0.1000000000000000001",
    ]
    path, taken = tmp_path / "history", 0
    for seed in range(4 * ROUNDS):
        rng, text = random.Random(seed), io.StringIO()
        rows = [[n, "invoke", "put", rng.choice(cells), "n1", *rng.choices([[], [""], ["5"]], [30, 2, 1])[0]] for n in range(3)]
        csv.writer(text).writerows([["process", "type", "f", rng.choice(["value", "key"]), "node"], *rows])
        path.write_text(text.getvalue())
        taken += read_both_ways(path)
    assert taken > ROUNDS


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_times_that_contradict_the_lines_are_judged_alike(kind, tmp_path, monkeypatch):
    path, verdicts = tmp_path / "history", set()
    for seed in range(ROUNDS // 8):
        rng = random.Random(seed)
        convert = rng.choice([int, lambda time: time + 1_700_000_000 * 10**9, lambda time: time / 8 + 0.5])
        skews = {process: rng.randrange(8) for process in ("nemesis", *range(200))}
        ops = [op | {"time": convert(op["index"] + skews[op["process"]])} for op in generate_ops(rng, kind)]
        path.write_bytes(msgspec.json.Encoder().encode_lines(ops))
        verdicts.add(check_both_ways(path, monkeypatch)[0])
        check_both_ways(path, monkeypatch, order="times")
    assert len(verdicts) > 1


def test_init_before_transactions_is_skipped_alike(tmp_path, monkeypatch):
    steps = [("init", None, None), ("txn", [["append", 1, 5]], [["append", 1, 5]]), ("txn", [["r", 1, None]], [["r", 1, [5]]])]
    ops = [{"process": 0, "type": type_, "f": f, "value": value} for f, *values in steps for type_, value in zip(("invoke", "ok"), values)]
    (tmp_path / "history").write_bytes(msgspec.json.Encoder().encode_lines(ops))
    assert check_both_ways(tmp_path / "history", monkeypatch)[0] is True
