"""Reads signatures.tsv, which lists each kernel that Python calls and the types of its arguments, so that it can be compiled in advance."""

from __future__ import annotations

from pathlib import Path

SIGNATURES = Path(__file__).with_name("signatures.tsv")


def read_signatures() -> dict[tuple[str, str], list[str]]:
    """Return the signatures of each kernel, by (its module, its name)."""
    signatures: dict[tuple[str, str], list[str]] = {}
    for module, name, signature in (line.split("\t") for line in SIGNATURES.read_text().splitlines() if not line.startswith("#")):
        signatures.setdefault((f"splitbrain.{module}", name), []).append(signature)
    return signatures
