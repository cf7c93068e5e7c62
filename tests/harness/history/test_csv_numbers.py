"""Numbers in a table, as spreadsheets of different countries write them."""

import pytest

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.read import read_history


def read_table(folder, delimiter, times, process="3", value="7"):
    rows = [
        ["time", "process", "type", "f", "value"],
        *([time, process, type_, "write", value] for time, type_ in zip(times, ("invoke", "ok"))),
    ]
    path = folder / "h.csv"
    path.write_text("".join(delimiter.join(f'"{cell}"' if delimiter in cell else cell for cell in row) + "\n" for row in rows))
    return read_history(path).ops


@pytest.mark.parametrize(
    ("delimiter", "times", "nanoseconds"),
    [
        (";", ["0,5", "12,25"], [500_000_000, 12_250_000_000]),
        (";", ["1,125", "2"], [1_125_000_000, 2_000_000_000]),
        (";", ["999,5", "1.000,5"], [999_500_000_000, 1_000_500_000_000]),
        (";", ["999,5", "1\u202f000,5"], [999_500_000_000, 1_000_500_000_000]),
        (";", ["900", "1.200.000"], [900, 1_200_000]),
        ("\t", ["0,125", "1,250"], [125_000_000, 1_250_000_000]),
        (",", ["0,5", "1,5"], [500_000_000, 1_500_000_000]),
        (",", ["900", "1,200,000"], [900, 1_200_000]),
        (",", ["1.5", "2"], [1_500_000_000, 2_000_000_000]),
    ],
)
def test_times_are_read_with_the_separator_that_fits_all(tmp_path, delimiter, times, nanoseconds):
    assert [op.time for op in read_table(tmp_path, delimiter, times)] == nanoseconds


@pytest.mark.parametrize(("delimiter", "times"), [("\t", ["1,250", "2,500"]), (";", ["1,5", "2.5"])])
def test_ambiguous_comma_is_rejected(tmp_path, delimiter, times):
    with pytest.raises(HistoryError, match="comma"):
        read_table(tmp_path, delimiter, times)


def test_whole_numbers_may_have_a_decimal_comma(tmp_path):
    op = read_table(tmp_path, ";", ["1", "2"], "3,0", "7,00")[0]
    assert (op.process, op.value) == (3, 7)


@pytest.mark.parametrize(
    ("delimiter", "time", "value", "meant"),
    [(";", "0,5", "3.000", 3000), (";", "0.5", "3.125", 3.125), (",", "0.5", "3,000", 3000), ("\t", "0.5", "3\u00a0000", 3000)],
)
def test_values_may_have_separators_of_thousands(tmp_path, delimiter, time, value, meant):
    assert read_table(tmp_path, delimiter, [time, "2"], value=value)[0].value == meant


@pytest.mark.parametrize(
    ("delimiter", "time", "value", "meant"),
    [
        (";", "1", "1,250", 1.25),
        ("\t", "0,5", "1,250", 1.25),
        ("\t", "1", "1,25", 1.25),
        (";", "1", "-1.234,5", -1234.5),
        (",", "1", "1.250", 1.25),
    ],
)
def test_values_may_have_either_decimal_mark(tmp_path, delimiter, time, value, meant):
    assert read_table(tmp_path, delimiter, [time, "2"], value=value)[0].value == meant


@pytest.mark.parametrize(
    ("delimiter", "time", "value"), [("\t", "1", "1,250"), (",", "1", "1,250"), (";", "1", "1.250"), ("\t", "0,5", "1.250")]
)
def test_a_value_with_two_readings_is_rejected(tmp_path, delimiter, time, value):
    with pytest.raises(HistoryError, match=f"line 2: the .* in {value} may be a decimal .* or a thousands separator"):
        read_table(tmp_path, delimiter, [time, "2"], value=value)
