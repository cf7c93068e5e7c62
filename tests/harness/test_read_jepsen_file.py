"""Reading test.jepsen, the only file that a crashed run leaves: its history as far as it goes, or a clear error."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from splitbrain.harness.errors import HistoryError
from splitbrain.harness.history.edn_quick import values
from splitbrain.harness.history.formats import recognise
from splitbrain.harness.history.fressian import Reader
from splitbrain.harness.history.read import read_history
from tests.harness.fuzzing import attempt
from tests.harness.history_samples import WANTED, rows, stored
from tests.harness.jepsen_file import FRESSIAN, STREAM, File, Key, Ref, fressian, run, stream

OPS = [(i, time, Key(process) if isinstance(process, str) else process, *rest) for i, time, process, *rest in WANTED]


@pytest.mark.parametrize("chunk", [1, 3, 100])
def test_a_run_that_ended(tmp_path, chunk):
    path = stored(tmp_path, run(OPS, chunk))
    assert recognise(path.read_bytes()) == "jepsen"
    history = read_history(path)
    assert rows(history) == WANTED and history.notes == []


def test_a_run_that_crashed_keeps_what_was_written_before(tmp_path):
    """Operations are not in the file's index until their chunk of 16,384 is full."""
    whole, last = run(OPS, 4, crashed=True), stream(OPS[4:])
    history = read_history(stored(tmp_path, whole))
    assert rows(history) == WANTED and "its last 3 operations" in history.notes[0]
    seen = set()
    for cut in range(1, len(last)):
        history = read_history(stored(tmp_path, whole[:-cut]))
        assert rows(history) == WANTED[: len(history)] and len(history.notes) == (len(history) > 4)
        seen.add(len(history))
    assert seen == {4, 5, 6}


def test_files_of_other_years(tmp_path):
    """Before 2022 a history was one list of maps, in a block of its own; before 2021 the whole run was one map."""
    names = ("index", "time", "process", "type", "f", "value")
    maps = [dict(zip(names, (*op[:3], Key(op[3]), Key(op[4]), op[5]), strict=True)) for op in OPS]
    file = File()
    file.block(1, FRESSIAN, fressian(maps))
    file.block(2, FRESSIAN, fressian({"name": "a run", "history": Ref(1)}))
    file.index(2)
    assert rows(read_history(stored(tmp_path, bytes(file.data)))) == WANTED
    assert rows(read_history(stored(tmp_path, fressian({"name": "a run", "history": maps})))) == WANTED


def test_a_file_that_was_cleaned_up_has_its_index_first(tmp_path):
    """`gc!` writes the live blocks after the index; that must not look like a crash."""
    content = [(7, STREAM, stream(OPS)), (2, FRESSIAN, fressian({"history": Ref(7)}))]
    sizes, at = [28 + len(data) for _, _, data in content], 18 + 28 + 4 + 2 * 12
    file = File()
    file.places = {7: at, 2: at + sizes[0]}
    file.index(2)
    del file.places[1018]
    for block in content:
        file.block(*block)
    history = read_history(stored(tmp_path, bytes(file.data)))
    assert rows(history) == WANTED and history.notes == []


def test_what_is_broken_is_said(tmp_path):
    whole = run(OPS, 4)
    changed = bytearray(whole)
    changed[whole.index(b"append")] ^= 1
    for data, says in (
        (bytes(changed), "checksum is wrong"),
        (whole[:-30], "may have been cut"),
        (run([], 4), "no operation: the run ended before its first"),
        (whole[:9], "ends within its first 18 bytes"),
        (whole[:6] + b"\0\0\0\x09" + whole[10:], "version 9"),
    ):
        with pytest.raises(HistoryError, match=says) as caught:
            read_history(stored(tmp_path, data))
        assert caught.value.way_out


VALUES = st.recursive(
    st.one_of(st.none(), st.booleans(), st.integers(-(1 << 63), (1 << 63) - 1), st.floats(-1e9, 1e9), st.text(max_size=20)),
    lambda inner: st.one_of(st.lists(inner, max_size=10), st.dictionaries(st.text(max_size=3), inner, max_size=9)),
    max_leaves=20,
)  # fmt: skip


@settings(max_examples=300, deadline=None)
@given(VALUES)
def test_values_come_back(value):
    data = fressian(value)
    assert repr(Reader(data, 0, len(data)).read()) == repr(value)


def test_a_set_is_the_one_that_edn_has():
    data = fressian([{3, 1, 2}, set()])
    assert Reader(data, 0, len(data)).read() == values(b"[#{2 3 1} #{}]")[0]


@settings(max_examples=300, deadline=None)
@given(st.lists(st.tuples(st.floats(0, 1), st.integers(0, 255)), max_size=4), st.booleans(), st.floats(0.1, 1))
def test_changed_bytes_never_give_more_than_a_sentence(changes, crashed, cut):
    data = bytearray(run(OPS, 3, crashed))
    for at, byte in changes:
        data[int(at * (len(data) - 1))] = byte
    attempt(bytes(data[: int(cut * len(data))]))
