"""The README's headline figures are those of the stored data."""

import importlib
from pathlib import Path

import pytest

TOP = Path(__file__).resolve().parents[2]


@pytest.fixture
def headlines(monkeypatch):
    monkeypatch.syspath_prepend(TOP / "bench")
    return importlib.import_module("headlines")


def test_the_readme_has_the_figures_of_the_stored_data(headlines):
    assert "\n".join(headlines.format_headlines()) in (TOP / "README.md").read_text(), "run ./dev bench page"
