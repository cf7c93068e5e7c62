"""Changes a script of pg_dump where it would not bring its database back as it was."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping

from splitbrain.harness.apps.recording.state import postgres_checks

NAME = rb'(?:"(?:[^"]|"")+"|[^\s";]+)'
EXTENSION = re.compile(rb"(CREATE EXTENSION IF NOT EXISTS (%s) WITH SCHEMA .*);\n" % NAME)
FOREIGN_KEY = re.compile(rb"(    ADD CONSTRAINT (%s) FOREIGN KEY .*)(?<! NOT VALID)(?<! NOT ENFORCED);\n" % NAME)
EMPTY_SEARCH_PATH = b"SELECT pg_catalog.set_config('search_path', '', false);\n"
ALTER_TABLE = b"ALTER TABLE ONLY "
DATA_HEADING = b"-- Data for Name: "
OTHER_HEADINGS = (b"-- Name: ", b"-- PostgreSQL database dump complete")
MARK_VALID = b"UPDATE pg_catalog.pg_constraint SET convalidated = true WHERE conrelid = %s::regclass AND quote_ident(conname) = %s;\n"


def prepare_lines(
    lines: Iterable[bytes], versions: Mapping[str, str], is_lenient: bool, owners: Mapping[str, str] | None = None
) -> Iterator[bytes]:
    """Yield a script's lines. `versions` and `owners` (as SQL) have those of the extensions, which pg_dump leaves out.

    With `is_lenient`, the script also accepts three things that a database can hold, although its dump then fails: a function in a
    constraint or a view that needs the usual search path, rows that break a foreign key, as fixtures can leave them, and rows that no
    longer pass a check.
    """
    is_data = False
    are_checks_suspended = False
    previous = b""
    for line in lines:
        if is_data:
            is_data = line != b"\\.\n"
            yield line
        elif found := EXTENSION.fullmatch(line):
            name = found[2].strip(b'"').decode(errors="replace")
            yield _build_extension(found[1], versions.get(name), (owners or {}).get(name))
        elif is_lenient and not are_checks_suspended and line.startswith(DATA_HEADING):
            are_checks_suspended = True
            yield f"BEGIN; {postgres_checks.SUSPEND};\n".encode()
        elif are_checks_suspended and line.startswith(OTHER_HEADINGS):
            are_checks_suspended = False
            yield f"{postgres_checks.RESUME}; COMMIT;\n".encode()
        elif is_lenient and line == EMPTY_SEARCH_PATH:
            continue
        elif is_lenient and previous.startswith(ALTER_TABLE) and (found := FOREIGN_KEY.fullmatch(line)):
            yield found[1] + b" NOT VALID;\n"
            yield MARK_VALID % (quote_text(previous.removeprefix(ALTER_TABLE).rstrip()), quote_text(found[2]))
        else:
            is_data = line.startswith(b"COPY ") and line.endswith(b" FROM stdin;\n")
            yield line
        previous = line


def _build_extension(statement: bytes, version: str | None, owner: str | None) -> bytes:
    """Return the line that creates an extension. No statement changes its owner later, so the owner creates it, if it may."""
    if version:
        statement += b" VERSION " + quote_text(version.encode())
    if not owner:
        return statement + b";\n"
    attempt = b"BEGIN SET LOCAL ROLE %s; %s; EXCEPTION WHEN insufficient_privilege THEN NULL; END" % (owner.encode(), statement)
    return b"DO %s; %s;\n" % (quote_text(attempt), statement)


def quote_text(text: bytes) -> bytes:
    """Return a text as an SQL literal."""
    return b"E'%s'" % text.replace(b"\\", b"\\\\").replace(b"'", b"''")
