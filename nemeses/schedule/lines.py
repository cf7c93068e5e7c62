"""Schedule files: what breaks when, one `[[line]]` per fault, and `[mix]`; those that are shipped, and any other.

Why it exists  a run that found something must be repeated, shortened, changed by hand; so a schedule is a TOML file (docs/schedules.md).
Relies on      line.py for a single line, mix.py for the lines that a `[mix]` draws.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.errors import UsageError
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.nemeses.schedule import targets
from splitbrain.nemeses.schedule.line import Frame, Line, read_line
from splitbrain.nemeses.schedule.mix import draw_mix

TOP = ("says", "drawn", "line", "mix", "kind")
NAME = re.compile(r"[A-Za-z][\w-]*")
SHIPPED = Path(__file__).parent.parent / "schedules"


def shipped() -> dict[str, str]:
    """Schedules that come with Splitbrain: name -> its own description."""
    return {path.stem: str(tomllib.loads(path.read_text())["says"]) for path in sorted(SHIPPED.glob("*.toml"))}


def schedule_path(given: str) -> Path:
    """The file for `--schedule`: a path, or the name of a shipped schedule. UsageError that lists them."""
    if (path := Path(given)).is_file():
        return path
    if NAME.fullmatch(given) and (path := SHIPPED / f"{given}.toml").is_file():
        return path
    names = ", ".join(sorted(path.stem for path in SHIPPED.glob("*.toml")))
    raise UsageError(f"{given} is not a file, and no schedule of that name is shipped", way_out=f"give a file, or one of: {names}")


def read_schedule(path: Path, frame: Frame) -> list[Line]:
    """The lines of a schedule file, including those that its `[mix]` draws. UsageError names file, line and key."""
    try:
        data = load_toml(path)
    except OSError as error:
        raise UsageError(f"{path} cannot be read: {error}", way_out="give the path of a schedule.toml") from error
    except tomllib.TOMLDecodeError as error:
        raise UsageError(f"{path} is not TOML: {error}", way_out="mend the line named") from error
    lines = data.get("line", [] if "mix" in data else None)
    if not isinstance(lines, list) or not all(isinstance(line, dict) for line in lines):
        raise UsageError(f"{path} has no [[line]]", way_out='write one [[line]] per fault, with at = "5s", fault = "partition", ...')
    if unknown := sorted(set(data) - set(TOP)):
        raise UsageError(f"{path}: {unknown[0]!r} means nothing in a schedule", way_out=f"there are: {', '.join(TOP)}")
    if not isinstance(drawn := data.get("drawn", False), bool):
        raise UsageError(f"{path}: drawn = {drawn!r} is neither true nor false", way_out="drawn = true, or leave it out")
    read = [msgspec.structs.replace(line, loose=drawn) for line in read_lines(lines, str(path), frame)]
    if "mix" in data:
        read += draw_mix(data, str(path), frame, len(read))
    return read


def read_lines(lines: Sequence[Mapping[str, Any]], where: str, frame: Frame) -> list[Line]:
    """Lines from data, each checked. UsageError names `where`, line and key; if `where` is "" (by hand), only the fault."""
    names: dict[str, int] = {}
    place = [f"{where}, line {number + 1}" if where else str(raw.get("fault")) for number, raw in enumerate(lines)]
    for number, raw in enumerate(lines):
        if (name := raw.get("name")) is None:
            continue
        here = place[number]
        if not isinstance(name, str) or not NAME.fullmatch(name) or targets.is_spec(name) or name in frame.nodes or name == "line":
            raise UsageError(f"{here}: a line cannot be called {name!r}", way_out="use a word that is neither a node nor a node spec")
        if name in names:
            raise UsageError(f"{here}: a line before it is called {name!r} too", way_out="name each line differently")
        names[name] = number
    return [read_line(raw, place[number], number, names, len(lines), frame) for number, raw in enumerate(lines)]
