"""The pages that the source names exist."""

import re

import pytest

from testkit.harness.doc_steps import DOCS, list_anchors

SOURCE_FOLDERS = ("harness", "checkers", "nemeses", "targets", "workloads", "specs", "examples")
LINK = re.compile(r"(?<![\w/])docs/([\w/-]+\.md(?:#[\w-]+)?)")


def is_working(link):
    name, _, anchor = link.partition("#")
    page = DOCS / name
    return page.is_file() and (not anchor or anchor in list_anchors(page))


@pytest.mark.parametrize("folder", SOURCE_FOLDERS)
def test_source_names_only_current_pages(folder):
    files = [path for path in (DOCS.parent / folder).rglob("*") if path.suffix in (".py", ".toml")]
    assert files
    links = {link for path in files for link in LINK.findall(path.read_text())}
    assert [link for link in links if not is_working(link)] == []
