"""Finds the paths that lead to the same files, so that a copy has them once. Links and the host's own bind mounts hide that from a name."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import PurePosixPath


def choose_spellings(places: Mapping[str, str]) -> dict[str, str]:
    """Return path -> a spelling of it that begins with the outermost of these paths around it. `places` has each `PathFacts.place`.

    If /shop/link leads to /shop/state, for example, then /shop/link/logs becomes /shop/state/logs, provided that /shop/state is mounted.
    """
    where = {path: PurePosixPath(place) for path, place in places.items()}

    def rank(path: str) -> tuple[int, bool, str]:
        # A link within a copied folder would be copied as a link, and lead back to the original.
        is_inner = any(str(parent) in places for parent in PurePosixPath(path).parents)
        return len(where[path].parts), is_inner, path

    spellings = {}
    for path, place in where.items():
        outermost = min((other for other in places if place.is_relative_to(where[other])), key=rank)
        spellings[path] = str(outermost / place.relative_to(where[outermost]))
    return spellings
