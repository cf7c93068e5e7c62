"""The summaries in docs/evidence/ are those of the stored data, and do not hide a failure."""

import importlib
import json
import shutil
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[2]


@pytest.fixture
def page(monkeypatch):
    monkeypatch.syspath_prepend(TOP / "bench")
    return importlib.import_module("page")


def test_the_pages_have_the_figures_of_the_stored_data(page):
    blocks = page.format_evidence()
    stale = [path.name for path, text in page.fill_blocks(blocks).items() if text != path.read_text()]
    assert not stale, "run ./dev bench page"
    pattern = importlib.import_module("evidence_blocks").BLOCK
    marked = [name for path in (TOP / "docs/evidence").glob("*.md") for _, name, _ in pattern.findall(path.read_text())]
    assert sorted(marked) == sorted(blocks)


@pytest.mark.parametrize(
    ("name", "case", "change", "shown"),
    [
        ("crash_bugs", "Relink", {"right": 9}, "These failed: `Relink`"),
        ("sweep", "etcd-new on 3", {"runs": 5, "valid": 4}, "1 of `etcd-new`"),
        ("effects", "safe-gitea-star, run 1", {"verdict": "unknown"}, "| `safe-gitea-star` |"),
    ],
)
def test_a_failed_case_is_named(page, monkeypatch, tmp_path, name, case, change, shown):
    figures = shutil.copytree(TOP / "bench/figures", tmp_path / "figures")
    row = next(row for row in page.read_newest_rows(name) if row["case"] == case)
    with (figures / f"{name}.jsonl").open("a") as file:
        file.write(json.dumps({**row, **change, "passed": False}) + "\n")
    monkeypatch.setattr("evidence_blocks.FIGURES", figures)
    assert shown in " ".join(page.format_evidence()[name])
