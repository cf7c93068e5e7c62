"""Large files as other tools write them are read as arrays, with the same ops, notes, statistics and verdicts as by the general reader."""

import json
import random
from pathlib import Path

import numpy as np
import pytest

from splitbrain.checkers.stats import tally
from splitbrain.harness.check import checking, collecting
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.safeguards import assumptions
from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.arrays import edn_scan, pieces, txn_kernels
from splitbrain.harness.history.arrays.edn_lines import read_edn_lines
from splitbrain.harness.history.formats import jepsen_edn, jsonl
from splitbrain.harness.history.jepsen.edn import EdnError, parse_forms
from splitbrain.harness.history.raw_ops import convert_raw_ops
from tests.harness.history.decoded_columns import decode_transactions
from tests.harness.random_histories import generate_ops

EXCEPTION = '{:via [{:type java.net.Timeout, :at [a.b$c invoke "c.clj" 12]}], :data #{1 :a}, :on #object[A 0x1f "x"], 1 (1/2 -3.5M)}'
ENDS = {"whole": "\n", "open": "", "blank": "\n\n  \n"}


def edn(value, words=True):
    if isinstance(value, dict):
        return "{" + ", ".join(f":{name} {edn(item, name != 'node')}" for name, item in value.items()) + "}"
    if isinstance(value, list):
        return f"[{' '.join(map(edn, value))}]"
    if isinstance(value, str) and words and " " not in value:
        return value if value == EXCEPTION else f":{value}"
    return value if value == EXCEPTION else "nil" if value is None else json.dumps(value)


def format_lines(rng, ops, how):
    """Format the ops as lines, randomly with or without indices, times and extra fields, and with the fields in random order."""
    indexed, unit, order = rng.random() < 0.7, rng.choice([None, 1000, 1000, 0.25]), rng.random()
    lines = []
    for index, op in enumerate(ops):
        op = op | ({"index": index} if indexed else {}) | ({"time": index * unit} if unit else {})
        op |= {"try": 1, "db/final?": False, "node": "n1"} if order < 0.5 else {}
        if how != "json" and "error" in op and rng.random() < 0.5:
            op["exception"] = EXCEPTION
        op = dict(sorted(op.items(), key=lambda item: random.Random(f"{item[0]} {order}").random()))
        lines.append(json.dumps(op) if how == "json" else ("#jepsen.history.Op" if how == "records" else "") + edn(op))
    return lines


@pytest.fixture(autouse=True)
def all_are_large(monkeypatch):
    for module, name in (
        (jsonl, "MIN_COLUMN_BYTES"),
        (jsonl, "LARGE_TXNS"),
        (jepsen_edn, "MIN_TXN_COLUMN_BYTES"),
        (jepsen_edn, "LARGE_COLUMNS"),
    ):
        monkeypatch.setattr(module, name, 0)
    monkeypatch.setattr(pieces, "count_cores", lambda: 3)


def read_with_general_reader(format, data):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(jepsen_edn, "read_edn_lines", lambda _: None)
        patch.setattr(jepsen_edn, "MAX_PYTHON_REWRITE_BYTES", 0)
        return format.read_every_op(Path("h"), data)


def has_arrays(data, how):
    """Return whether the array readers accept the data. If so, assert that they agree with the general reader."""
    format = jsonl if how == "json" else jepsen_edn
    large = format.read_large(Path("h"), data)
    if large is None:
        return False
    plain = read_with_general_reader(format, data.replace(b"\r\n", b"\n"))
    assert large.ops[:] == plain.ops and len(large) == len(plain) and large.notes == plain.notes, data
    assert large.ops[3:20:4] == plain.ops[3:20:4] and large.ops.all is None
    assert large.of_nemesis() == plain.of_nemesis() and large.operations == plain.operations
    assert [{f: +counts for f, counts in part.items()} if at == 1 else part for at, part in enumerate(tally(large))] == list(tally(plain))
    assert list(large.ops) == plain.ops
    return True


@pytest.mark.slow
@pytest.mark.parametrize("txns", [False, True], ids=["registers", "lists"])
@pytest.mark.parametrize("how", ["json", "edn", "records"])
def test_arrays_are_used_despite_nemesis_errors_extra_fields_and_truncation(how, txns, monkeypatch):
    for seed in range(12):
        rng = random.Random(f"{how} {txns} {seed}")
        monkeypatch.setattr(pieces, "MIN_PIECE_BYTES", rng.choice([100, 10**6]))
        lines, between = format_lines(rng, generate_ops(rng, txns), how), rng.choice(["\n", "\r\n"])
        text = between.join(lines)
        for end in ENDS.values():
            assert has_arrays((text + end).encode(), how), (seed, end)
        assert has_arrays(text[: -rng.randrange(2, 12)].encode(), how) or how != "json", seed
        assert has_arrays(text[:-1].encode(), how), seed


@pytest.mark.slow
@pytest.mark.parametrize("txns", [False, True], ids=["registers", "lists"])
@pytest.mark.parametrize("how", ["json", "records"])
def test_arrays_give_same_verdicts_and_witnesses(how, txns, tmp_path, monkeypatch):
    for module in (collecting, assumptions):
        monkeypatch.setattr(module, "run_jobs", lambda jobs, *_: {job.name: job.judge() for job in jobs})
    path, verdicts = tmp_path / "history", []
    for seed in range(25):
        rng = random.Random(f"{how} {txns} {seed}")
        ops = generate_ops(rng, txns, 60)
        for op in ops if seed % 3 == 0 and not txns else ():  # as if registers began as 0, which the verdict must name
            if (op["type"], op["f"]) == ("ok", "read"):
                op["value"][1] = op["value"][1] or 0
        path.write_text("\n".join(format_lines(rng, ops, how)))
        by_arrays = checking.check_path(path, CheckRequest())
        assert checking._last_history[0].columns is not None or checking._last_history[0].txns is not None
        with monkeypatch.context() as patch:
            patch.setattr(jsonl if how == "json" else jepsen_edn, "read_large", lambda *_: None)
            assert by_arrays == checking.check_path(path, CheckRequest()), seed
        verdicts.append(by_arrays.valid)
    assert {True, False} <= set(verdicts)


@pytest.mark.slow
@pytest.mark.parametrize("txns", [False, True], ids=["registers", "lists"])
@pytest.mark.parametrize("how", ["json", "edn", "records"])
def test_a_damaged_file_is_read_the_same_or_left_to_the_general_reader(how, txns):
    taken = 0
    for seed in range(500):
        rng = random.Random(f"{how} {txns} {seed}")
        data = bytearray(("\n".join(format_lines(rng, generate_ops(rng, txns, 9), how)) + "\n").encode())
        at = rng.randrange(len(data))
        data[at : at + rng.randrange(3)] = rng.choice([b"", *(bytes([byte]) for byte in b'09-,:[]{}()#" \\e.;^\xff')])
        try:
            taken += has_arrays(bytes(data), how)
        except HistoryError as error:
            pytest.fail(f"only the general reader refuses {bytes(data)}: {error}")
    assert taken > 20


CLIENT = '{"time":%d,"process":0,"type":"%s","f":"write","value":1}\n'
NEMESIS = '{"time":%s,"process":"nemesis","type":"%s","f":"cut","value":null}\n'


@pytest.mark.parametrize(
    "more",
    [
        NEMESIS % (5, "invoke") + NEMESIS % (6, "info"),  # long before the lines above: refused
        NEMESIS % (1000.5, "info"),
        NEMESIS % ('"2024-05-31T10:20:30"', "info"),
        NEMESIS.replace('"time":%s,', "") % "info",
        NEMESIS.replace('"time"', '"index":2,"time"') % (1000, "info"),
        NEMESIS.replace('"value"', '"Value"') % (1000, "info"),
        NEMESIS % (1000, "begun"),
        (NEMESIS % (1000, "info")).replace('"nemesis"', '"not the nemesis"'),
        (CLIENT % (1000, "invoke")).replace(":1}", ':"nemesis"}').replace("write", "Write"),
        (CLIENT % (1000, "invoke")).replace("}", ',"error":1e999}'),
        (CLIENT % (1000, "invoke")).replace("}", ',"error":[1}}'),
        (CLIENT % (1000, "invoke")).replace("}", ',"position":3}'),
    ],
)
def test_inconsistent_or_invalid_line_falls_back_to_general_reader(more):
    begin = CLIENT % (900, "invoke") + CLIENT % (910, "ok")
    assert has_arrays((begin + NEMESIS % (1000, "info")).encode(), "json")
    assert not has_arrays((begin + more).encode(), "json")


@pytest.mark.parametrize("txns", [False, True], ids=["registers", "lists"])
def test_missing_values_in_own_file_are_filled_only_if_truncated(txns):
    ops = [{"process": "nemesis", "type": "invoke", "f": "cut", "value": "n1"}, {"process": "nemesis", "type": "info", "f": "cut"}]
    ops += [op | {"error": "even here"} for op in generate_ops(random.Random(2), txns)]
    lines = [{"splitbrain": 1}, *(op | {"index": index, "time": index} for index, op in enumerate(ops))]
    data = "".join(json.dumps(line) + "\n" for line in lines).encode()
    assert has_arrays(data, "json") and has_arrays(data[:-5], "json")
    assert not has_arrays(data[:-5] + b"\n", "json")  # a whole line that is wrong is refused


def encode_lines(*ops, indexed=True):
    """Encode (process, type, f, value) tuples as JSON lines."""
    maps = [dict(zip(("process", "type", "f", "value"), op, strict=True)) for op in ops]
    return "".join(json.dumps({"index": index, **op} if indexed else op) + "\n" for index, op in enumerate(maps)).encode()


def read_micro_ops(data):
    """Return the micro-ops of each transaction, or None if the data has no arrays."""
    history = jsonl.read_large(Path("h"), data)
    return history and history.txns and [mops for *_, mops in decode_transactions(history.txns)]


def test_matching_completion_replaces_micro_ops_of_its_invocation():
    def read(asked, type_, told):
        return read_micro_ops(encode_lines((0, "invoke", "txn", asked), (0, type_, "txn", told)))

    append, reads, saw = ["append", 1, 1], ["r", 1, None], ["r", 1, [1]]
    assert read([append, reads], "ok", [append, saw]) == [[tuple(append), tuple(saw)]]
    assert read([reads], "fail", [append]) == [[("r", 1, "?")]]
    for wrong in ([["append", 2, 1]], [["append", 1, 2]], [saw], []):
        assert read([append], "ok", wrong) is None
    assert read([reads, append], "ok", [saw]) is None
    meeting = [(process, "invoke", "txn", [["r", process, None]]) for process in (1, 1 + txn_kernels.CALL_SLOTS)]
    assert read_micro_ops(encode_lines(*meeting, (1, "ok", "txn", [saw]))) == [[tuple(saw)], [("r", 1 + txn_kernels.CALL_SLOTS, None)]]
    more = [saw, ["r", 2, [2]]]
    assert read_micro_ops(encode_lines(meeting[0], (2, "invoke", "txn", [reads]), (1, "ok", "txn", more))) == [
        [*map(tuple, more)],
        [tuple(reads)],
    ]


def test_double_space_in_edn_list_is_one_separator():
    line = "{:process 0, :type :%s, :f :txn, :value [[:r 1 %s]]}\n"
    history = jepsen_edn.read(Path("h"), (line % ("invoke", "nil") + line % ("ok", "[1  2]")).encode() * 2)
    assert history.txns is None or history.txns.length[history.txns.first].tolist() == [2, 2]


def test_list_prefix_must_end_at_element_boundary():
    lists = [[1, 23], [1, 2], [1, 234], [1, 23, 4], [1], [1, 23, 4, "a,b", 5], [1, 23, 4, "a,b"], [1, 23, 4, 5]]
    calls = [(0, type_, "txn", [["r", 1, seen if type_ == "ok" else None]]) for seen in lists for type_ in ("invoke", "ok")]
    assert read_micro_ops(encode_lines(*calls)) == [[("r", 1, seen)] for seen in lists]


def test_key_tables_grow_beyond_initial_capacity():
    calls = [
        (0, type_, "txn", [["r", key, [key] * (1 + key % 3) if type_ == "ok" else None]])
        for key in range(1100)
        for type_ in ("invoke", "ok")
    ]
    assert read_micro_ops(encode_lines(*calls)) == [[tuple(value[0])] for *_, value in calls[1::2]]
    columns = jsonl.read_large(Path("h"), encode_lines(*((0, "invoke", "read", [key % 1100, None]) for key in range(1200)))).columns
    assert columns.key.tolist() == [key % 1100 for key in range(1200)]


@pytest.mark.parametrize("least", [100, 10**6])
@pytest.mark.parametrize("said", [("write", 1), ("txn", [["append", 1, 1]])], ids=["registers", "lists"])
def test_inconsistent_pieces_give_no_arrays(said, least, monkeypatch):
    monkeypatch.setattr(pieces, "MIN_PIECE_BYTES", least)
    ops = [(0, type_, *said) for type_ in ("invoke", "ok") * 6]
    lines, bare = (encode_lines(*ops, indexed=indexed).splitlines(keepends=True) for indexed in (True, False))
    assert has_arrays(b"".join(lines), "json") and not has_arrays(b"".join([*lines[:8], *lines[10:], *lines[8:10]]), "json")
    for at in range(1, len(ops)):
        for other in (
            bare[at:],
            [b"{}\n", *lines[at + 1 :]],
            [lines[at].replace(b', "f": "%s"' % said[0].encode(), b""), *lines[at + 1 :]],
        ):
            assert jsonl.read_large(Path("h"), b"".join([*lines[:at], *other])) is None, at


def test_unknown_field_may_hold_any_number():
    assert has_arrays((CLIENT % (1, "invoke")).replace("}", ',"took":1.5e-300,"at":12E3}').encode(), "json")


def test_duplicate_edn_field_gives_no_arrays():
    line = b"{:process 0, :type :invoke, :f :write, :value 1, :a 1, :%s 2}\n"
    assert has_arrays(line % b"b", "edn") and not has_arrays(line % b"a", "edn")


def test_a_run_with_faults_has_arrays_and_all_its_ops():
    ops = [op | {"index": index, "time": index} for index, op in enumerate(generate_ops(random.Random(1), False))]
    data = "".join(json.dumps(line) + "\n" for line in [{"splitbrain": 1, "run": "r"}, *ops]).encode()
    history = jsonl.read_large(Path("h"), data)
    assert history.table.odd and history.ops == jsonl.read_every_op(Path("h"), data).ops
    assert history.of_nemesis() == [op for op in history.ops if not op.is_client]


def random_edn_value(rng, depth=0):
    atoms = [
        ":a",
        ":b/c?",
        "nil",
        "true",
        "false",
        "7",
        "-12",
        '"x y"',
        '"\\u00e9\\n"',
        '""',
        ":",
        "nils",
        "1.5",
        "1N",
        "007",
        "#{2 1}",
        "#t 1",
    ]
    if depth > 2 or rng.random() < 0.5:
        return rng.choice(atoms[:11] if rng.random() < 0.95 else atoms)
    items = [random_edn_value(rng, depth + 1) for _ in range(rng.randrange(4))]
    if (brackets := rng.choice(["[]", "()", "{}"])) == "{}":
        items = [f"{key} {item}" for key, item in zip(rng.sample([":k", '"l"', "3", "-4"], len(items)), items, strict=True)]
    return brackets[0] + rng.choice([" ", ", ", " ,"]).join(items) + brackets[1]


@pytest.mark.costly
def test_edn_line_reader_matches_full_parser():
    taken = 0
    for seed in range(600):
        rng = random.Random(seed)
        lines = [f"{{:process 0, :type :invoke, :f :put, :value {random_edn_value(rng)}}}" for _ in range(4)]
        lines.insert(
            rng.randint(1, 4), rng.choice(["", "", " ", lines[0] + " ", lines[0] + " #_", lines[0] * 2, lines[0].replace(", ", ",\n")])
        )
        data = "\n".join(lines).encode()
        if (raws := read_edn_lines(data)) is not None:
            taken += 1
            assert repr(convert_raw_ops(Path("h"), raws, 0)) == repr(read_with_general_reader(jepsen_edn, data).ops), data
    assert taken > 300


@pytest.mark.parametrize("second", [':value "a"', ":value 1, :value 2"])
def test_edn_line_reader_rejects_lines_that_need_full_parser(second):
    line = "{:process 0, :type :invoke, :f :put, %s}\n"
    assert read_edn_lines((line % ":value :a" + line % ':value "b"').encode()) is not None
    assert read_edn_lines((line % ":value :a" + line % second).encode()) is None
    assert read_edn_lines((line % ":Value 1").encode())[0].value == 1


@pytest.mark.parametrize("prefix", ["#_", "^", "#:a"])
def test_a_prefix_without_its_form_does_not_change_the_next_operation(prefix):
    with pytest.raises(EdnError, match="with nothing after it"):
        parse_forms(b"{:value [%s]}\n{:value [1 2]}" % prefix.encode())


def find_edn_end(text):
    return edn_scan.edn_end(np.frombuffer(text + b"}", np.uint8), 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [EXCEPTION, ":a", '"a\\"b"', "-1.5e3", "[]", "{}", "#{}", '#inst "2024"', "{:a {:a 1}, :b {:a 2}}", "(a,b)", "{:a {:b 1}, :b 2}"],
)
def test_edn_scan_finds_end_of_common_values(text):
    assert find_edn_end(text.encode()) == len(text)


@pytest.mark.slow
def test_edn_scan_accepts_only_what_parser_accepts():
    words = [b"{", b"}", b"[", b"]", b"(", b")", b"#{", b":a", b":b", b'"a"', b'"1"', b"1", b"01", b"#t", b"nil", b"^", b"#_", b"\\", b";"]
    found = 0
    for seed in range(30_000):
        rng = random.Random(seed)
        text = rng.choice([b"{", b"{", b"[", b""]) + b"".join(
            word + rng.choice([b" ", b" ", b""]) for word in rng.choices(words, k=rng.randint(1, 5))
        )
        if (end := find_edn_end(text)) >= 0:
            found += 1
            try:
                assert len(parse_forms((text + b"}")[:end])) == 1, text
            except EdnError as error:
                pytest.fail(f"{text}: {error}")
    assert found > 3000


@pytest.mark.parametrize(
    "text",
    ["{:a 1 :a 2}", '{:a 1 "a" 2}', '{1 1 "1" 2}', "{:a}", "[}", "[" * 70 + "]" * 70, "1" * 500, "{[1] 1 [1] 2}", "[1#{2}]", "{01 1 1 2}"],
)
def test_edn_scan_rejects_doubtful_values(text):
    assert find_edn_end(text.encode()) == -1
