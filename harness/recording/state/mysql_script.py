"""Splits a script of mysqldump or mariadb-dump at its headings, so that only the changed parts of a database need to be loaded."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

HEADING = re.compile(
    rb"-- (?:(?:Table structure for table|Sequence structure for) `(?P<table>.*)`"
    rb"|Temporary (?:table|view) structure for view `(?P<placeholder>.*)`"
    rb"|Final view structure for view `(?P<view>.*)`"
    rb"|Dumping events for database(?P<events>) .*"
    rb"|Dumping routines for database(?P<routines>) .*)\n"
)
CREATE_DATABASE = b"CREATE DATABASE /*!32312 IF NOT EXISTS*/"
TRIGGER_END = re.compile(rb" ?\*/;;\n\Z")


class Section(NamedTuple):
    """A part of a script. `kind` is a group of HEADING. A table's section has its rows and its triggers too."""

    kind: str
    name: str = ""


HEADER = Section("header")
EVENTS = Section("events")
ROUTINES = Section("routines")


def split_sections(lines: Iterable[bytes]) -> Iterator[tuple[Section, Iterator[bytes]]]:
    """Yield each section with its lines, the HEADER first."""
    current = HEADER

    def find_section(line: bytes) -> Section:
        nonlocal current
        if (found := HEADING.fullmatch(line)) and found.lastgroup:
            current = Section(found.lastgroup, found[found.lastgroup].replace(b"``", b"`").decode(errors="replace"))
        return current

    return itertools.groupby(lines, find_section)


def find_unchanged(earlier: bytes, present: bytes) -> set[Section]:
    """Return the tables, and the sections of routines and events, that are the same in two scripts without rows."""
    first, second = (
        {section: b"".join(lines) for section, lines in split_sections(script.splitlines(keepends=True))} for script in (earlier, present)
    )
    return {section for section, text in first.items() if second.get(section) == text and section.kind in ("table", "events", "routines")}


def prepare_lines(lines: Iterable[bytes], max_packet_bytes: int) -> Iterator[bytes]:
    """Yield a script's lines, changed where the server would not take back its own dump."""
    statement: list[bytes] = []  # an INSERT, which MariaDB spreads over lines
    for line in lines:
        if statement or (line.startswith(b"INSERT INTO `") and b" VALUES" in line):
            statement.append(line)
            if line.endswith(b";\n"):
                # A larger one would end the connection. The restore of the rows sends such values in pieces.
                if sum(map(len, statement)) < max_packet_bytes:
                    yield b"".join(statement)
                statement = []
        elif line.startswith(CREATE_DATABASE):
            yield line
            yield line.replace(CREATE_DATABASE, b"ALTER DATABASE", 1)  # it may exist with another character set
            yield b"SET innodb_strict_mode = 0;\n"  # a table may have been created that way
        elif b"-- " in line or b"#" in line:  # a comment at the end of a trigger would hide the delimiter
            yield TRIGGER_END.sub(b"\n*/;;\n", line)
        else:
            yield line
    yield from statement
