"""Removes a hold together with its steps, so that shrinking need not try each of those alone."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from splitbrain.harness.experiments.reductions import ShrinkCase, Variant
from splitbrain.harness.experiments.relative_lines import Line, remove_lines, waits_for


def remove_held_parts(case: ShrinkCase) -> Iterator[Variant]:
    """Yield variants without one hold and the lines that follow from it."""
    for name, rest in _iter_remainders(case.lines):
        yield Variant(f"no hold ({name}) and none of its steps", case.with_changes(rest))
    for position, episode in enumerate(case.episodes):
        for name, rest in _iter_remainders(episode.lines):
            episodes = [*case.episodes[:position], episode._replace(lines=rest), *case.episodes[position + 1 :]]
            yield Variant(f"no hold ({name}) and none of its steps in {episode.name}", case._replace(episodes=episodes))


def _iter_remainders(lines: Sequence[Line]) -> Iterator[tuple[str, list[Line]]]:
    """Yield the name of each hold that has steps, and the lines that remain without it, if any do."""
    for start in reversed(range(len(lines))):
        if lines[start]["fault"] != "hold" or "name" not in lines[start]:
            continue
        part = [start]
        for position, line in enumerate(lines[start + 1 :], start + 1):
            if line["fault"] != "hold" and any(waits_for(line, lines[earlier]) for earlier in part):
                part.append(position)
        if len(part) > 1 and (rest := remove_lines(lines, part)):
            yield lines[start]["name"], rest
