"""The summaries in docs/evidence/ and bench/RESULTS.md are those of the stored data, and do not hide a failure."""

import importlib
import json
import re
import shutil
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[2]
PAGES = (TOP / "docs/evidence/index.md", TOP / "bench/RESULTS.md")
COMMAND = re.compile(r"`(\./dev (bench|test)|splitbrain) ")
FIGURE = re.compile(r"<!-- figures: |\d of \d|\d ?%|\d s\b")
SECTION = re.compile(r"^(?=#+ )", re.MULTILINE)


@pytest.fixture
def page(monkeypatch):
    monkeypatch.syspath_prepend(TOP / "bench")
    return importlib.import_module("page")


@pytest.mark.costly
def test_the_pages_have_the_figures_of_the_stored_data(page):
    blocks = page.format_evidence()
    stale = [path.name for path, text in page.fill_blocks(blocks).items() if text != path.read_text()]
    assert not stale, "run ./dev bench page"
    pattern = importlib.import_module("evidence_blocks").BLOCK
    marked = [name for path in PAGES for _, name, _ in pattern.findall(path.read_text())]
    assert sorted(marked) == sorted(blocks)


@pytest.mark.parametrize("path", PAGES, ids=lambda path: path.name)
def test_each_section_with_figures_names_a_command(path):
    sections = [" ".join(section.split()) for section in SECTION.split(path.read_text())]
    incomplete = [text[:60] for text in sections if FIGURE.search(text) and not COMMAND.search(text)]
    assert not incomplete, "end a generated block with format_source(), or write the command beside the figures"


@pytest.mark.parametrize(
    ("shown", "expected"),
    [(["b", "b"], "commit `b`"), (["c", "b", "c"], "2 commits"), (["b", ""], "unrecorded commits")],
)
def test_a_block_names_a_commit_only_if_all_its_rows_are_from_it(page, shown, expected):
    _, source = page.bugs_page.format_source("./dev bench trial", "trial", [{"commit": commit} for commit in shown])
    assert expected in source


@pytest.mark.costly
@pytest.mark.parametrize(
    ("name", "case", "change", "shown"),
    [
        ("crash_bugs", "Relink", {"right": 9}, "`Relink`"),
        ("sweep", "etcd-new on 3", {"runs": 5, "valid": 4}, "1 of `etcd-new`"),
        ("stacks", "pool-fixed", {}, "`pool-fixed`"),
    ],
)
def test_a_failed_case_is_named(page, monkeypatch, tmp_path, name, case, change, shown):
    figures = shutil.copytree(TOP / "bench/figures", tmp_path / "figures")
    row = next(row for row in page.bugs_page.read_newest_rows(name) if row["case"] == case)
    with (figures / f"{name}.jsonl").open("a") as file:
        file.write(json.dumps({**row, **change, "passed": False}) + "\n")
    monkeypatch.setattr("evidence_blocks.FIGURES", figures)
    assert shown in " ".join(page.format_evidence()[name])


def test_anomalies_of_our_own_examples_are_not_counted(page, monkeypatch):
    pages = page.bugs_page

    def count():
        return int(re.search(r"\d+", next(pages.format_track()))[0])

    others = count()
    monkeypatch.setattr(pages, "OWN_SYSTEMS", ())
    own = [each for each in pages.read_findings(pages.FINDINGS) if each.system in ("quorum_store", "order_service")]
    assert own and count() == others + len(own)


def test_the_track_record_names_its_misses(page):
    published = page.bugs_page.judge_published()
    assert published["nats-6888"] and "nats-6888-control" not in published
    assert not published["etcd-17780"], "its run showed another anomaly"
    assert f"{list(published.values()).count(False)} of {len(published)}" in " ".join(page.bugs_page.format_published())


def test_defects_are_called_model_labelled_and_their_aids_are_declared(page):
    assert "model-labelled" in " ".join(page.bugs_page.format_recordings())
    for script in (TOP / "bench" / "applications").glob("*/reproduce.py"):
        slows_database = any(word in script.read_text() for word in ("pg_sleep", "SLEEP(", "STALL"))
        assert slows_database == ("\naid = " in script.with_name("findings.toml").read_text()), script
