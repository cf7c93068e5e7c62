"""A run's history.txt and jepsen.log get the verdict of its history.edn, or say what they lack."""

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from tests.checkers.histories_eventual import FINAL, add, read, write_edn

LOG_PREFIX = b"2024-05-01 10:00:00,001{GMT}\tINFO\t[jepsen worker 0] jepsen.util: "


def print_calls(calls):
    return [f"{p}\t:{type_}\t:{f}\t{value}\n" for p, f, asked, given, *_ in calls for type_, value in (("invoke", asked), ("ok", given))]


def check_printed(folder, lines, **request):
    (folder / "history.txt").write_text("".join(lines))
    return check_path(folder / "history.txt", CheckRequest(**request))


@pytest.mark.slow
@pytest.mark.parametrize("overlap", [False, True])
@pytest.mark.parametrize("consistency", ["eventual", "read-your-writes"])
@pytest.mark.parametrize(("first", "second"), [("[1]", "[2]"), ("[1]", "[1 2]"), (1, 2), (1, 3), ("[1 2]", "[1 2]"), (3, 3)])
def test_replicas_that_differ_in_the_end_are_never_valid(tmp_path, first, second, consistency, overlap):
    calls = [add(0, 1), add(1, 2), read(0, first, FINAL), read(1, second, FINAL)]
    marked = check_path(write_edn(tmp_path / "history.edn", calls), CheckRequest(consistency=consistency))
    lines = print_calls(calls)
    if overlap:
        lines[5:7] = lines[6], lines[5]
    printed = check_printed(tmp_path, lines, consistency=consistency)
    assert marked.valid is (first == second)
    assert printed.valid is marked.valid or (first != second and "lacks the marks `:final? true`" in printed.reason)


def test_file_that_ends_before_the_final_reads_shows_no_loss(tmp_path):
    lines = print_calls([add(0, 1), read(0, "[1]"), read(1, "[]")])
    assert "may only be stale" in check_printed(tmp_path, lines, consistency="eventual").reason


def test_consumer_may_have_been_told_to_seek(tmp_path):
    assign, poll = (0, "assign", "[3]", "[3]"), (0, "poll", "[[:poll]]", "[[:poll {3 [[0 1]]}]]")
    before = [(1, "send", "[[:send 3 1]]", "[[:send 3 [0 1]]]"), assign, poll]
    assert "lacks the fields :seek-to-beginning?" in check_printed(tmp_path, print_calls([*before, assign, poll])).reason
    assert check_printed(tmp_path, print_calls([*before, poll])).valid is False


def test_causal_register_lacks_its_links(tmp_path):
    lines = print_calls([(0, "read-init", "nil", 0), (0, "write", 1, 1), read(0, 1)])
    assert "lacks the fields :position and :link" in check_printed(tmp_path, lines).reason


@pytest.mark.parametrize(
    ("line", "error"),
    [
        (b"done", ""),
        (LOG_PREFIX + b"1\t:invoke\t:read\tnil\n" + LOG_PREFIX + b"1\t:fail\t:read\tnil\tZeit\xfcberschreitung", ""),
        (LOG_PREFIX + b':nemesis\t:info\t:kill\t"\xe9"', ""),
        (LOG_PREFIX + b'1\t:invoke\t:write\t"\xe9"', "line 6: not an operation: byte 0xe9 is not UTF-8"),
        (LOG_PREFIX + b"1\t:invoke\t:write", "line 6: not an operation: '1"),
    ],
)
def test_only_values_must_be_utf8(tmp_path, line, error):
    ops = b"".join(LOG_PREFIX + text.encode() for text in print_calls([(0, "write", 1, 1), read(0, 1)]))
    (tmp_path / "jepsen.log").write_bytes(ops + b"Everything looks good! \xa9\xa5\n" + line + b"\n")
    results = check_path(tmp_path / "jepsen.log", CheckRequest())
    assert error in results.error and results.valid is (None if error else True)
