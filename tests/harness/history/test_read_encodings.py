"""Histories re-saved by editors, Windows, spreadsheets and archivers give the same operations, or an error that names the cause."""

import bz2
import gzip
import io
import json
import lzma
import re
import tarfile
import zipfile

import pytest

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.formats import jepsen_edn, jsonl
from splitbrain.harness.history.read import read_history
from tests.harness.history.history_samples import (
    ARRAY,
    EXPECTED_OPS,
    JSONL,
    LINE,
    PLAIN_EDN,
    RECORDS,
    STALE,
    to_json_lines,
    to_rows,
    write_history_file,
)

TEXTS = {"jsonl": JSONL, "ours": '{"splitbrain":1,"run":"r"}\n' + JSONL, "array": ARRAY, "edn": PLAIN_EDN, "vector": RECORDS}


def zipped(*contents):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        for number, content in enumerate(contents):
            archive.writestr(f"folder/{number}.jsonl", content)
    return file.getvalue()


ENCODERS = {
    "byte-order mark": lambda text: b"\xef\xbb\xbf" + text.encode(),
    "UTF-16": lambda text: text.encode("utf-16"),
    "UTF-16, big end first": lambda text: b"\xfe\xff" + text.encode("utf-16-be"),
    "UTF-16 without mark": lambda text: text.encode("utf-16-le"),
    "UTF-32": lambda text: text.encode("utf-32"),
    "UTF-32 without mark": lambda text: text.encode("utf-32-le"),
    "Windows": lambda text: text.replace("\n", "\r\n").encode(),
    "old Macs": lambda text: text.replace("\n", "\r").encode(),
    "blank lines and blanks": lambda text: ("\n \n" + text.replace("\n", "  \n\n")).encode() + b"\n \n",
    "out of a README": lambda text: f"```json\n{text}\n```\n".encode(),
    "out of a README, with a comment": lambda text: f"```json\n// a history\n{text}\n```\n".encode(),
    "a comment above": lambda text: b"// saved today\n\n# by me\n" + text.encode(),
    "a crash": lambda text: text.encode() + b"\0" * 5000,
    "gzip": lambda text: gzip.compress(text.encode()),
    "gzip of UTF-16": lambda text: gzip.compress(text.encode("utf-16")),
    "bzip2": lambda text: bz2.compress(text.encode()),
    "xz": lambda text: lzma.compress(text.encode()),
    "zip": zipped,
}


@pytest.mark.parametrize("saved", ENCODERS)
@pytest.mark.parametrize("text", TEXTS)
def test_the_same_operations_however_the_text_was_saved(tmp_path, text, saved):
    history = read_history(write_history_file(tmp_path, ENCODERS[saved](TEXTS[text])))
    assert to_rows(history) == EXPECTED_OPS and history.notes == []


@pytest.mark.parametrize("before", ["2026-01-02T03:04:05.678Z ", "[2026-01-02 03:04:05,678] INFO  client-1: ", "db1 | "])
@pytest.mark.parametrize("text", [JSONL, PLAIN_EDN], ids=["json", "edn"])
def test_operations_at_the_end_of_an_applications_log(tmp_path, text, before):
    logged = "".join(f"{before}{line}\n" for line in text.splitlines())
    history = read_history(write_history_file(tmp_path, logged.encode()))
    assert to_rows(history) == EXPECTED_OPS and history.notes == []
    mixed = f"{before}listening on 5432\n{logged}{before}config {{a=1}}\n"
    history = read_history(write_history_file(tmp_path, mixed.encode()))
    assert to_rows(history) == EXPECTED_OPS and history.notes == ["2 lines of the log without an operation were skipped"]
    wrong = logged.replace("invoke", "invoke}", 1) if text is PLAIN_EDN else logged.replace('"type"', '"process":{},"type"', 1)
    with pytest.raises(HistoryError, match=r"line 1|operation 0"):
        read_history(write_history_file(tmp_path, wrong.encode()))


REGISTER = "".join(
    json.dumps({"index": i, "process": process, "type": type_, "f": f, "value": value}, separators=(",", ":")) + "\n"
    for i, (process, type_, f, value) in enumerate(STALE * 3)
)
ARRAY_READABLE_TEXTS = {
    "jsonl": JSONL,
    "register": REGISTER,
    "edn": PLAIN_EDN,
    "records": PLAIN_EDN.replace("{:index", "#jepsen.history.Op{:index"),
}


@pytest.mark.parametrize("saved", ENCODERS)
@pytest.mark.parametrize("text", ARRAY_READABLE_TEXTS)
def test_array_readers_give_same_ops_in_every_encoding(tmp_path, monkeypatch, text, saved):
    path = write_history_file(tmp_path, ENCODERS[saved](ARRAY_READABLE_TEXTS[text]))
    usual = read_history(path)
    for module, names in ((jsonl, ("MIN_COLUMN_BYTES", "LARGE_TXNS")), (jepsen_edn, ("MIN_TXN_COLUMN_BYTES", "LARGE_COLUMNS"))):
        for name in names:
            monkeypatch.setattr(module, name, 0)
    large = read_history(path)
    assert to_rows(large) == to_rows(usual) and list(large.ops) == list(usual.ops) and large.notes == usual.notes
    if text == "register" and saved in ("UTF-16", "Windows", "gzip", "old Macs"):
        assert large.columns is not None or large.txns is not None  # they are as fast as any other


PACKED = gzip.compress(JSONL.encode())


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (PACKED[:-20], "is compressed \\(gzip\\) and damaged"),
        (PACKED[:30] + bytes(20) + PACKED[50:], "is compressed \\(gzip\\) and damaged"),
        (b"\x28\xb5\x2f\xfd" + bytes(9), "is compressed \\(zstd\\)"),
        (zipped(JSONL, JSONL), "is an archive of 2 files"),
        (zipped(), "is an archive of 0 files"),
        (b"7z\xbc\xaf\x27\x1c" + bytes(30), "compressed \\(7z\\), which this Python cannot unpack.*\n.*7z x "),
        (b'{"type":"invoke","f":"write","value":"caf\xe9","process":0}\n', "line 1: .*0xe9 is not UTF-8.*\n.*iconv -f WINDOWS-1252"),
        ((LINE + LINE.replace("w", "\xe4")).encode("latin-1"), "line 2: .*0xe4 is not UTF-8"),
    ],
)
def test_damaged_or_unsupported_encoding_is_rejected(tmp_path, data, says):
    with pytest.raises(HistoryError, match=says):
        read_history(write_history_file(tmp_path, data))


def test_tar_archive_is_rejected(tmp_path):
    with tarfile.open(tmp_path / "run.tar.gz", "w:gz") as archive:
        archive.add(write_history_file(tmp_path, JSONL), "history.jsonl")
    with pytest.raises(HistoryError, match="is an archive of several files"):
        read_history(tmp_path / "run.tar.gz")


def test_what_unpacks_to_more_than_memory_holds_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.core.util.decompress.MAX_UNPACKED_BYTES", 500)
    with pytest.raises(HistoryError, match="when unpacked"):
        read_history(write_history_file(tmp_path, PACKED))


FIELD_SPELLINGS = {
    "as text": lambda op: {name: str(value) if name in ("process", "index", "time") else value for name, value in op.items()},
    "with points": lambda op: {name: float(value) if name in ("process", "index") else value for name, value in op.items()},
    "text with points": lambda op: {**op, "process": f"{op['process']}.0"},
    "in capitals": lambda op: {**op, "type": op["type"].upper()},
    "as keywords": lambda op: {**op, "type": f":{op['type']} "},
    "names in capitals": lambda op: {name.upper(): value for name, value in op.items()},
    "names of Go": lambda op: {name.title(): value for name, value in op.items()},
    "dates": lambda op: {**op, "time": f"2024-05-31T10:20:30.{op['time']:06}Z"},
    "short dates": lambda op: {**op, "time": f"2024-05-31 10:20:{op['time']:02}"},
}
LAYOUTS = {
    "lines": lambda ops: "".join(json.dumps(op) + "\n" for op in ops),
    "a comma after each": lambda ops: "".join(json.dumps(op) + ",\n" for op in ops),
    "over several lines": lambda ops: "\n".join(json.dumps(op, indent=2) for op in ops) + "\n",
    "an array": lambda ops: json.dumps(ops, indent=1),
    "an array with a last comma": lambda ops: json.dumps(ops)[:-1] + ",\n]\n",
    "held by an object": lambda ops: json.dumps({"run": 7, "history": ops}),
    "all on one line": lambda ops: "".join(map(json.dumps, ops)),
    "as Python prints them": lambda ops: "".join(f"{op}\n" for op in ops),
    "as EDN with strings": lambda ops: "".join(json.dumps(op).replace('":', '"').replace("null", "nil") + "\n" for op in ops),
}


@pytest.mark.parametrize("spread", LAYOUTS)
@pytest.mark.parametrize("written", FIELD_SPELLINGS)
def test_the_same_operations_however_fields_are_written(tmp_path, written, spread):
    ops = [json.loads(line) for line in to_json_lines(*STALE, index=range(4), time=range(4)).splitlines()]
    history = read_history(write_history_file(tmp_path, LAYOUTS[spread]([FIELD_SPELLINGS[written](op) for op in ops])))
    assert [(op.index, op.process, op.type, op.f, op.value) for op in history.ops] == [(i, *op) for i, op in enumerate(STALE)]
    assert [type(op.process) for op in history.ops] == [int] * 4
    times = [op.time for op in history.ops]
    assert [time - times[0] for time in times] in ([0, 1, 2, 3], [0, 1000, 2000, 3000], [0, 10**9, 2 * 10**9, 3 * 10**9])


@pytest.mark.parametrize(
    ("text", "says"),
    [
        (to_json_lines(*STALE, time=["now"] * 4), "operation 0: time 'now'"),
        (to_json_lines(*STALE)[:-2].replace("}\n", ",}\n"), "line 1: not an operation"),
        (json.dumps(json.loads(LINE), indent=1) + "\n{\n 1}\n", "line 7: not an operation"),
        ("".join(re.sub(r'"process": \d, ', "", line) + "\n"
                 for line in to_json_lines(STALE[0], STALE[2], STALE[1], STALE[3]).splitlines()),
         "operation 3: it does not follow its invocation, and no operation names its process"),
    ],
)  # fmt: skip
def test_error_names_position_and_cause(tmp_path, text, says):
    with pytest.raises(HistoryError, match=says):
        read_history(write_history_file(tmp_path, text))


TRUNCATABLE_TEXTS = {
    "edn": PLAIN_EDN,
    "records": PLAIN_EDN.replace("{:index", "#jepsen.history.Op{:index"),
    "vector": "[" + PLAIN_EDN.replace("\n", "\n ").rstrip() + "]\n",
    "broken lines": PLAIN_EDN.replace(", :process", ",\n  :process"),
    "array": ARRAY + "\n",
    "spread": "\n".join(json.dumps(json.loads(line), indent=1) for line in JSONL.splitlines()) + "\n",
}


@pytest.mark.costly
@pytest.mark.parametrize("name", TRUNCATABLE_TEXTS)
def test_truncated_last_operation_is_dropped_with_note(tmp_path, name):
    text = TRUNCATABLE_TEXTS[name]
    last = max(text.rfind(begin) for begin in ("{:index", "#jepsen", '{"index"', '{\n "index"'))
    for end in range(last + 1, len(text) - 3):
        if text[end - 1] == "\n" and name == "broken lines":
            continue  # this looks like a complete but invalid line
        history = read_history(write_history_file(tmp_path, text[:end]))
        assert to_rows(history) == EXPECTED_OPS[:6], text[last:end]
        assert len(history.notes) == 1 and "incomplete" in history.notes[0]


def test_error_in_middle_is_not_taken_for_truncation(tmp_path):
    for text in (PLAIN_EDN, TRUNCATABLE_TEXTS["vector"], TRUNCATABLE_TEXTS["broken lines"]):
        broken = text.replace("[:r 3 []]]", "[:r 3 []", 1)
        with pytest.raises(HistoryError, match=r"line \d+: an unmatched ."):
            read_history(write_history_file(tmp_path, broken.rstrip()))
