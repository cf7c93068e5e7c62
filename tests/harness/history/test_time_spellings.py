"""Large files get arrays with each spelling of time, and those hold exactly what the general reader gives."""

import csv
import io
import json
import random
from datetime import UTC, datetime, timedelta, timezone

import numpy as np
import pytest

from splitbrain.harness.history.arrays.outline import build_outline
from splitbrain.harness.history.arrays.table import read_table
from splitbrain.harness.history.raw_ops import parse_date
from splitbrain.harness.history.read import read_history
from testkit.checkers.file_shapes import format_edn
from tests.harness.history.both_paths import generate_ops, make_all_large, read_both_ways

START = datetime(2024, 2, 29, 23, 59, 50, tzinfo=UTC)


def to_date(millis):
    return START + timedelta(milliseconds=millis)


SPELLINGS = {
    "nanoseconds": lambda millis: 1_700_000_000 * 10**9 + millis * 10**6,
    "seconds": lambda millis: millis / 1000,
    "UTC": lambda millis: to_date(millis).strftime("%Y-%m-%dT%H:%M:%S.%fZ"),
    "nine digits": lambda millis: to_date(millis).strftime("%Y-%m-%dT%H:%M:%S.%f789Z"),
    "no zone": lambda millis: str(to_date(millis).replace(tzinfo=None)),
    "comma": lambda millis: to_date(millis).strftime("%Y-%m-%d %H:%M:%S,%f")[:-3],
    "several zones": lambda millis: to_date(millis).astimezone(timezone(timedelta(minutes=millis % 7 * 30 - 90))).isoformat(),
    "short zone": lambda millis: to_date(millis).astimezone(timezone(timedelta(hours=2))).strftime("%Y-%m-%d %H:%M:%S.%f%z"),
}


def write_csv(ops, delimiter=","):
    text, names = io.StringIO(), [*(name for name in ("index", "time") if name in ops[0]), "process", "type", "f", "node", "error"]
    rows = [[*(op.get(name) for name in names), json.dumps(op["value"])] for op in ops]
    csv.writer(text, delimiter=delimiter, lineterminator="\n").writerows([[*names, "value"], *rows])
    return text.getvalue()


def write_edn(ops, tag=""):
    def format_field(name, value):
        is_date = name == "time" and isinstance(value, str)
        return f":{name} " + (tag + json.dumps(value) if is_date else format_edn(value, keywords=name != "node"))

    return "".join("{" + ", ".join(format_field(*field) for field in op.items()) + "}\n" for op in ops)


FORMATS = {
    "h.jsonl": lambda ops: "".join(json.dumps(op) + "\n" for op in ops),
    "h.json": lambda ops: json.dumps(ops, indent=1),
    "h.csv": write_csv,
    "semicolons.csv": lambda ops: write_csv([op | {"time": format_cell(op["time"], ",")} for op in ops], ";"),
    "spreadsheet.csv": lambda ops: write_csv([op | {"time": format_cell(op["time"], ".")} for op in ops]),
    "h.edn": write_edn,
    "inst.edn": lambda ops: write_edn(ops, "#inst "),
}


def format_cell(time, mark):
    """Write seconds as a spreadsheet does: whole ones without a fraction."""
    return f"{time:g}".replace(".", mark) if isinstance(time, float) else time


def generate_timed_ops(seed, kind, spell, *, has_index=False):
    ops = generate_ops(random.Random(seed), kind)
    return [{name: value for name, value in op.items() if has_index or name != "index"} | {"time": spell(250 * op["index"])} for op in ops]


def list_rows(outline):
    fs, nodes = (np.array(outline.names)[column].tolist() for column in (outline.f, outline.node))
    return list(zip(*(column.tolist() for column in (*outline[:3], outline.erred)), fs, nodes, strict=True))


@pytest.mark.parametrize("name", FORMATS)
@pytest.mark.parametrize("spelling", SPELLINGS)
def test_each_spelling_gets_arrays_and_an_outline_in_each_format(name, spelling, tmp_path, monkeypatch):
    make_all_large(monkeypatch)
    path = tmp_path / name
    for seed, kind in enumerate(["cas", "append", "unique", "w"]):
        path.write_text(FORMATS[name](generate_timed_ops(seed, kind, SPELLINGS[spelling], has_index=seed >= 2)))
        assert read_both_ways(path)
        history = read_history(path)
        assert "Python read" not in history.route, history.route
        rows, completions = list_rows(history.outline), list(history.where(history.outline.kind > 0))
        assert not history.is_decoded
        assert rows == list_rows(build_outline(list(history.ops)))
        assert completions == [op for op in history.ops if op.type != "invoke"]


ODD_TIMES = [
    *(5, 5.5, "5", "", " 2024-03-01T00:00:00 ", "2024-03-01", "20240301T000000", "2024-02-30T00:00:00", "2024-03-01T00:00:60"),
    *("1969-12-31T23:59:59.5", "0001-01-01T00:00:00", "9999-01-01T00:00:00", "2031-01-01T00:00:00Z", "1,5", "1.5", "1.", "01", "-1.5"),
]


@pytest.mark.parametrize("name", FORMATS)
def test_one_odd_time_is_read_or_refused_alike(name, tmp_path, monkeypatch, sample):
    make_all_large(monkeypatch)
    path = tmp_path / name
    for seed in range(sample(200, quick=30)):
        rng = random.Random(f"{name} {seed}")
        spell = SPELLINGS[rng.choice(["UTC", "seconds"])]
        ops = generate_timed_ops(seed, rng.choice(["cas", "append"]), spell, has_index=rng.random() < 0.5)
        nemesis_ops = [op for op in ops if op["process"] == "nemesis"]
        rng.choice(rng.choice([ops, nemesis_ops or ops]))["time"] = rng.choice(ODD_TIMES)
        path.write_text(FORMATS[name](ops))
        read_both_ways(path)


@pytest.mark.parametrize("kind", ["cas", "append"])
def test_dates_under_our_header_are_read_alike(kind, tmp_path, monkeypatch):
    make_all_large(monkeypatch)
    ops = [op for op in generate_timed_ops(1, kind, SPELLINGS["UTC"]) if op["process"] != "nemesis"]
    ops = [op | {"index": index} | ({"type": "info", "value": None} if op["type"] == "fail" else {}) for index, op in enumerate(ops)]
    (path := tmp_path / "h.jsonl").write_text(FORMATS["h.jsonl"]([{"splitbrain": 1}, *ops]))
    read_both_ways(path)


def test_python_gives_the_same_time_for_each_date_that_the_kernel_accepts(sample):
    rng, accepted = random.Random(1), 0
    for _ in range(count := sample(10_000, quick=1_500)):
        year = rng.choice([1969, 1970, 2000, 2023, 2024, 2100, 2200, 2201])
        day = f"{year}-{rng.randint(0, 13):02}-{rng.choice([0, 1, 9, 28, 29, 30, 31]):02}"
        seconds = rng.choice(["", ":00", ":59", ":60", ":07.5", ":07,25", ":07.", ":07.123456", ":07.9999999999"])
        zone = rng.choice(["", "", "Z", "Z", "z", "+02", "-0330", "+23:59", "-00:00", "+24:00", "+02:", "+02:60", "+02:00:30"])
        letters = list(f"{day}{rng.choice('T ')}{rng.randint(0, 24):02}:{rng.randint(0, 60):02}{seconds}{zone}")
        if rng.random() < 0.2:
            letters[rng.randrange(len(letters))] = rng.choice(["", *"0159:-+.,TZ "])
        date = "".join(letters)
        table = read_table(json.dumps({"time": date, "process": 0, "type": "invoke", "f": "read"}).encode(), 0)
        if table is not None:
            accepted += 1
            assert table.time.tolist() == [parse_date(date)], date
    assert accepted > count / 10
