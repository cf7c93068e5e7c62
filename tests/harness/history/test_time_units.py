"""Times that may be dates in another unit order a history, but do not decide whether a duration is too long."""

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest

# The read returns a value that was overwritten an hour before.
ROWS = ["0,invoke,write,1", "0,ok,write,1", "0,invoke,write,2", "0,ok,write,2", "1,invoke,read,", "1,ok,read,1"]
SECONDS = [0, 1, 2, 3, 3600, 3601]
DOUBTFUL_CLOCKS = {
    "a spreadsheet's dates": lambda seconds: f"{46027.375 + seconds / 86400:.6f}",
    "seconds since 1970": lambda seconds: 1_767_600_000 + seconds,
    "milliseconds since 1970": lambda seconds: (1_767_600_000 + seconds) * 10**3,
    "microseconds since 1970": lambda seconds: (1_767_600_000 + seconds) * 10**6,
}
CERTAIN_CLOCKS = {
    "dates": lambda seconds: f"2026-01-05 {9 + seconds // 3600:02}:00:{seconds % 60:02}.500",
    "seconds since the start": lambda seconds: seconds + 0.5,
    "seconds since 1970 with a fraction": lambda seconds: 1_767_600_000.5 + seconds,
    "nanoseconds since 1970": lambda seconds: (1_767_600_000 + seconds) * 10**9,
    "nanoseconds of a machine that has been up for half a day": lambda seconds: (46_027 + seconds) * 10**9,
}
BOUNDED = CheckRequest(as_model="staleness", options={"max_seconds": 60})


def write_table(folder, clock):
    rows = [f"{clock(seconds)},{row}\n" for seconds, row in zip(SECONDS, ROWS, strict=True)]
    (folder / "h.csv").write_text("".join(["time,process,type,f,value\n", *rows]))
    return folder / "h.csv"


@pytest.mark.parametrize("name", DOUBTFUL_CLOCKS)
def test_a_limit_on_a_duration_needs_a_certain_unit(tmp_path, name):
    path = write_table(tmp_path, DOUBTFUL_CLOCKS[name])
    for request in (BOUNDED, CheckRequest(max_outage="10s"), CheckRequest(max_latency="1s")):
        assert f"its times may be {name}" in check_path(path, request).error
    assert check_path(path, CheckRequest()).valid is False


@pytest.mark.parametrize("name", CERTAIN_CLOCKS)
def test_a_certain_unit_shows_the_stale_read(tmp_path, name):
    assert check_path(write_table(tmp_path, CERTAIN_CLOCKS[name]), BOUNDED).valid is False


def test_a_short_history_in_whole_nanoseconds_is_no_spreadsheet(tmp_path):
    path = write_table(tmp_path, lambda seconds: 46_027 * 10**9 + seconds * 50_000_000)
    assert check_path(path, BOUNDED).valid is False
