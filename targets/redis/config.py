"""Reads the directives of a Redis or Valkey process: those of its files, and then those of its flags.

The syntax is described in https://redis.io/docs/latest/operate/oss_and_stack/management/config/
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.server_programs import ReadText

PROGRAMS = {"redis-server": "Redis", "redis-sentinel": "Redis", "valkey-server": "Valkey", "valkey-sentinel": "Valkey"}
TITLE_ADDRESS = re.compile(r"\S*:(\d+)")
ARGUMENT = re.compile(r""""((?:\\.|[^"\\])*)"|'((?:\\'|[^'])*)'|(\S+)""")
ESCAPE = re.compile(r"\\(x[0-9a-fA-F]{2}|.)")
ESCAPED_LETTERS = {"n": b"\n", "r": b"\r", "t": b"\t", "b": b"\b", "a": b"\a"}
COMMAND_ENDS = (";", "&", "&&", "|", "||")

Directive = list[str]  # its name in lower case, and its arguments


def list_redis_words(container: Container, argv: Sequence[str]) -> list[str]:
    """Return the words that may be arguments of this process. It replaces its own with a title."""
    words = [*argv, *container.words(), *container.split(container.env.get("REDIS_ARGS", ""))]
    # Entry points split this variable at spaces, and interpret neither quotes nor `$` in it.
    return words + container.env.get(f"{PROGRAMS[posixpath.basename(argv[0])].upper()}_EXTRA_FLAGS", "").split()


def read_redis_config(words: Sequence[str], read: ReadText, is_sentinel: bool) -> list[Directive]:
    """Return the directives in the order in which they take effect, with those of included files and of the ACL file."""
    directives: list[Directive] = []
    for path in _find_config_paths(words):
        in_file = list(_expand([["include", path]], read, set()))
        if is_sentinel == any(name == "sentinel" for name, *_ in in_file):  # a container may run both, each with its file
            directives += in_file
    return directives + list(_expand(_parse_flags(words), read, set()))


def _find_config_paths(words: Sequence[str]) -> list[str]:
    first_arguments = [word for program, word in pairwise(words) if posixpath.basename(program) in PROGRAMS]
    paths = [word for word in first_arguments if _may_be_path(word)]
    # The official entry point adds the program itself, and a script may pass a copy of a mounted file.
    return list(dict.fromkeys(paths or [word for word in words if word.endswith(".conf") and _may_be_path(word)]))


def _may_be_path(word: str) -> bool:
    return bool(word) and not word.startswith("-") and word not in COMMAND_ENDS and not TITLE_ADDRESS.fullmatch(word)


def _parse_flags(words: Sequence[str]) -> list[Directive]:
    """Return a directive for each flag. Redis reads `--name value` in a single argument like a line of its file."""
    directives: list[Directive] = []
    current: Directive = []
    for word in words:
        if current == ["requirepass"]:  # a password may look like anything
            current.append(word)
        elif word.startswith("--") and (current := _split_line(word[2:])):
            directives.append(current)
        elif word in COMMAND_ENDS:
            current = []
        else:
            current.append(word)
    return directives


def _expand(directives: Sequence[Directive], read: ReadText, seen: set[str]) -> Iterator[Directive]:
    """Yield the directives, with the contents of the files that they name. Each file is read once, so a cycle ends."""
    for directive in directives:
        if directive[0] not in ("include", "aclfile") or len(directive) < 2:
            yield directive
        elif directive[1] not in seen:
            seen.add(directive[1])
            lines = [line for line in (read(directive[1]) or "").split("\n") if not line.lstrip().startswith("#")]
            split = _split_line if directive[0] == "include" else str.split  # an ACL file has no quoting
            yield from _expand(list(filter(None, map(split, lines))), read, seen)


def _split_line(line: str) -> Directive:
    words = [_unquote(match) for match in ARGUMENT.finditer(line)]
    return [words[0].lower(), *words[1:]] if words else []


def _unquote(argument: re.Match[str]) -> str:
    in_double_quotes, in_single_quotes, bare = argument.groups()
    if in_double_quotes is not None:
        # A rewritten file has each byte of a non-ASCII letter as an escape. Every second part is what follows a backslash.
        parts = [_unescape(part) if at % 2 else part.encode() for at, part in enumerate(ESCAPE.split(in_double_quotes))]
        return b"".join(parts).decode(errors="replace")
    return str(bare) if in_single_quotes is None else str(in_single_quotes).replace("\\'", "'")


def _unescape(code: str) -> bytes:
    return bytes.fromhex(code[1:]) if len(code) > 1 else ESCAPED_LETTERS.get(code, code.encode())
