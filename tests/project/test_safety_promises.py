"""Each promise of the safety page has a test that names it, and each such name is a promise."""

import re

from tests.harness.wheel import TOP


def test_the_page_and_the_tests_name_the_same_promises():
    promised = re.findall(r"(?m)^\| `([\w-]+)` \|", (TOP / "docs/concepts/safety.md").read_text())
    sources = (path.read_text() for path in (TOP / "tests").rglob("test_*.py"))
    tested = {name for source in sources for name in re.findall(r'(?m)^@pytest\.mark\.promise\(name="(.*)"\)$', source)}
    assert promised and sorted(promised) == sorted(tested)
