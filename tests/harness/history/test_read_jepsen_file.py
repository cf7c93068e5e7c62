"""Reading test.jepsen, the only file that a crashed run leaves: its history as far as it goes, or a clear error."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.formats import detect_format
from splitbrain.harness.history.jepsen.edn_fast import parse_edn_values
from splitbrain.harness.history.jepsen.fressian import FressianReader
from splitbrain.harness.history.read import read_history
from testkit.checkers.jepsen_file import FRESSIAN, STREAM, File, Key, Ref, encode_fressian, encode_ops, encode_run
from tests.ci.properties import with_examples
from tests.harness.history.fuzzing import fuzz, try_read
from tests.harness.history.history_samples import EXPECTED_OPS, to_rows, write_history_file

OPS = [(i, time, Key(process) if isinstance(process, str) else process, *rest) for i, time, process, *rest in EXPECTED_OPS]


@pytest.mark.parametrize("chunk", [1, 3, 100])
def test_completed_run_is_read(tmp_path, chunk):
    path = write_history_file(tmp_path, encode_run(OPS, chunk))
    assert detect_format(path.read_bytes()) == "jepsen"
    history = read_history(path)
    assert to_rows(history) == EXPECTED_OPS and history.notes == []


def test_a_run_that_crashed_keeps_what_was_written_before(tmp_path):
    """Operations are not in the file's index until their chunk of 16,384 is full."""
    whole, last = encode_run(OPS, 4, crashed=True), encode_ops(OPS[4:])
    history = read_history(write_history_file(tmp_path, whole))
    assert to_rows(history) == EXPECTED_OPS and "its last 3 operations" in history.notes[0]
    seen = set()
    for cut in range(1, len(last)):
        history = read_history(write_history_file(tmp_path, whole[:-cut]))
        assert to_rows(history) == EXPECTED_OPS[: len(history)] and len(history.notes) == (len(history) > 4)
        seen.add(len(history))
    assert seen == {4, 5, 6}


def test_older_file_layouts_are_read(tmp_path):
    """Before 2022 a history was one list of maps, in a block of its own; before 2021 the whole run was one map."""
    names = ("index", "time", "process", "type", "f", "value")
    maps = [dict(zip(names, (*op[:3], Key(op[3]), Key(op[4]), op[5]), strict=True)) for op in OPS]
    file = File()
    file.block(1, FRESSIAN, encode_fressian(maps))
    file.block(2, FRESSIAN, encode_fressian({"name": "a run", "history": Ref(1)}))
    file.index(2)
    assert to_rows(read_history(write_history_file(tmp_path, bytes(file.data)))) == EXPECTED_OPS
    assert to_rows(read_history(write_history_file(tmp_path, encode_fressian({"name": "a run", "history": maps})))) == EXPECTED_OPS


def test_a_file_that_was_cleaned_up_has_its_index_first(tmp_path):
    """`gc!` writes the live blocks after the index; that must not look like a crash."""
    content = [(7, STREAM, encode_ops(OPS)), (2, FRESSIAN, encode_fressian({"history": Ref(7)}))]
    sizes, at = [28 + len(data) for _, _, data in content], 18 + 28 + 4 + 2 * 12
    file = File()
    file.places = {7: at, 2: at + sizes[0]}
    file.index(2)
    del file.places[1018]
    for block in content:
        file.block(*block)
    history = read_history(write_history_file(tmp_path, bytes(file.data)))
    assert to_rows(history) == EXPECTED_OPS and history.notes == []


def test_damaged_file_gives_clear_error(tmp_path):
    whole = encode_run(OPS, 4)
    changed = bytearray(whole)
    changed[whole.index(b"append")] ^= 1
    for data, says in (
        (bytes(changed), "checksum is wrong"),
        (whole[:-30], "may be truncated"),
        (encode_run([], 4), "no operations: the run ended before the first one"),
        (whole[:9], "ends within its first 18 bytes"),
        (whole[:6] + b"\0\0\0\x09" + whole[10:], "version 9"),
    ):
        with pytest.raises(HistoryError, match=says) as caught:
            read_history(write_history_file(tmp_path, data))
        assert caught.value.way_out


VALUES = st.recursive(
    st.one_of(st.none(), st.booleans(), st.integers(-(1 << 63), (1 << 63) - 1), st.floats(-1e9, 1e9), st.text(max_size=20)),
    lambda inner: st.one_of(st.lists(inner, max_size=10), st.dictionaries(st.text(max_size=3), inner, max_size=9)),
    max_leaves=20,
)  # fmt: skip


@fuzz(300, VALUES)
def test_fressian_values_round_trip(value):
    data = encode_fressian(value)
    assert repr(FressianReader(data, 0, len(data)).read()) == repr(value)


def test_fressian_set_equals_edn_set():
    data = encode_fressian([{3, 1, 2}, set()])
    assert FressianReader(data, 0, len(data)).read() == parse_edn_values(b"[#{2 3 1} #{}]")[0]


@pytest.mark.slow
@with_examples(300)
@given(st.lists(st.tuples(st.floats(0, 1), st.integers(0, 255)), max_size=4), st.booleans(), st.floats(0.1, 1))
def test_corrupted_bytes_raise_only_history_error(changes, crashed, cut):
    data = bytearray(encode_run(OPS, 3, crashed))
    for at, byte in changes:
        data[int(at * (len(data) - 1))] = byte
    try_read(bytes(data[: int(cut * len(data))]))
