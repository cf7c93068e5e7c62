"""Each format has the same limits. Below them a history gets its verdict, and beyond them a refusal."""

import json

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.errors import HistoryError, UsageError
from splitbrain.harness.core.util import decompress
from splitbrain.harness.history.jepsen.edn_fast import parse_edn_values
from splitbrain.harness.history.jepsen.fressian import FressianError, FressianReader
from splitbrain.harness.history.limits import MAX_DEPTH
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.toml_file import load_toml

DEEPEST = MAX_DEPTH - 1  # of a value
FORMATS = {  # the header, an operation, and null
    "jsonl": ("", '{{"process": 0, "type": "{}", "f": "{}", "value": {}}}', "null"),
    "python": ("", "{{'process': 0, 'type': '{}', 'f': '{}', 'value': {}}}", "None"),
    "edn": ("", "{{:process 0, :type :{}, :f :{}, :value {}}}", "nil"),
    "csv": ("process,type,f,value\n", '0,{},{},"{}"', "null"),
    "log": ("", "0\t:{}\t:{}\t{}", "nil"),
}


def nest(depth, inner="1"):
    return "[" * depth + inner + "]" * depth


def write_history(tmp_path, name, written, returned):
    """The last line has no end, so that a reader could mistake it for a truncated one."""
    header, line, null = FORMATS[name]
    ops = [("invoke", "write", written), ("ok", "write", written), ("invoke", "read", null), ("ok", "read", returned)]
    path = tmp_path / "history"
    path.write_text(header + "\n".join(line.format(*op) for op in ops))
    return path


@pytest.mark.costly_after(2)
@pytest.mark.parametrize("name", FORMATS)
@pytest.mark.parametrize(("written", "is_valid"), [(nest(DEEPEST), True), ("2", False)], ids=["same", "other"])
def test_the_deepest_value_gets_its_verdict(tmp_path, name, written, is_valid):
    path = write_history(tmp_path, name, written, nest(DEEPEST))
    assert check_path(path, CheckRequest("register")).valid is is_valid


@pytest.mark.parametrize("name", FORMATS)
@pytest.mark.parametrize("depth", [MAX_DEPTH + 1, 900, 20_000])
def test_a_deeper_value_is_refused_with_its_place(tmp_path, name, depth):
    with pytest.raises(HistoryError, match=rf"(operation 3|line [45])\b.* nested deeper than {MAX_DEPTH}"):
        read_history(write_history(tmp_path, name, "1", nest(depth)))


@pytest.mark.parametrize("field", ["error", "node", "ext", "key"])
def test_other_fields_have_the_limit_too(tmp_path, field):
    with pytest.raises(HistoryError, match="operation 3 is nested"):
        read_history(write_history(tmp_path, "jsonl", "1", f'1, "{field}": {{"a": {nest(MAX_DEPTH)}}}'))


@pytest.mark.parametrize("text", [nest(66), nest(5000), "b'" * 5000 + "1" + "'" * 5000], ids=["list", "deep", "bytes"])
def test_a_text_that_looks_nested_is_only_a_wrong_value(tmp_path, text):
    assert check_path(write_history(tmp_path, "jsonl", "2", json.dumps(text)), CheckRequest("register")).valid is False


def test_maps_as_keys_of_maps_stay_small_and_distinct():
    first, second = (parse_edn_values(b"{" * 150 + leaf + b" 1}" * 150)[0] for leaf in (b":a", b":b"))
    assert first != second and len(*first) < 3000


def test_fressian_references_cannot_multiply():
    def read(levels):
        lists = b"".join(b"\xcd\xec\x09" + bytes([0x80 + level]) * 9 for level in range(levels))
        data = b"\xec" + bytes([levels + 1]) + b"\xcd\x07" + lists
        return FressianReader(data, 0, len(data)).read()

    assert read(2)[-1] == [[7] * 9] * 9
    with pytest.raises(FressianError, match="references"):
        read(12)


def test_a_huge_number_is_refused(tmp_path):
    with pytest.raises(HistoryError, match="digits"):
        read_history(write_history(tmp_path, "edn", "7" * 5000 + "/3", "1"))
    (path := tmp_path / "process.jsonl").write_text(json.dumps({"process": "7" * 5000, "type": "invoke", "f": "read"}) + "\n")
    with pytest.raises(HistoryError, match="process"):
        read_history(path)


def test_a_stream_without_an_end_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(decompress, "MAX_UNPACKED_BYTES", 1000)
    (path := tmp_path / "endless").symlink_to("/dev/zero")
    with pytest.raises(HistoryError, match="limit"):
        read_history(path)


@pytest.mark.parametrize("text", ["x = {%s = 1}", "x = {y = 1, %s = 1}"])
def test_a_long_key_in_an_inline_table_does_not_reach_the_parser(tmp_path, monkeypatch, text):
    monkeypatch.setattr("tomllib.loads", lambda _: pytest.fail("it would take minutes"))
    (path := tmp_path / "schedule.toml").write_text(text % ".".join("a" * 100_000))
    with pytest.raises(UsageError, match="nested too deeply"):
        load_toml(path)
