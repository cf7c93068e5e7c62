"""Everything that a Markdown file refers to exists: pages, headings, and the files that docs/development/design.md names."""

import re
from pathlib import Path

import pytest

from testkit.harness.doc_steps import CODE, list_anchors

TOP = Path(__file__).parents[2]
FOLDERS = ("docs", "examples", "bench", "specs", "harness", "checkers", "nemeses", "workloads", "targets", "testkit", "tests")
PAGES = sorted([*TOP.glob("*.md"), *(page for folder in FOLDERS for page in (TOP / folder).rglob("*.md"))])


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(TOP)))
def test_link_targets_exist(page):
    links = [link for link in re.findall(r"\]\(([^)\s]+)\)", CODE.sub("", page.read_text())) if "://" not in link]
    for link in links:
        name, _, heading = link.partition("#")
        file = page.parent / name if name else page
        assert file.exists(), link
        assert not heading or heading in list_anchors(file), link


def test_files_named_in_design_exist():
    design = (TOP / "docs" / "development/design.md").read_text()
    named = set(re.findall(r"`((?:harness|checkers|nemeses|workloads|targets|specs|\.ci)/[\w/.]*)`", design))
    assert len(named) > 30
    assert [name for name in sorted(named) if not (TOP / name).exists()] == []
