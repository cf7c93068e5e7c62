"""The pages that the source names exist, and so do those that a released version prints."""

import re

import pytest

from testkit.harness.doc_steps import DOCS, is_forwarding_page, list_anchors

SOURCE_FOLDERS = ("harness", "checkers", "nemeses", "targets", "workloads", "specs", "examples")
LINK = re.compile(r"(?<![\w/])docs/([\w/-]+\.md(?:#[\w-]+)?)")
RELEASED_LINKS = (DOCS.parent / "tests/project/released_links.txt").read_text().split()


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
    assert [link for link in links if is_forwarding_page(DOCS / link.partition("#")[0])] == []


def test_links_of_released_versions_work():
    assert [link for link in RELEASED_LINKS if not is_working(link)] == [], "leave a page with the title `Moved` and a link there"
