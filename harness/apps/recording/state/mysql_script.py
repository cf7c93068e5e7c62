"""Splits a script of mysqldump or mariadb-dump at its headings, so that only the changed parts of a database need to be loaded."""

from __future__ import annotations

import itertools
import re
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

HEADING = re.compile(
    rb"-- (?:(?:Table structure for table|Sequence structure for) `(?P<table>.*)`"
    rb"|Temporary (?:table|view) structure for view `(?P<placeholder>.*)`"
    rb"|Final view structure for view `(?P<view>.*)`"
    rb"|Dumping events for database(?P<events>) .*"
    rb"|Dumping routines for database(?P<routines>) .*)\n"
)
CREATE_DATABASE = b"CREATE DATABASE /*!32312 IF NOT EXISTS*/"
# A table may have been created, and in MariaDB a row written, with these settings.
LENIENCY = b"SET innodb_strict_mode = 0 /*M!100201 , check_constraint_checks = 0 */;\n"
TRIGGER_END = re.compile(rb" ?\*/;;\n\Z")
ROUTINE_END = re.compile(rb" ;;\n\Z")
FOOTER = b"/*!40103 SET TIME_ZONE=@OLD_TIME_ZONE */;\n"  # its first line, which follows whichever section is the last
# A routine or an event. MariaDB sets the SQL mode before the DROP, and MySQL after it.
PROGRAM = re.compile(
    rb"^(?P<mode>/\*!50003 SET sql_mode += '.*\n|)"
    rb"/\*!\d+ DROP (?P<kind>PROCEDURE|FUNCTION|EVENT) IF EXISTS `(?P<name>.*)` \*/;;?\n"
    rb"(?P<settings>(?:(?:/\*!50003 SET |DELIMITER |ALTER DATABASE ).*\n)*)"
    rb"(?P<creation>(?s:.*?);;\n)(?=DELIMITER ;\n|/\*!50003 SET time_zone )",
    re.MULTILINE,
)


class Section(NamedTuple):
    """A part of a script. `kind` is a group of HEADING, or the kind of a PROGRAM. A table's section has its rows and its triggers too."""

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
            current = Section(found.lastgroup, _unquote(found[found.lastgroup]))
        return current

    return itertools.groupby(lines, find_section)


def find_unchanged(earlier: bytes, present: bytes) -> set[Section]:
    """Return the sections, and the single routines and events, that are the same in two scripts without rows."""
    first = _read_definitions(earlier)
    second = _read_definitions(present)
    unchanged = {section for section, text in first.items() if second.get(section) == text}
    return unchanged | {Section("placeholder", name) for kind, name in unchanged if kind == "view"}


def select_sections(lines: Iterable[bytes], kept: Collection[Section]) -> Iterator[Iterable[bytes]]:
    """Yield the lines of each section, without all that is kept."""

    def omit_kept(program: re.Match[bytes]) -> bytes:
        if _name_program(program) in kept:
            return program["mode"] + program["settings"]  # the lines that follow undo these
        return program[0]

    for section, section_lines in split_sections(lines):
        if section in kept:
            continue
        if section in (EVENTS, ROUTINES):
            yield PROGRAM.sub(omit_kept, b"".join(section_lines)).splitlines(keepends=True)
        else:
            yield section_lines


def _read_definitions(script: bytes) -> dict[Section, bytes]:
    definitions = {}
    for section, lines in split_sections(script.splitlines(keepends=True)):
        text = b"".join(lines)
        if section.kind == "view":
            definitions[section] = text.partition(FOOTER)[0].removesuffix(b"\n--\n")
        elif section.kind == "table":
            definitions[section] = text
        elif section in (EVENTS, ROUTINES):
            definitions[section] = text
            for program in PROGRAM.finditer(text):
                definitions[_name_program(program)] = program["mode"] + program["settings"] + program["creation"]
    return definitions


def _name_program(program: re.Match[bytes]) -> Section:
    return Section(program["kind"].decode().lower(), _unquote(program["name"]))


def _unquote(name: bytes) -> str:
    return name.replace(b"``", b"`").decode(errors="replace")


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
            yield LENIENCY
        elif b"-- " in line or b"#" in line:  # a comment at the end of a trigger or a routine would hide the delimiter
            yield ROUTINE_END.sub(b"\n;;\n", TRIGGER_END.sub(b"\n*/;;\n", line))
        else:
            yield line
    yield from statement
