"""The table in docs/patterns/ keeps the newest figures of each variant, and says which of them are outdated."""

import importlib
import json
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[2]
TARGET = "order_service"


@pytest.fixture
def matrix(monkeypatch):
    monkeypatch.syspath_prepend(TOP / "bench")
    return importlib.import_module("matrix")


@pytest.fixture
def row(matrix, monkeypatch, tmp_path):
    """Return a pattern, after giving the script empty folders for figures and runs."""
    monkeypatch.setattr(matrix, "FIGURES", tmp_path)
    monkeypatch.setattr(matrix, "TOP", tmp_path)
    monkeypatch.setattr(matrix, "describe_commit", lambda: "new")
    monkeypatch.setattr(matrix, "_list_matrix_targets", lambda: [TARGET])
    (tmp_path / "store").mkdir()
    return matrix.read_stored_figures(TARGET).rows[0]


def write_figures(folder, row, *runs):
    """Write one run for each (side, fingerprint, seed, p50 in ms)."""
    common = {"commit": "old", "pattern": row.pattern, "cluster": "local", "exit_code": 0, "promised": True, "valid": True}
    lines = [{**common, "side": side, "mark": mark, "seed": seed, "p50_ms": ms, "run": f"{side}-{mark}"} for side, mark, seed, ms in runs]
    (folder / f"matrix-{TARGET}.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))


def format_line(matrix, row):
    return next(line for line in matrix.format_results() if line.startswith(f"| [{row.pattern}]"))


def test_the_page_has_the_figures_of_the_stored_data(matrix):
    assert "\n".join(matrix.format_results()) in matrix.INDEX.read_text(), "run ./dev bench page"


def test_a_changed_variant_shows_its_last_figures_as_outdated(matrix, row, tmp_path):
    write_figures(tmp_path, row, ("off", "first", 1, 90.0), ("off", "second", 2, 1.0), ("on", "second", 2, 2.0))
    line = format_line(matrix, row)
    assert "| 1.0→2.0 |" in line and line.endswith("| `old` (outdated) |")
    assert matrix.load_matrices()[TARGET][1] == []


def test_new_runs_replace_only_the_figures_of_their_variant(matrix, row, tmp_path):
    write_figures(tmp_path, row, ("off", "earlier", 1, 1.0), ("on", "earlier", 1, 2.0))
    write_figures(tmp_path / "store", row, ("on", row.fingerprint("on"), 2, 4.0))
    matrix.import_figures(TARGET)
    line = format_line(matrix, row)
    assert "| 1.0→4.0 |" in line and line.endswith("| `old`, `new` (outdated) |")
    write_figures(tmp_path / "store", row, ("off", row.fingerprint("off"), 2, 3.0))
    matrix.import_figures(TARGET)
    line = format_line(matrix, row)
    assert "| 3.0→4.0 |" in line and line.endswith("| `new` |")
