"""Reads the file of `--accept` for an assessment. A line accepts one type of finding, under one failure of one service:

accept."not-recovered: power-cut in db" = "we rebuild replicas by hand"
accept."lost-write: primary-isolation in db" = { reason = "replication is asynchronous", max_loss = "10s" }

Another kind of line leaves out a store or a member that was not tested:

accept."not-tested: search" = "it is rebuilt from the database"

A third accepts background work that fails:

accept."chore-failed: archive in db" = "the deployment creates that folder"

The same file may have the lines and keys of a recording (recording/accepted.py). Each kind of run skips those of the other.
"""

from __future__ import annotations

import re
import tomllib
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.failures import list_failure_names
from splitbrain.harness.core.settings.durations import parse_seconds
from splitbrain.harness.store.assessment import EPISODES, Acceptance
from splitbrain.harness.store.toml_file import load_toml

LOST_WRITE = "lost-write"
OUTAGE_TYPES = ("outage-too-long", "majority-outage")
RECORDING_KEYS = ("ignore", "data", "within")
HINT = 'copy the `to accept` lines of a verdict; the bounds are max_loss = "10s", max_outage = "30s" and max_count = 100'
_ROW_NAME = re.compile(r"(?P<type>\S+): (?P<failure>\S+) in [^/]+")
_GAP_NAME = re.compile(r"not-tested: (\S+|broker \d+)")
_CHORE_NAME = re.compile(r"chore-failed: \S+ in [^/]+")
_RECORDED_NAME = re.compile(r".+: .+ in .+")
_SERVICE_AT_END = re.compile(r" in [\w.-]+$")  # a route has a method and a path


class _Line(msgspec.Struct, forbid_unknown_fields=True):
    reason: str
    max_count: int | None = None
    max_loss: str | float | None = None
    max_outage: str | float | None = None


def name_finding(type_: str, failure: str, service: str) -> str:
    """Return the name by which the file accepts a finding."""
    return f"{type_}: {failure} in {service}"


def name_gap(service: str) -> str:
    """Return the name by which the file leaves out a store or a member."""
    return f"not-tested: {service}"


def is_row_name(name: str) -> bool:
    """Return whether a name is that of an assessment's finding or gap, and not of a recording's finding."""
    if _GAP_NAME.fullmatch(name) or _CHORE_NAME.fullmatch(name):
        return True
    match = _ROW_NAME.fullmatch(name)
    return match is not None and match["failure"] in (*list_failure_names(), EPISODES)


def read_accept_file(path: str, hint: str) -> dict[str, Any]:
    """Return the file's keys. Raise UsageError, with this hint if it is no TOML."""
    try:
        return load_toml(Path(path))
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error.strerror}", way_out="create it, or leave out --accept") from error
    except tomllib.TOMLDecodeError as error:
        raise UsageError(f"{path} is no file of accepted findings: {error}", way_out=hint) from error


def load_accepted_rows(path: str) -> dict[str, Acceptance]:
    """Return a finding's name -> why and how far it is accepted. `path` may be "". Raise UsageError for a mistake."""
    if not path:
        return {}
    content = read_accept_file(path, HINT)
    if unknown := sorted(content.keys() - {"accept", *RECORDING_KEYS}):
        raise UsageError(f"{path} has the unknown key `{unknown[0]}`", way_out=HINT)
    lines = content.get("accept", {})
    if not isinstance(lines, dict):
        raise UsageError(f"{path}: `accept` is not followed by the name of a finding", way_out=HINT)
    accepted = {}
    for name, value in lines.items():
        if is_row_name(name):
            accepted[name] = _read_line(f'{path}: "{name}"', name.partition(": ")[0], value)
        elif _SERVICE_AT_END.search(name) or not _RECORDED_NAME.fullmatch(name):
            hint = f'a name is "TYPE: FAILURE in SERVICE", as a verdict prints it; the failures are {", ".join(list_failure_names())}'
            raise UsageError(f'{path}: "{name}" is not the name of a finding', way_out=hint)
    return accepted


def _read_line(place: str, type_: str, value: Any) -> Acceptance:
    try:
        line = _Line(value) if isinstance(value, str) else msgspec.convert(value, _Line)
    except msgspec.ValidationError as error:
        raise UsageError(f"{place} takes a reason, or a reason with bounds: {error}", way_out=HINT) from error
    if not line.reason.strip():
        raise UsageError(f"{place} has no reason", way_out="say why it is accepted: the verdict shows that")
    if line.max_count is not None and not 0 <= line.max_count < 2**63:
        raise UsageError(f"{place} has a max_count that is out of range", way_out="give a count, such as max_count = 100")
    if line.max_loss is not None and type_ != LOST_WRITE:
        raise UsageError(f"{place} has a max_loss, which applies only to {LOST_WRITE}", way_out="use max_count")
    max_loss_s = _read_seconds(line.max_loss, f"{place}: max_loss")
    max_outage_s = _read_seconds(line.max_outage, f"{place}: max_outage")
    return Acceptance(line.reason, line.max_count, max_loss_s, max_outage_s)


def _read_seconds(value: str | float | None, place: str) -> float | None:
    if value is None:
        return None
    hint = 'give it in seconds, such as "10s"'
    if "T" in str(value):
        raise UsageError(f"{place} cannot depend on the failover time T", way_out=hint)
    try:
        return parse_seconds(value, 1.0, place)
    except UsageError as error:
        raise UsageError(error.seen, way_out=hint) from error
