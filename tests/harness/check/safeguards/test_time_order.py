"""No verdict rests on an order of lines that the file's own times deny."""

import json
import random

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest


def call(process, f, value, start, end):
    invoke = {"process": process, "type": "invoke", "f": f, "value": None if f == "read" else value, "time": start}
    return [invoke, invoke | {"type": "ok", "value": value, "time": end}]


@pytest.fixture
def check(tmp_path):
    def check_lines(lines, numbered=True, **request):
        ops = (op | {"index": index} if numbered else op for index, op in enumerate(lines))
        (tmp_path / "h.jsonl").write_text("".join(json.dumps(op) + "\n" for op in ops))
        return check_path(tmp_path / "h.jsonl", CheckRequest(**request))

    return check_lines


FIRST = call(0, "write", 1, 0, 10)
CORRECT = [*FIRST, *call(0, "write", 2, 20, 90), *call(1, "read", 1, 30, 40)]
STALE = [*FIRST, *call(1, "read", 1, 50, 60), *call(0, "write", 2, 20, 30), *call(0, "read", 2, 500, 600)]


@pytest.mark.parametrize("numbered", [False, True])
@pytest.mark.parametrize(("lines", "by_times"), [(CORRECT, True), (STALE, False)])
def test_verdicts_that_differ_are_unknown_until_the_user_chooses(check, lines, by_times, numbered):
    results = check(lines, numbered)
    assert results.valid == "unknown" and not results.anomalies and "--order times" in results.reason
    assert check(lines, numbered, order="times").valid is by_times
    assert check(lines, numbered, order="lines").valid is not by_times


def test_rejected_file_can_be_sorted(check):
    lines = [*call(0, "read", 1, 500, 600), *call(1, "write", 1, 100, 200)]
    assert "--order times" in check(lines, numbered=False).error
    assert check(lines, numbered=False, order="times").valid is True


def test_only_the_real_one_of_two_violations_is_shown(check):
    results = check([*CORRECT, *call(2, "write", 3, 92, 95), *call(2, "read", 2, 100, 110)])
    assert results.valid is False and 9 in results.anomalies[0].ops and "sorted by time" in results.warnings[0]


def test_slight_disorder_keeps_the_finding_and_its_numbers(check):
    lines = [*FIRST, *call(1, "read", 1, 9, 15), *call(0, "write", 2, 20, 30), *call(1, "read", 1, 40, 50)]
    assert check(lines).anomalies == check(lines, order="lines").anomalies != []


@pytest.mark.parametrize("ends", [(None, None), (10, 20)], ids=["missing", "copied"])
def test_completions_without_a_time_of_their_own_contradict_nothing(check, ends):
    read, write = call(0, "read", 1, 10, ends[0]), call(1, "write", 1, 20, ends[1])
    assert check([read[0], *write, read[1]]).valid is True


@pytest.mark.slow
@pytest.mark.parametrize("tick", [1, 20])
def test_correct_register_is_never_blamed_for_concatenated_logs(check, tick):
    for seed in range(10):
        rng, logs, value = random.Random(seed), [[], [], []], None
        for step in range(1, 20):
            process, f = rng.randrange(3), rng.choice(["read", "write"])
            value = step if f == "write" else value
            logs[process] += call(process, f, value, 10 * step // tick, (10 * step + 5) // tick)
        assert check([op for log in logs for op in log]).valid is not False, seed
