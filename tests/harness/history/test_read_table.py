"""Histories as spreadsheets and data frames save them."""

import csv
import io
import json
import zipfile

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.formats import detect_format
from splitbrain.harness.history.read import read_history
from tests.harness.history.history_samples import EXPECTED_OPS, JSONL, STALE, to_json_lines, to_rows, write_history_file

NAMES = ["index", "time", "process", "type", "f", "value"]


def table(cells=json.dumps, delimiter=",", names=NAMES, above=""):
    """Format the sample operations as a table. `cells` formats the lists in the column `value`."""
    file = io.StringIO()
    writer = csv.writer(file, delimiter=delimiter)
    writer.writerow(names)
    for row in EXPECTED_OPS:
        writer.writerow([*row[:5], "" if row[5] is None else cells(row[5])])
    return above + file.getvalue()


def edn(value):
    return "nil" if value is None else f"[{' '.join(map(edn, value))}]" if isinstance(value, list) else str(value)


@pytest.mark.parametrize(
    "text",
    [
        table(),
        table(str),  # as Python prints lists
        table(edn),
        table(delimiter=";"),
        table(delimiter="\t"),
        table(names=["Index", " TIME", "Process ", "Type", "F", "Value"]),
        table(above="sep=,\nThe run of Tuesday,,,,,\n\n"),
        table().replace("\r\n", "\r\n,,,,,\r\n"),
        table().replace("0,5,0,", "0.0,5.0,0.0,"),
    ],
)
def test_table_variants_give_same_ops(tmp_path, text):
    for data in (text.encode(), b"\xef\xbb\xbf" + text.encode(), text.encode("utf-16")):
        history = read_history(write_history_file(tmp_path, data))
        assert to_rows(history) == EXPECTED_OPS and history.notes == []
    assert detect_format(text.encode()) == "csv"


def test_whole_floats_are_read_as_integers(tmp_path):
    """A data frame turns the column 1, null, 2 into 1.0, null, 2.0, but leaves numbers in lists alone."""
    text = "process,type,f,value\n0,invoke,write,1.0\n0,ok,write,1.0\n"
    text += '0,invoke,cas,"[1, 2]"\n0,ok,cas,"[1, 2]"\n1,invoke,read,\n1,ok,read,2.0\n'
    assert check_path(write_history_file(tmp_path, text), CheckRequest()).valid is True
    assert check_path(write_history_file(tmp_path, text.replace("read,2.0", "read,1.0")), CheckRequest()).valid is False


def test_missing_times_become_zero(tmp_path):
    text = "time,process,type,f,value\nnan,0,invoke,write,1\n#,0,ok,write,1\n"
    assert [op.time for op in read_history(write_history_file(tmp_path, text.replace("#", "N/A"))).ops] == [0, 0]
    with pytest.raises(HistoryError, match="time '#'"):
        read_history(write_history_file(tmp_path, text))


def test_truncated_last_row_is_dropped(tmp_path):
    whole = table()
    last = whole.rindex("6,14")
    for end in set(range(last + 1, len(whole) - 3)) - {whole.rindex("txn,") + 4}:  # there the row looks whole, with an empty cell
        cut = read_history(write_history_file(tmp_path, whole[:end]))
        assert to_rows(cut) == EXPECTED_OPS[:6] and cut.notes == ["the last line (8) is incomplete and was dropped"], whole[last:end]
    numbers = "process,type,f,value\n0,invoke,write,12\n0,ok,write,12\n1,invoke,read,\n1,ok,read,1"
    assert len(read_history(write_history_file(tmp_path, numbers))) == 3
    with pytest.raises(HistoryError, match="line 3: not an operation"):
        read_history(write_history_file(tmp_path, whole.replace('""r"", 1, null]]"', '""r"", 1, null]]', 1)))


@pytest.mark.parametrize(
    ("old", "new", "says"),
    [
        ("5,13,3,invoke", "5,13,3,", "line 7: not an operation: it has no type"),
        ("5,13,3,", "Total,13,3,", "line 7: not an operation"),
        ('"[[""r"", 1, null]]"', "1.23457E+19", "line 3: .* a spreadsheet rounded"),
    ],
)
def test_invalid_rows_are_rejected(tmp_path, old, new, says):
    with pytest.raises(HistoryError, match=says):
        read_history(write_history_file(tmp_path, table().replace(old, new, 1)))


def test_workbook_is_rejected_with_hint(tmp_path):
    with zipfile.ZipFile(tmp_path / "h.xlsx", "w") as file:
        file.writestr("[Content_Types].xml", "")
        file.writestr("xl/workbook.xml", "")
    with pytest.raises(HistoryError, match=r"is a spreadsheet.*\n.*save it as CSV"):
        read_history(tmp_path / "h.xlsx")


def test_op_names_are_normalized_for_checking(tmp_path):
    text = to_json_lines(*STALE)
    for odd in (text.replace('"write"', '"WRITE"').replace('"read"', '"Read"'), text.replace('"read"', '":read"')):
        assert check_path(write_history_file(tmp_path, odd), CheckRequest()).valid is False
        assert check_path(write_history_file(tmp_path, odd), CheckRequest(as_model="register")).valid is False
        assert [op.f for op in read_history(write_history_file(tmp_path, odd)).ops] != [
            op[2] for op in STALE
        ]  # reading alone keeps the spelling


def test_ops_without_f_give_clear_error(tmp_path):
    text = JSONL.replace('"f":"txn",', "").replace('"f":"kill",', "").replace("append", "put").replace('"r"', '"got"')
    assert "have no function name" in check_path(write_history_file(tmp_path, text), CheckRequest()).error
