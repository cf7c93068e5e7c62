"""Values that their author could tell apart stay apart, and equal ones stay equal, on the fast and on the general path."""

import csv
import io
import json
import random
from itertools import combinations

import pytest

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.jepsen.edn import EdnError, parse_forms
from splitbrain.harness.history.jepsen.edn_fast import parse_edn_values
from splitbrain.harness.history.read import read_history
from splitbrain.harness.history.values import to_hashable
from testkit.checkers import jepsen_file
from testkit.checkers.file_shapes import format_edn
from testkit.checkers.jepsen_file import Tagged
from tests.harness.history.both_paths import ROUNDS, make_all_large, read_both_ways

# Each family has texts that a careless reader takes for one value.
FAMILIES = [
    ["12", "012", "0012", "+12", "#order 12", "#refund 12", "#_1 12", "12 ;x", "12 #x", "12N", "0xc", "1_2", "١٢", "１２", "012.0", "12 x"],
    ["1000", "1e3", "1E3", "10e2", "1,000", "1.000,0", "1 000", "1'000"],
    ["1.1", "1.10", "1,1", "1,10", "11e-1", "1.1000000000000000001", "1.1M"],
    ["0.5", ".5", "00.5"],
    ["1250", "1,250", "1.250", "1.25"],
    ["9007199254740992", "9007199254740993", "9007199254740992.0", "9007199254740993.5", "9.007199254740992e+15", "9.00720E+15"],
    ["nil", "null", "NULL", "None", "nan", "'nil'"],
    ["true", "1", "'true'", "'1'", "yes"],
    ["a", ":a", '"a"', "a ", ":a ;x", ":a ;y", '"a" #x', "#t a", "\\a", "^:m a", "b'a'"],
    ["[1]", "[01]", "[1] ;x", "[1] #x", "[1 #_2]", "[#t 1]", "[#u 1]", "[true]", '["1"]', "[1.0000000000000000001]", "[0x1]", "#t [1]"],
    ["[:a]", '["a"]', "[#t :a]", "[b'a']"],
]
TYPED_VALUES = [0, 1, 12, True, False, 1.5, 2**53, 2**53 + 1, 2**64 + 1, *(text for family in FAMILIES for text in family)]
EDN_VALUES = [
    *(
        "12",
        "012",
        '"12"',
        "#order 12",
        "#refund 12",
        '"#order 12"',
        "#a #b 12",
        "#b #a 12",
        "[12]",
        "[#order 12]",
        "#order [12]",
        '#order "12"',
    ),
    *("{:id 12}", "#shop.Order{:id 12}", "#shop.Refund{:id 12}", '"#jepsen.history.Op{"', '"{"', "true", "1", ":a", '"a"'),
]


@pytest.fixture(params=["general", pytest.param("both", marks=pytest.mark.slow)])
def read_values(request, tmp_path, monkeypatch):
    """Return a function that gives the values of a file's operations."""
    if request.param == "both":
        make_all_large(monkeypatch)

    def read(text):
        (tmp_path / "history").write_text(text, "utf-8")
        if request.param == "both":
            read_both_ways(tmp_path / "history")
        return [to_hashable(op.value) for op in read_history(tmp_path / "history").ops]

    return read


def list_calls(values):
    """Return (type, f, value) of a write of each value, and then of a read of each."""
    writes = [(type_, "write", value) for value in values for type_ in ("invoke", "ok")]
    return writes + [call for value in values for call in (("invoke", "read", None), ("ok", "read", value))]


def format_table(cells, delimiter):
    text = io.StringIO()
    writer = csv.writer(text, delimiter=delimiter)
    writer.writerows([["process", "type", "f", "value"], *([0, *call] for call in list_calls(cells))])
    return text.getvalue()


def format_records(texts, tag=""):
    return "".join(f"{tag}{{:process 0, :type :{type_}, :f :{f}, :value {text or 'nil'}}}\n" for type_, f, text in list_calls(texts))


def format_log(texts):
    return "".join(f"0\t:{type_}\t:{f}\t{text or 'nil'}\n" for type_, f, text in list_calls(texts))


def assert_round_trip(values, originals):
    written, returned = values[: 2 * len(originals) : 2], values[2 * len(originals) + 1 :: 2]
    assert len(set(written)) == len(originals), originals
    assert returned == written, originals


@pytest.mark.costly
@pytest.mark.parametrize("delimiter", ",;\t")
def test_different_cells_are_different_values_or_rejected(read_values, delimiter):
    rejected = 0
    for seed in range(ROUNDS):
        rng = random.Random(f"{delimiter} {seed}")
        cells = [cell for family in rng.sample(FAMILIES, rng.randint(1, 2)) for cell in rng.sample(family, 2)]
        if len(set(cells)) < len(cells):
            continue
        try:
            assert_round_trip(read_values(format_table(cells, delimiter)), cells)
        except HistoryError:
            rejected += 1
    assert rejected < ROUNDS // 2


@pytest.mark.parametrize("format_list", [json.dumps, repr, format_edn])
def test_lists_in_cells_keep_their_elements(read_values, format_list):
    for seed in range(ROUNDS // 4):
        rng = random.Random(seed)
        lists = [[value, None, {"k": [value]}] for value in rng.sample(TYPED_VALUES, 4)]
        values = read_values(format_table(list(map(format_list, lists)), rng.choice(",;\t")))
        assert values[: 2 * len(lists) : 2] == list(map(to_hashable, lists))


@pytest.mark.parametrize("format_file", [format_records, lambda texts: format_records(texts, "#jepsen.history.Op"), format_log])
def test_different_edn_values_stay_different(read_values, format_file):
    for texts in [EDN_VALUES, *random.Random(1).sample(list(combinations(EDN_VALUES, 2)), ROUNDS // 2)]:
        assert_round_trip(read_values(format_file(texts)), texts)


def test_different_json_values_stay_different(read_values):
    values = list({to_hashable(value): value for value in TYPED_VALUES}.values())
    ops = [{"process": 0, "type": type_, "f": f, "value": value} for type_, f, value in list_calls(values)]
    for text in (json.dumps(ops), "\n".join(map(json.dumps, ops))):
        assert_round_trip(read_values(text), values)


def test_a_record_has_the_same_value_in_edn_and_in_fressian(tmp_path):
    record = Tagged("record", [Tagged("sym", [None, "shop.Order"]), {"id": 12}])
    (tmp_path / "test.jepsen").write_bytes(jepsen_file.encode_run([(0, 0, 0, "invoke", "write", record, {})], 1))
    assert [op.value for op in read_history(tmp_path / "test.jepsen").ops] == parse_edn_values(b"#shop.Order{:id 12}")


@pytest.mark.parametrize("parse", [parse_forms, parse_edn_values])
@pytest.mark.parametrize("text", [b"[1 #tag]", b"[nil\0]", "[1\u00a02]".encode()])
def test_edn_that_would_lose_text_is_rejected(parse, text):
    with pytest.raises(EdnError):
        parse(text)


def test_only_the_keyword_timed_out_is_a_timeout(tmp_path):
    (tmp_path / "history.txt").write_text('0\t:invoke\t:read\tnil\n0\t:ok\t:read\t"timed-out"\n')
    assert read_history(tmp_path / "history.txt").ops[1].type == "ok"


def test_colours_in_a_log_are_no_part_of_its_values(read_values):
    log = format_log(["1", ":a"])
    assert read_values("".join(f"\x1b[32m{line}\x1b[0m\n" for line in log.splitlines())) == read_values(log)


@pytest.mark.parametrize("tag", ["#queue", "#ordered/set"])
def test_a_tagged_collection_is_its_list(tag):
    assert [value for _, value in parse_forms(f"{tag} [1 2]".encode())] == [[1, 2]]
