"""Gives each different crash a name of its own, so that a search reports and shrinks it apart from the others."""

from __future__ import annotations

import zlib
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.report.crashes import CRASH


def name_crash(kind: str) -> str:
    """Return the name of the crash whose anomalies have this `kind`."""
    return f"{CRASH}-{zlib.crc32(kind.encode()):08x}"


def name_crashes(results: Mapping[str, Any]) -> dict[str, str]:
    """Return name -> description for the different crashes in a results.json, the earliest first. A name can be part of a file's name."""
    crashes: dict[str, str] = {}
    for anomaly in results.get("anomalies", ()):
        if anomaly["type"] == CRASH and (kind := anomaly.get("kind")):
            crashes.setdefault(name_crash(kind), anomaly.get("witness", {}).get("text", kind))
    return crashes


def has_finding(results: Mapping[str, Any], name: str) -> bool:
    """Return whether a results.json has this type of anomaly, or the crash of this name."""
    return name in results.get("counts", ()) or name in name_crashes(results)
