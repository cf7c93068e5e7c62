"""A written history reads back as the same operations in every format, and one that a format cannot express is rejected."""

import json
import tempfile
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.harness.cli.app import main
from splitbrain.harness.core.errors import HistoryError, SetupError
from splitbrain.harness.core.op import Op
from splitbrain.harness.history import write_edn
from splitbrain.harness.history.history import History
from splitbrain.harness.history.jepsen.edn_fast import parse_edn_values as values_of
from splitbrain.harness.history.read import read_history
from splitbrain.harness.history.write import write_history
from tests.ci.properties import with_examples

CORPORA = Path(__file__).resolve().parents[3].parent / "shared" / "corpora"
text = st.text(st.characters(codec="utf-8", exclude_characters="\x00"), max_size=6)
atoms = st.none() | st.booleans() | st.integers(-(10**30), 10**30) | st.floats(allow_nan=False, allow_infinity=False) | text
values = st.recursive(atoms, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(text, inner, max_size=3), max_leaves=6)
micro = st.lists(st.tuples(st.sampled_from(["r", "w", "append"]), atoms, values).map(list), max_size=3)


@st.composite
def histories(draw):
    ops = []
    for process in range(draw(st.integers(1, 3))):
        f = draw(st.sampled_from(["txn", "read", "write", "odd name", "add-it"]))
        value = draw(micro if f == "txn" else values)
        ops.append(Op(len(ops), draw(st.integers(0, 1 << 60)), process, "invoke", f, value))
        type_ = draw(st.sampled_from(["ok", "fail", "info", ""]))
        if type_:
            done = draw(values.filter(lambda value: value is not None)) if type_ == "info" else draw(values)
            ops.append(Op(len(ops), 7, process, type_, f, done, draw(values), draw(st.none() | st.just("n1")), draw(values)))
    return ops


@pytest.mark.slow
@with_examples(300)
@given(histories(), st.sampled_from(["jsonl", "edn", "json"]))
def test_write_then_read_gives_same_ops(ops, format):
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / f"h.{format}"
        assert write_history(History(ops), path) == format
        assert repr(list(read_history(path).ops)) == repr(ops)  # repr keeps 1, 1.0 and true apart


@pytest.mark.slow
@with_examples(300)
@given(histories(), st.booleans())
def test_compiled_code_writes_the_same_edn(ops, keyed):
    """Large histories are written by a kernel, which leaves unusual lines to Python."""
    if keyed:
        ops = [msgspec.structs.replace(op, f="read" if op.index % 2 else "write", value={"key": op.value, "value": op.time}) for op in ops]
    compiled, plain = write_edn._format_with_kernel(ops, keyed), (write_edn._format_line(op, keyed) for op in ops)
    assert list(map(repr, values_of(b"".join(compiled)))) == list(map(repr, values_of(b"".join(plain))))


def test_register_keys_become_edn_tuples_with_same_verdict(tmp_path, capsys):
    """Keys become Jepsen's independent keys, and the stale read of b is still found."""
    lines, index = [], 0
    for f, key, value, seen in [("write", "a", 1, 1), ("write", "b", 2, 2), ("read", "a", None, 1), ("read", "b", None, None)]:
        for type_, shown in (("invoke", value), ("ok", seen)):
            lines.append(Op(index, index, 0, type_, f, {"key": key, "value": shown}))
            index += 1
    write_history(History(lines), tmp_path / "h.jsonl")
    assert main(["convert", str(tmp_path / "h.jsonl"), str(tmp_path / "h.edn")]) == 0
    assert ':value ["b" nil]' in (tmp_path / "h.edn").read_text()
    for name in ("h.jsonl", "h.edn"):
        assert main(["check", str(tmp_path / name), "--details"]) == 1
    assert capsys.readouterr().out.count("key b") == 2


def test_edn_has_keywords_where_jepsen_and_elle_compare_them(tmp_path, capsys):
    """Micro-ops, the nemesis and a bank's accounts must not be written as strings."""
    source = tmp_path / "in.edn"
    lines = [
        "{:type :invoke, :process 0, :value [[:append 1 2] [:r 1 nil]]}",
        "{:type :info, :process :nemesis, :f :start-partition, :value nil}",
        "{:type :ok, :process 0, :value [[:append 1 2] [:r 1 [2]]]}",
    ]
    source.write_text("\n".join(lines) + "\n")
    assert main(["convert", str(source), str(tmp_path / "out.edn")]) == 0
    assert "out.edn: 1 operation as edn" in capsys.readouterr().out
    assert (tmp_path / "out.edn").read_text().splitlines() == [
        "{:index 0, :time 0, :type :invoke, :process 0, :value [[:append 1 2] [:r 1 nil]]}",
        "{:index 1, :time 0, :type :info, :process :nemesis, :f :start-partition, :value nil}",
        "{:index 2, :time 0, :type :ok, :process 0, :value [[:append 1 2] [:r 1 [2]]]}",
    ]
    write_history(History([Op(0, 0, 3, "ok", "read", {"0": 97, "x": 1}), Op(1, 0, "nemesis:2", "info", "kill", "n1")]), tmp_path / "b.edn")
    assert ":value {0 97, :x 1}}" in (tmp_path / "b.edn").read_text() and ":process :nemesis:2," in (tmp_path / "b.edn").read_text()


def test_json_array_matches_elle_cli_format(tmp_path):
    """An empty f is omitted. A history that needs a header is written as JSON lines instead."""
    history = History([Op(0, 5, 0, "invoke", "", [["w", "x", 1]]), Op(1, 6, 0, "ok", "txn", [["w", "x", 1]])])
    assert write_history(history, tmp_path / "h.json") == "json"
    first, second = json.loads((tmp_path / "h.json").read_text())
    assert first == {"index": 0, "time": 5, "process": 0, "type": "invoke", "value": [["w", "x", 1]]} and second["f"] == "txn"
    history.header["order"] = "session"
    assert write_history(history, tmp_path / "h.json") == "jsonl" and read_history(tmp_path / "h.json").by_sessions


def test_key_value_edn_matches_porcupine_format(tmp_path):
    """Porcupine parses each line with a regular expression, so no other field may appear."""
    text = """{:process 1, :type :invoke, :f :put, :key "a", :value "x \\\"1\\\" y"}
{:process 2, :type :invoke, :f :get, :key "a", :value nil}
{:process 1, :type :ok, :f :put, :key "a", :value "x \\\"1\\\" y"}
{:process 2, :type :ok, :f :get, :key "a", :value ""}
"""
    (tmp_path / "kv.txt").write_text(text)
    write_history(read_history(tmp_path / "kv.txt"), tmp_path / "out.edn")
    assert (tmp_path / "out.edn").read_text() == text


def test_model_is_kept_in_edn_comment(tmp_path, capsys):
    """The operations alone do not always identify the model."""
    history = History([Op(0, 0, 0, "invoke", "acquire"), Op(1, 0, 0, "ok", "acquire")], {"model": "mutex"})
    write_history(history, tmp_path / "lock.edn")
    assert (tmp_path / "lock.edn").read_text().startswith('; splitbrain {"model":"mutex"}\n{:index 0')
    assert main(["check", str(tmp_path / "lock.edn")]) == 0
    (tmp_path / "lock.edn").write_text(
        "; splitbrain is great\n{:process 0, :type :invoke, :f :read}\n{:process 0, :type :ok, :f :read, :value 1}\n"
    )
    assert main(["check", str(tmp_path / "lock.edn")]) == 2  # a comment like any other


def test_session_history_cannot_be_written_as_edn(tmp_path):
    history = History([Op(0, 0, 0, "invoke", "txn", [["w", 1, 1]]), Op(1, 0, 0, "ok", "txn", [["w", 1, 1]])], {"order": "session"})
    with pytest.raises(HistoryError, match=r"only the order within each session.*\n.*convert it to .jsonl"):
        write_history(history, tmp_path / "h.edn")
    write_history(history, tmp_path / "h.jsonl")
    assert read_history(tmp_path / "h.jsonl").by_sessions


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["convert", "{in}", "{dir}/out.csv"], "does not select a format"),
        (["convert", "{in}", "{dir}/out", "--to", "xml"], "'xml' is not an output format"),
        (["convert", "{in}", "{dir}/no/such/out.edn"], "cannot be written"),
        (["convert", "{dir}/none.jsonl", "{dir}/out.edn"], "cannot be read"),
    ],
)
def test_invalid_arguments_give_error_with_hint(tmp_path, capsys, arguments, says):
    source = tmp_path / "in.jsonl"
    source.write_text('{"type":"invoke","f":"read","value":null,"process":0}\n')
    assert main([part.format_map({"in": source, "dir": tmp_path}) for part in arguments]) == 254
    stderr = capsys.readouterr().err
    assert says in stderr and "hint:" in stderr


def test_nothing_is_left_half_written(tmp_path):
    (tmp_path / "h.edn").mkdir()
    with pytest.raises(SetupError):
        write_history(History([]), tmp_path / "h.edn")
    with pytest.raises(HistoryError):
        write_history(History([], {"order": "session"}), tmp_path / "s.edn")
    assert [path.name for path in tmp_path.iterdir()] == ["h.edn"]


@pytest.mark.skipif(not CORPORA.is_dir(), reason="no recorded histories here")
@pytest.mark.parametrize("name", ["jepsen-io+elle/paper-example.edn", "ligurio+elle-cli/histories/jepsen/bank-negative-balances.json"])
def test_recorded_histories_survive_round_trip(tmp_path, name):
    first = read_history(CORPORA / name)
    for step in ("a.jsonl", "b.edn", "c.jsonl"):
        write_history(first, tmp_path / step)
        again = read_history(tmp_path / step)
        assert list(map(repr, again.ops)) == list(map(repr, first.ops))
