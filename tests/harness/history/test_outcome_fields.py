"""An operation whose outcome is in a field that no checker reads is reported, in every format and at every size."""

import csv
import io
import json

import pytest

from splitbrain.harness.core.errors import HistoryError
from splitbrain.harness.history.read import read_history


def format_edn(op):
    words = {name: f":{value}" if isinstance(value, str) else json.dumps(value).replace("null", "nil") for name, value in op.items()}
    return "{" + ", ".join(f":{name} {word}" for name, word in words.items()) + "}"


def format_csv(ops):
    writer = csv.DictWriter(text := io.StringIO(), list(dict.fromkeys(name for op in ops for name in op)))
    writer.writeheader()
    writer.writerows(ops)
    return text.getvalue()


FORMATS = {
    "jsonl": lambda ops: "".join(f"{json.dumps(op)}\n" for op in ops),
    "edn": lambda ops: "".join(f"{format_edn(op)}\n" for op in ops),
    "json": lambda ops: json.dumps(ops, indent=1),
    "csv": format_csv,
}
SIZES = [*((name, 5) for name in FORMATS), ("jsonl", 20_000), ("edn", 20_000)]


def write_history(folder, name, count, usual, odd):
    """Write `count` writes whose completions have the fields `usual`; the one in the middle is changed by `odd`."""
    ops = []
    for number in range(count):
        call = {"process": 0, "type": "invoke", "f": "write", "value": number}
        ops += [call, call | {"type": "ok"} | usual | (odd if number == count // 2 else {})]
        ops[-2] = call | {"f": ops[-1]["f"]}
    path = folder / f"history.{name}"
    path.write_text(FORMATS[name]([{"index": index, "time": index} | op for index, op in enumerate(ops)]))
    return path


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("name", "count"), SIZES)
@pytest.mark.parametrize(("field", "usual"), [("success", {"success": True}), ("result", {}), ("Applied", {})])
def test_an_ok_that_did_not_succeed_is_reported(tmp_path, name, count, field, usual):
    with pytest.raises(HistoryError, match=f"operation {count // 2 * 2 + 1} has the type ok, but its field {field.lower()} is false"):
        read_history(write_history(tmp_path, name, count, usual, {field: False}))


@pytest.mark.slow
@pytest.mark.parametrize(("name", "count"), SIZES)
def test_a_read_whose_value_is_in_another_field_is_reported(tmp_path, name, count):
    with pytest.raises(HistoryError, match=f"operation {count // 2 * 2 + 1} is a read without a value"):
        read_history(write_history(tmp_path, name, count, {}, {"f": "read", "value": None, "result": 5}))


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("name", "count"), SIZES)
def test_fields_that_agree_with_the_type_change_nothing_and_keep_the_arrays(tmp_path, name, count):
    history = read_history(write_history(tmp_path, name, count, {"success": True, "result": 7}, {"type": "fail", "success": False}))
    assert len(history) == 2 * count and (history.table is not None) == (count > 5)
