"""Changes a script of pg_dump where it would not bring its database back as it was."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping

NAME = rb'(?:"(?:[^"]|"")+"|[^\s";]+)'
EXTENSION = re.compile(rb"(CREATE EXTENSION IF NOT EXISTS (%s) WITH SCHEMA .*);\n" % NAME)
FOREIGN_KEY = re.compile(rb"(    ADD CONSTRAINT (%s) FOREIGN KEY .*)(?<! NOT VALID)(?<! NOT ENFORCED);\n" % NAME)
EMPTY_SEARCH_PATH = b"SELECT pg_catalog.set_config('search_path', '', false);\n"
ALTER_TABLE = b"ALTER TABLE ONLY "
MARK_VALID = b"UPDATE pg_catalog.pg_constraint SET convalidated = true WHERE conrelid = %s::regclass AND quote_ident(conname) = %s;\n"


def prepare_lines(lines: Iterable[bytes], versions: Mapping[str, str], is_lenient: bool) -> Iterator[bytes]:
    """Yield a script's lines. `versions` has those of the extensions, which pg_dump leaves out.

    With `is_lenient`, the script also accepts two things that a database can hold, although its dump then fails: a function in a
    constraint or a view that needs the usual search path, and rows that break a foreign key, as fixtures can leave them.
    """
    is_data = False
    previous = b""
    for line in lines:
        if is_data:
            is_data = line != b"\\.\n"
            yield line
        elif (found := EXTENSION.fullmatch(line)) and (version := versions.get(found[2].strip(b'"').decode(errors="replace"))):
            yield b"%s VERSION %s;\n" % (found[1], quote_text(version.encode()))
        elif is_lenient and line == EMPTY_SEARCH_PATH:
            continue
        elif is_lenient and previous.startswith(ALTER_TABLE) and (found := FOREIGN_KEY.fullmatch(line)):
            yield found[1] + b" NOT VALID;\n"
            yield MARK_VALID % (quote_text(previous.removeprefix(ALTER_TABLE).rstrip()), quote_text(found[2]))
        else:
            is_data = line.startswith(b"COPY ") and line.endswith(b" FROM stdin;\n")
            yield line
        previous = line


def quote_text(text: bytes) -> bytes:
    """Return a text as an SQL literal."""
    return b"E'%s'" % text.replace(b"\\", b"\\\\").replace(b"'", b"''")
