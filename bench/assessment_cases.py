"""The cases of bench/assessment.py, and the comparison of a table with their labels."""

from __future__ import annotations

import tomllib
from collections.abc import Iterator, Sequence
from pathlib import Path

import msgspec
from assessment_probe import Access
from evidence_blocks import Row
from public_projects import read_projects

NAME = "assessment"
# A label says which rows apply, and which must be invalid. Of any other row, the measurement asks only for a verdict and its figures.
LABELLED_FAILURES = ("replica-restart", "primary-stop", "primary-kill", "primary-isolation", "power-cut")


class Label(msgspec.Struct, forbid_unknown_fields=True):
    """What the table has to say about one data service. assessment.toml explains the fields."""

    target: str
    nodes: int
    must: list[str] = []
    may: list[str] = []
    inapplicable: list[str] = []
    optional: list[str] = []
    probe: Access | None = None


class Case(msgspec.Struct, forbid_unknown_fields=True):
    """A Compose file and its labels. Without a `repository`, it is one of this checkout."""

    path: str
    services: list[Label]
    repository: str = ""
    commit: str = ""
    layout: str = ""
    held_out: bool = False
    environment: dict[str, str] = {}
    repeats: int = 1
    limit_s: float = 0.0


def read_cases() -> dict[str, Case]:
    """Return the cases by name, in the order in which they are run."""
    entries = tomllib.loads(Path(__file__).with_name(f"{NAME}.toml").read_text())
    for name, project in read_projects().items():
        entries[name].update(repository=project.repository, commit=project.commit, path=project.path, layout=project.layout)
    return msgspec.convert(entries, dict[str, Case])


def list_misses(labels: Sequence[Label], rows: Sequence[Row]) -> Iterator[str]:
    """Yield each way in which the table is incomplete or contradicts the labels. No two labels may have the same target."""
    if not rows:
        yield "no table"
        return
    found = sorted({row["service"]: (row["target"], row["nodes"]) for row in rows}.values())
    expected = sorted((label.target, label.nodes) for label in labels)
    if found != expected:
        yield f"services {found} instead of {expected}"
    for label in labels:
        own = {row["failure"]: row for row in rows if row["target"] == label.target}
        for failure in dict.fromkeys([*LABELLED_FAILURES, *own]):
            if miss := _judge_row(label, failure, own.get(failure)):
                yield f"{label.target} {failure}: {miss}"


def _judge_row(label: Label, failure: str, row: Row | None) -> str:
    if row is None:
        return "" if failure in label.inapplicable + label.optional else "no row"
    if failure in label.inapplicable:
        return "does not apply"
    if row["valid"] == "unknown":
        return "unknown"
    if row["valid"] is False and failure in LABELLED_FAILURES:
        return "" if failure in label.must + label.may else f"unexpected {', '.join(row['findings'])}"
    if failure in label.must and row["valid"] is True:
        return "no finding"
    return "a figure is missing" if row["lost"] is None or row["writes_down_s"] is None else ""
