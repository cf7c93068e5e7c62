"""Histories of every format are recognised by content and give the same operations. Invalid ones give a one-line error."""

import json

import pytest

from splitbrain.checkers.bank import Bank
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.arrays.txn_columns import read_txn_columns
from splitbrain.harness.history.formats import detect_format
from splitbrain.harness.history.jepsen.edn import EdnError, parse_forms, rewrite_as_json
from splitbrain.harness.history.read import read_history
from tests.harness.history.history_samples import (
    ARRAY,
    EXPECTED_OPS,
    JSONL,
    LINE,
    LOOSE,
    PLAIN_EDN,
    RECORDS,
    STALE,
    to_json_lines,
    to_rows,
    write_history_file,
)


@pytest.mark.parametrize(
    ("text", "format"),
    [
        (JSONL, "jsonl"),
        (PLAIN_EDN, "edn"),
        (RECORDS, "edn"),
        (ARRAY, "json"),
        (LOOSE, "jsonl"),
        ('{"splitbrain":1,"run":"r"}\n' + JSONL, "jsonl"),
    ],
    ids=["jsonl", "plain edn", "records", "array", "loose jsonl", "ours"],
)
def test_the_same_operations_from_every_format(tmp_path, text, format):
    path = write_history_file(tmp_path, text)
    assert detect_format(path.read_bytes()) == format
    history = read_history(path)
    assert to_rows(history) == EXPECTED_OPS
    assert [type(op.process) for op in history.ops] == [int, int, int, int, str, int, int]
    assert to_rows(read_history(path, format)) == EXPECTED_OPS
    assert infer_model(history) == "list-append"
    assert to_rows(read_history(write_history_file(tmp_path, b"\xef\xbb\xbf" + text.encode()))) == EXPECTED_OPS  # with a byte order mark
    assert to_rows(read_history(write_history_file(tmp_path, text.replace("\n", "\r\n")))) == EXPECTED_OPS


def test_only_simple_edn_is_rewritten_as_json():
    assert rewrite_as_json(PLAIN_EDN.encode()) is not None
    mixed = (
        "{:time 1, :process 0, :type :ok, :f :txn}\n{:type :ok, :process 1, :time 2, :f :w}\n{:f :txn, :type :ok, :time 3, :process 2}\n"
    )
    for text in (PLAIN_EDN, mixed):  # in `mixed`, one fragment contains another
        assert [json.loads(line) for line in rewrite_as_json(text.encode()).splitlines()] == [
            value for _, value in parse_forms(text.encode())
        ]
    assert rewrite_as_json(RECORDS.encode()) is None
    assert rewrite_as_json(b'{:f :read, :value "a"}') == b'{"f":"read","value":"a"}'
    assert rewrite_as_json(b'{:f :read, :value "a b"}') is None and rewrite_as_json(b'{:f :read, :value "a\\n"}') is None


def test_edn_with_keywords_missing_from_sample_is_read(tmp_path):
    head = "".join(f"{{:type :invoke, :process {n}, :f :txn, :value [[:r 1 nil]]}}\n" for n in range(8000))
    rare = "{:type :invoke, :process 9000, :f :txn, :value [[:rarely :nil nil] [:r :w nil]]}\n"
    path = write_history_file(tmp_path, head[: len(head) // 3 // 60 * 60] and head + rare + head.replace(":process ", ":process 1"))
    history = read_history(path)
    assert history.ops[8000].value == [["rarely", "nil", None], ["r", "w", None]]
    assert len(history) == 16001


def test_keys_outside_of_the_value(tmp_path):
    line = '{:process 0, :type :invoke, :f :append, :key "0", :value "x 0 0 y"}\n'
    kv = line + line.replace(":invoke", ":ok")
    plain = "{:process 0, :type :invoke, :f :write, :key 4, :value 7}\n{:process 0, :type :info, :f :write, :key 4, :value nil}\n"
    dense = '{"index":0,"time":0,"process":0,"type":"invoke","f":"write","key":4,"value":7}\n'
    assert [op.value for op in read_history(write_history_file(tmp_path, kv)).ops] == [{"key": "0", "value": "x 0 0 y"}] * 2
    assert [op.value for op in read_history(write_history_file(tmp_path, plain)).ops] == [{"key": 4, "value": 7}] * 2
    assert [op.value for op in read_history(write_history_file(tmp_path, dense)).ops] == [{"key": 4, "value": 7}]


def test_key_field_is_kept_with_null_value(tmp_path):
    text = '{"process":0,"type":"invoke","f":"read","key":"k","value":null}\n{"process":0,"type":"ok","f":"read","key":"k","value":3}\n'
    assert [op.value for op in read_history(write_history_file(tmp_path, text)).ops] == [
        {"key": "k", "value": None},
        {"key": "k", "value": 3},
    ]


def test_porcupines_log(tmp_path):
    text = (
        "INFO  jepsen.core - Running test\n"
        "INFO  jepsen.util - 3\t:invoke\t:read\tnil\n"
        "INFO  jepsen.util - :nemesis\t:info\t:start-partition\t[n1 n2]\n"
        "INFO  jepsen.util - 3\t:ok\t:read\t4\n"
        "INFO  jepsen.util - 2\t:invoke\t:cas\t[4 2]\n"
        "INFO  jepsen.util - 2\t:info\t:cas\t:timed-out\n"
        "INFO  jepsen.util - 1\t:invoke\t:write\t2\n"
        "INFO  jepsen.util - 1\t:fail\t:write\t2\n"
    )
    assert detect_format(text.encode()) == "porcupine"
    assert [row[2:] for row in to_rows(read_history(write_history_file(tmp_path, text)))] == [
        (3, "invoke", "read", None),
        (":nemesis", "info", "start-partition", ["n1", "n2"]),
        (3, "ok", "read", 4),
        (2, "invoke", "cas", [4, 2]),
        (2, "info", "cas", [4, 2]),
        (1, "invoke", "write", 2),
        (1, "fail", "write", 2),
    ]
    with pytest.raises(HistoryError, match="line 2: not an operation"):
        read_history(write_history_file(tmp_path, text.replace("3\t:invoke\t:read", "3\tinvoke\tread")))


def test_completions_that_follow_their_invocations_need_no_process(tmp_path):
    append = "{:type :invoke, :value [[:append 1 2]]}\n"
    text = "{:type :invoke, :value [[:r 1 nil]]}\n{:type :ok, :value [[:r 1 [2]]]}\n" + append + append.replace("invoke", "ok")
    assert [(op.process, op.type, op.f) for op in read_history(write_history_file(tmp_path, text)).ops] == [
        (0, "invoke", "txn"),
        (0, "ok", "txn"),
        (1, "invoke", "txn"),
        (1, "ok", "txn"),
    ]


INVALID_FILES = {
    "empty": ("", "is empty"),
    "blank": (" \n\n", "is empty"),
    "prose": ("Dear reader,\nthis is no history.\n", "operation 0"),
    "binary": (bytes(range(256)) * 8, "not|UTF-8|EDN"),
    "zeros": (b"\0" * 100, "operation 0|EDN"),
    "no utf-16": (b"\xff\xfe\x00\xd8{\x00", "begins like UTF-16 text, but is not valid"),
    "torn in the middle": (LINE + LINE[:20] + "\n" + LINE, "line 2: not an operation"),
    "whole, but not an op": (LINE + '{"some":"thing"}', "line 2: not an operation"),
    "not an op, newline": (LINE + '{"some":"thing"}\n', "line 2: not an operation"),
    "odd type": (LINE.replace("invoke", "begin"), "operation 0: type 'begin'"),
    "odd process": (LINE.replace('"process":0', '"process":[1]'), r"operation 0: process \[1\]"),
    "no process": (LINE + LINE.replace(',"process":0', ""), "operation 1 has no process, but others do"),
    "float process": (LINE.replace('"process":0', '"process":1.5'), "operation 0: process 1.5"),
    "broken array": ("[" + LINE, "not a JSON array of operations"),
    "array of numbers": ('[{"a":1}]', "not a JSON array of operations"),
    "unclosed": ("{:type :ok, :f :read", "line 1: a { that is never closed"),
    "closes nothing": ("{:type :invoke, :f :read, :process 0}\n]", "line 2: an unmatched ]"),
    "mismatched": ("{:type :invoke, :value [1}", "line 1: an unmatched }"),
    "odd map": ("{:type :invoke, :f}", "line 1: a map with a key but no value"),
    "not a map": ("[1 2 3]", "operation 0"),
    "deep edn": ("[" * 5000, "nested deeper than 200"),
    "deep json": ('{"type":"invoke","value":' + "[" * 100_000 + "]" * 100_000 + "}\n" + LINE, "line 1 is nested deeper than 200"),
    "long number": ("{:type :invoke, :process 0, :f :w, :value " + "9" * 5000 + "}", "more than 400 digits"),
    "endless string": ('{:type :invoke, :f "read}', "line 1: invalid EDN syntax"),
    "bad utf-8": (b'{"type":"invoke","f":"w","value":"\xff\xfe","process":0}\n' + LINE.encode(), "line 1: not an operation"),
    "bad utf-8 in edn": (b'{:type :invoke, :f :w, :value "\xff"}', "not UTF-8"),
    "bad utf-8 in a log": (b"INFO  jepsen.util - 1\t:invoke\t:write\t\xff\n", "is not UTF-8"),
    "log without ops": ("INFO  jepsen.util - hello\n", "line 1: not an operation"),
}


@pytest.mark.parametrize("name", INVALID_FILES)
def test_invalid_file_gives_one_line_error(tmp_path, name):
    text, says = INVALID_FILES[name]
    path = write_history_file(tmp_path, text)
    with pytest.raises(HistoryError, match=says) as caught:
        read_history(path)
    assert str(path) in caught.value.seen and caught.value.way_out
    assert "\n" not in caught.value.seen and len(caught.value.seen) < 400


def test_unreadable_path_or_unknown_format_is_rejected(tmp_path):
    for path in (tmp_path / "missing", tmp_path, tmp_path / ("x" * 300)):
        with pytest.raises(HistoryError, match=r"cannot be read|is a folder without a history.jsonl"):
            read_history(path)
    with pytest.raises(HistoryError, match="unknown format 'xml'"):
        read_history(write_history_file(tmp_path, LINE), "xml")


@pytest.mark.parametrize("format", ["jsonl", "json", "edn", "porcupine"])
def test_wrong_explicit_format_gives_one_line_error(tmp_path, format):
    for text in (JSONL, ARRAY, PLAIN_EDN, "INFO  jepsen.util - 3\t:invoke\t:read\tnil\n"):
        path = write_history_file(tmp_path, text)
        if detect_format(path.read_bytes()) == format or (format == "edn" and text == ARRAY):
            continue  # JSON without colons would be EDN: commas are blanks there
        with pytest.raises(HistoryError) as caught:
            read_history(path, format)
        assert caught.value.way_out and "\n" not in caught.value.seen


def test_out_of_range_time_becomes_zero(tmp_path):
    text = LINE.replace("}", ',"time":1e300}') + LINE.replace("}", ',"time":12}')
    assert [op.time for op in read_history(write_history_file(tmp_path, text)).ops] == [0, 12]


def test_edn_forms():
    assert [
        value for _, value in parse_forms(rb'#{1 2} {:a/b nil, [1] true} "q\"\n\\" \a -1.5e3 7N 2.50M foo #_ gone #inst "2020" ()')
    ] == [
        [1, 2],
        {"a/b": None, "[1]": True},
        'q"\n\\',
        "a",
        -1500.0,
        7,
        2.5,
        "foo",
        "2020",
        [],
    ]
    with pytest.raises(EdnError):
        parse_forms(b"{")


def test_extra_jepsen_fields_are_kept_in_ext(tmp_path):
    edn = tmp_path / "chain.edn"
    edn.write_text(
        "{:index 0, :type :invoke, :f :write, :value 1, :process 0, :time 0, :link :init}\n"
        "{:index 1, :type :ok, :f :write, :value 1, :process 0, :time 1, :link :init, :position 7}\n"
    )
    assert [op.ext for op in read_history(edn).ops] == [{"link": "init"}, {"link": "init", "position": 7}]
    lines = tmp_path / "log.jsonl"
    lines.write_text('{"type":"ok","f":"poll","value":[],"process":0,"rebalance-log":[{"keys":[1]}],"seek-to-beginning?":true}\n')
    assert read_history(lines).ops[0].ext == {"rebalance-log": [{"keys": [1]}], "seek-to-beginning?": True}


def test_edn_map_keys_become_strings():
    (_, value), *_ = parse_forms(b'{0 5, "b" 1, :c 2, true 3, nil 4, 1.5 6, [1] 7}')
    assert value == {"0": 5, "b": 1, "c": 2, "true": 3, "null": 4, "1.5": 6, "[1]": 7}
    for twice in (b'{1 5, "1" 6}', b"{:a 1, :a 2}"):
        with pytest.raises(EdnError, match="twice"):
            parse_forms(twice)


def test_numeric_account_keys_in_edn_match_bank_options(tmp_path):
    reads = "{:process 0, :type :invoke, :f :read, :value nil}\n{:process 0, :type :ok, :f :read, :value {0 5, 1 5}}\n"
    (tmp_path / "bank.edn").write_text(reads)
    bank = Bank(total=10, accounts=[0, 1])
    assert bank.check(read_history(tmp_path / "bank.edn"), CheckContext()).valid is True


def test_edn_string_escapes_are_decoded():
    assert parse_forms(rb'"\u0041\n\ud83d\ude00"')[0][1] == "A\n\U0001f600"
    with pytest.raises(EdnError, match="not UTF-8"):
        parse_forms(rb'"\ud83d"')


@pytest.mark.parametrize("edn", [False, True], ids=["json", "edn"])
def test_a_client_whose_number_is_a_string_is_a_client(tmp_path, edn):
    """Otherwise its ops would be ignored, along with any anomaly that they show."""
    line = '{"index":%d,"time":0,"process":"%d","type":"%s","f":"txn","value":[["append","x",1]]}\n'
    if edn:
        line = '{:index %d, :time 0, :process "%d", :type :%s, :f :txn, :value [[:append "x" 1]]}\n'
    text = line % (0, 3, "invoke") + line % (1, 3, "ok")
    assert [op.process for op in read_history(write_history_file(tmp_path, text)).ops] == [3, 3]
    with pytest.raises(HistoryError, match="operation 0: process 'client3' is not a whole number"):
        read_history(write_history_file(tmp_path, text.replace('"3"', '"client3"')))


def test_array_reader_does_not_take_quoted_client_for_nemesis():
    line = '{"index":%d,"time":0,"process":%s,"type":"%s","f":"txn","value":[["r","x",null]]}\n'
    usual = line % (0, 1, "invoke") + line % (1, 1, "ok")
    for process, regular in (('"nemesis"', True), ('"nemesis:1"', True), ('"2"', False), ('"client2"', False)):
        text = usual + line % (2, process, "invoke")
        assert (read_txn_columns(text.encode(), 0, edn=False, ours=False) is not None) is regular


def test_processes_in_quotes_are_clients_too(tmp_path):
    """With an index and a time in each line, the fast path must not take these ops for the nemesis's."""
    quoted = [(str(process), *rest) for process, *rest in STALE]
    history = read_history(write_history_file(tmp_path, to_json_lines(*quoted, index=range(4), time=range(4))))
    assert [op.process for op in history.ops] == [0, 0, 1, 1]


@pytest.mark.parametrize("name", ["\u00b2", "client-1", "nemeses"])
def test_process_names_other_than_nemesis_are_rejected(tmp_path, name):
    """An op under another name would be ignored, and a read of its write would look like an anomaly."""
    named = [(process or name, *rest) for process, *rest in STALE]
    for more in ({}, {"index": range(4), "time": range(4)}):
        with pytest.raises(HistoryError, match=f"operation 0: process '{name}'.*\n.*only allowed name is nemesis"):
            read_history(write_history_file(tmp_path, to_json_lines(*named, **more)))
    named = [("nemesis:2", "info", "cut", None), (":nemesis", "info", "cut", None)]
    assert [op.is_client for op in read_history(write_history_file(tmp_path, to_json_lines(*named))).ops] == [False, False]


def test_order_contradicting_indices_or_times_is_rejected(tmp_path):
    """Two concatenated client logs: in file order the read is stale, but it ended before the write began."""
    with pytest.raises(HistoryError, match=r"operation 2: its index is 0, the previous one is 3.*\n.*sort it"):
        read_history(write_history_file(tmp_path, to_json_lines(*STALE, index=[2, 3, 0, 1])))
    with pytest.raises(HistoryError, match=r"operation 3 comes after 0, but its timestamps show that it completed long before"):
        read_history(write_history_file(tmp_path, to_json_lines(*STALE, time=[500, 600, 100, 200])))


@pytest.mark.parametrize(
    "more", [{"index": [0, 0, 0, 0]}, {"index": [3, 5, 8, 9]}, {"time": [500, 600, 599, 620]}, {"time": [9, 9, 5, None]}]
)
def test_uncontradicted_order_is_accepted(tmp_path, more):
    """The cases: equal indices, gaps in the indices, a line written slightly late, and a missing time."""
    assert [op.index for op in read_history(write_history_file(tmp_path, to_json_lines(*STALE, **more))).ops] == [0, 1, 2, 3]


def test_times_with_fractions_are_seconds(tmp_path):
    """If they were taken for nanoseconds, a read that was seconds behind would meet any staleness bound."""
    assert [op.time for op in read_history(write_history_file(tmp_path, to_json_lines(*STALE, time=[0.5, 1.0, 2.0, 2.25]))).ops] == [
        5 * 10**8,
        10**9,
        2 * 10**9,
        225 * 10**7,
    ]
    assert [op.time for op in read_history(write_history_file(tmp_path, to_json_lines(*STALE, time=[1.0, 2.0, 3.5, 4]))).ops] == [
        1,
        2,
        3,
        4,
    ]
