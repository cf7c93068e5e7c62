"""Different texts in a table stay different values, and no cell is dropped."""

import csv

import pytest

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.read import read_history


def read_values(folder, cells):
    with (folder / "h.csv").open("w") as file:
        csv.writer(file).writerows([["process", "type", "f", "value"], *([n, "invoke", "add", cell] for n, cell in enumerate(cells))])
    return [op.value for op in read_history(folder / "h.csv").ops]


@pytest.mark.parametrize(
    "cells",
    [
        ["12e45678", "7e301944"],
        ["0e123456", "0e654321"],
        ["10e2", "1e3"],
        ["1.5e999", "1e-999", "Infinity"],
        ["0.10000000000000000001", "0.10000000000000000002"],
        ["1.1", "1.10"],
        ["ab", "7", "7.0"],
        ["ab", "nan", "none", "True", "true"],
        ["#order 12", "#refund 12", "#_1 2", '#uuid "a"'],
        ["007", "07", "007.0", "+7", "-1e3"],
        ["١٢", "١٢.0", "１２"],
        [":a ;x", ":a ;y", ":a :b", '"a" #x', '"a" b', "'a' 'b'"],
        [":a", '"a"'],
        ["10.100.100.100", "1.200.300", "1,2,3"],
    ],
)
def test_cells_stay_text(tmp_path, cells):
    assert read_values(tmp_path, cells) == cells


@pytest.mark.parametrize(
    ("cells", "values"),
    [
        (['["a" "b"]', "['a' 'b']", "['a b'\n 'c']"], [["a", "b"], ["a", "b"], ["a b", "c"]]),
        (['{"a" "b"}', '("a")', "(1)", "(1,)", "[(1) (2)]"], [{"a": "b"}, ["a"], [1], [1], [[1], [2]]]),
        (["9ab0", "1234", '["9ab0", "1234"]'], ["9ab0", "1234", ["9ab0", "1234"]]),
        (["a", "1", "nil", '["a", 1]'], ["a", 1, None, ["a", 1]]),
        (["[7, 7.0]", "[8, 8.0]"], [[7, 7], [8, 8]]),
        (["6", "7.0", "1e-05", "9007199254740993.000", "NaN"], [6, 7, 1e-05, 9007199254740993, None]),
        (["true", "1", "{1, True}", "#{10 9}", "{10, 9}"], [True, 1, [True, 1], [9, 10], [9, 10]]),
        (["[#order 12, #refund 12]", "[007 7 1e3 0x10 1_0]"], [["#order 12", "#refund 12"], ["007", 7, "1e3", "0x10", "1_0"]]),
        (["[0.10000000000000000001, 9007199254740993.0]"], [["0.10000000000000000001", 9007199254740993]]),
        (["{1:2}", "{'a' : None}", "{:a 1, :b :c}", "{}"], [{"1": 2}, {"a": None}, {"a": 1, "b": "c"}, {}]),
        (["[[:r :x nil] [:w 1 2N]]", '[["r", "y", null]]'], [[["r", "x", None], ["w", 1, 2]], [["r", "y", None]]]),
        (["[1. 2.5]", "[-3.  0.]"], [[1, 2.5], [-3, 0]]),
        (["1.250E+03", "2.5E+00", "\u22123"], [1250, 2.5, -3]),
        (["'nil'", "'NULL'", "'a '", "'[INFO] up'", "'1000000000000000000'"], ["nil", "NULL", "a ", "[INFO] up", "1000000000000000000"]),
    ],
)
def test_cells_get_their_values(tmp_path, cells, values):
    assert read_values(tmp_path, cells) == values


@pytest.mark.parametrize("cell", ["[12e45678]", "[1 2 ... 9]", "[1, ...]", "{[1]}"])
def test_list_that_has_lost_elements_is_rejected(tmp_path, cell):
    with pytest.raises(HistoryError, match="line 2"):
        read_values(tmp_path, [cell])


@pytest.mark.parametrize(
    "cell", ["[1] #x", "[1] ;x", "[1 #_2]", "[^:m 1]", "[1], [2]", "[INFO] up", "#{1} x", "[New York, Paris]", "{1: 2, '1': 3}", "{:a}"]
)
def test_list_with_text_that_would_be_dropped_is_rejected(tmp_path, cell):
    with pytest.raises(HistoryError, match="line 2"):
        read_values(tmp_path, [cell])


@pytest.mark.parametrize(
    ("cells", "cause"),
    [
        (["nil", "NULL"], "line 3: .* nil and NULL may be one value or two"),
        (["a", "a "], "'a' and 'a ' may be one value or two"),
        (["1", "1.0"], "line 3: .* 1 and 1.0 may be one value or two"),
        (["2.0", "2.00"], "2.0 and 2.00 may be one value or two"),
        (["true", "TRUE"], "true and TRUE may be one value or two"),
        (['[["w", "x", 1]]', '[["r", "x", null], ["w", "x", 1.0]]'], "line 3: .* 1 and 1.0 may be one value or two"),
        (["{'value': -1.0}", "{'value': -1}"], "-1.0 and -1 may be one value or two"),
        (["1 000", "1000"], "1 000 and 1000 may be one value or two"),
        (["[:w 1 :a]", '[:w 1 "a"]'], '"a" and :a may be one value or two'),
        (["1.1", "1.10", "[1.1]"], "a list has it as a number"),
        (["1.2345678901234568e+18"], "a float has rounded"),
        (["[9007199254740992.0]"], "a float has rounded"),
        (["1234567890123450000", "1234567890123450000"], "a spreadsheet keeps only 15 digits"),
    ],
)
def test_cells_that_may_be_one_value_or_two_are_rejected(tmp_path, cells, cause):
    with pytest.raises(HistoryError, match=cause):
        read_values(tmp_path, cells)


@pytest.mark.parametrize(
    ("written", "returned"),
    [("7", "7.0"), ("true", "TRUE"), ("1.1", "1.10"), ("0.5", ".5"), ("0.1", "0.10000000000000001"), ("1000", "1 000"), ("'a'", '"a"')],
)
def test_a_store_may_return_a_value_in_its_own_notation(tmp_path, written, returned):
    rows = [[0, "invoke", "write", written], [0, "ok", "write", written], [0, "invoke", "read", ""], [0, "ok", "read", returned]]
    with (tmp_path / "h.csv").open("w") as file:
        csv.writer(file).writerows([["process", "type", "f", "value"], *rows])
    ops = read_history(tmp_path / "h.csv").ops
    assert ops[0].value == ops[3].value


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (b"value\n0,invoke,write,1,5\n", "line 2: the row has more cells"),
        (b"value\n0,invoke,read,\n0,ok,read,1,5", "line 3: the row has more cells"),
        (b"value,error\n0,invoke,write,1,5,\n1,invoke,read,,\n", "line 2: the row has more cells"),
        (b"value,value\n0,invoke,write,1,5\n", "line 2: the two columns named value differ"),
        (b"value,comment\n0,invoke,write,1,\xe9\n0,ok,write,\xe9,\n", "line 3: .* not UTF-8"),
    ],
)
def test_row_that_does_not_fit_is_named(tmp_path, text, problem):
    (tmp_path / "h.csv").write_bytes(b"process,type,f," + text)
    with pytest.raises(HistoryError, match=problem):
        read_history(tmp_path / "h.csv")


@pytest.mark.parametrize("format", ["auto", "csv"])
@pytest.mark.parametrize(
    "text",
    [
        "start,end,client,action\n1,2,web-1,put\n",
        "start;end;client;action\r\n1,5;2,5;web-1;put\r\n",
        'Requests,,,\n\n"start","end","client","action"\n1,2,web-1,"put a, b"\n',
        'start,end,client,action\n1,2,"web\n1",put\n3,4,web-2,get\n5,6,web-2,get\n',
        "start\tend\tclient\taction\n1\t2\tweb-1\tput ]\n",  # not even valid EDN
    ],
)
def test_a_table_with_other_columns_is_told_which_it_has_and_needs(tmp_path, format, text):
    (tmp_path / "log.csv").write_text(text)
    with pytest.raises(HistoryError, match="without the columns of a history: its first row has start, end, client, action") as raised:
        read_history(tmp_path / "log.csv", format)
    assert "process, type, f and value" in str(raised.value)
    assert "check-a-history.md#a-log-with-one-row-per-request" in str(raised.value)


def test_broken_edn_with_commas_is_not_taken_for_a_table(tmp_path):
    (tmp_path / "h.edn").write_text("{:type :invoke, :f :read, :process 0}\n" * 2 + "]\n")
    with pytest.raises(HistoryError, match="line 3: an unmatched ]"):
        read_history(tmp_path / "h.edn")


def test_text_that_is_no_table_lacks_a_header(tmp_path):
    (tmp_path / "h.csv").write_text("hello\n")
    with pytest.raises(HistoryError, match="has no row that names the columns of a history"):
        read_history(tmp_path / "h.csv", "csv")


@pytest.mark.parametrize("cell", ["1.23457E+19", "[1] more", "1.2345678901234568e+18"])
def test_a_last_row_without_a_newline_is_not_dropped_for_a_whole_cell(tmp_path, cell):
    (tmp_path / "h.csv").write_text(f"process,type,f,value\n0,invoke,read,\n0,ok,read,{cell}")
    with pytest.raises(HistoryError, match="line 3"):
        read_history(tmp_path / "h.csv")


@pytest.mark.parametrize("error", ["[Errno 111] Connection refused", "(psycopg2.OperationalError) closed", "[no leader, try again]"])
def test_an_error_that_only_begins_like_a_list_is_text(tmp_path, error):
    (tmp_path / "h.csv").write_text(f'process,type,f,value,error\n0,invoke,write,1,\n0,fail,write,1,"{error}"\n')
    assert read_history(tmp_path / "h.csv").ops[-1].error == error
