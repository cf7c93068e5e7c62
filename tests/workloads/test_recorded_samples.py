"""Recorded runs of the special-purpose workloads give the same verdict from arrays as op by op, as a folder and as a file."""

import sys
from pathlib import Path

import msgspec
import pytest

from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.history.formats import jsonl
from splitbrain.harness.history.history import History

sys.path.append(str(Path(__file__).resolve().parents[2] / "bench"))

from workload_histories import write_row

ROWS = (
    "bank", "counter", "watch", "log", "set", "total-queue", "ack-queue", "unique-ids", "echo", "monotonic", "long-fork", "predicate-g2",
    "causal-reverse",
)  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("row", ROWS)
def test_the_checker_decodes_only_a_sample(row, tmp_path, monkeypatch):
    for name in ("MIN_LONG_RUN_BYTES", "MIN_COLUMN_BYTES"):
        monkeypatch.setattr(jsonl, name, 0)
    for folder, valid in zip(write_row(row, 1500, tmp_path, broken_share=0.5), (True, False), strict=True):
        for path in (folder, folder / "history.jsonl"):
            case = read_case(path, CheckRequest())
            checker = make_checker(case.specs[0], CheckRequest())
            getattr(checker, "warm", id)(case.history)
            verdict = check_and_verify(checker, case.history, case.context)
            assert (verdict.valid, case.history.is_decoded) == (valid, False)
            plain = check_and_verify(checker, History(list(case.history.ops), case.history.header), case.context)
            assert msgspec.json.encode(verdict) == msgspec.json.encode(plain)
