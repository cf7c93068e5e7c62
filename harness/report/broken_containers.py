"""Describes the containers that were running or healthy before a run, and are not afterwards or have restarted unasked."""

from __future__ import annotations

from splitbrain.harness.store.results import Results


def describe_broken_containers(results: Results) -> str:
    """Name every such container with its problem, or return "" if there is none."""
    names_by_problem: dict[str, list[str]] = {}
    for name, problem in results.broken_containers.items():
        names_by_problem.setdefault(problem, []).append(name)
    return "; ".join(f"{', '.join(names)} ({problem})" for problem, names in names_by_problem.items())
