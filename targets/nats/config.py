"""Reads the configuration file of a NATS server, with its included files and variables.

The syntax is described in https://docs.nats.io/running-a-nats-service/configuration. The server has accepted the file, so nothing is
validated here. All simple values stay strings.
"""

from __future__ import annotations

import posixpath
import re
from collections import ChainMap
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.protocols.containers import find_option_value

QUOTED = r""""(?:\\.|[^"\\])*"|'[^']*'"""
GAP = re.compile(r"(?:[\s,;]+|(?:#|//).*)*")  # what may stand between two entries
KEY = re.compile(rf"({QUOTED}|[^\s=:{{}}\[\]]+)[ \t]*[=:]?\s*")
SIMPLE_VALUE = re.compile(rf"{QUOTED}|[^\s,;}}\]]+")
ESCAPE = re.compile(r"\\(x[0-9a-fA-F]{2}|.)")
ESCAPED_LETTERS = {"n": "\n", "r": "\r", "t": "\t"}
BCRYPT_PREFIX = "$2a$"  # the one unquoted text with a dollar sign that is no variable
MAX_FILES = 20

Block = dict[str, Any]
Scopes = ChainMap[str, Any]  # the enclosing blocks from the inside out; any of their keys can be used as a variable


def find_nats_config(argv: Sequence[str]) -> str:
    """Return the path of the configuration file in a server's arguments, or ""."""
    return find_option_value(argv, "-c", "--c", "-config", "--config")


def read_nats_config(path: str, env: Mapping[str, str], read: Callable[[str], str | None]) -> Block:
    """Return the settings in the file at this path, or {} if it is missing or cannot be understood."""
    paths: list[str] = []

    def parse_file(path: str) -> Block:
        paths.append(path)
        if len(paths) > MAX_FILES:
            raise ValueError("too many included files")

        def include(name: str) -> Block:
            return parse_file(posixpath.normpath(f"{posixpath.dirname(path) or '.'}/{name}"))

        return _Parser(read(path) or "", env, include).parse_file()

    try:
        return parse_file(path)
    except (ValueError, RecursionError):
        return {}


class _Parser:
    """Parses one text from left to right. Its methods raise ValueError at anything unexpected."""

    def __init__(self, text: str, env: Mapping[str, str], include: Callable[[str], Block]) -> None:
        self._text, self._env, self._include = text, env, include
        self._at = 0

    def parse_file(self) -> Block:
        self._take(GAP)
        is_json = self._skip("{")
        return self._parse_block(ChainMap(), "}" if is_json else "")

    def _parse_block(self, outer: Scopes, end: str) -> Block:
        block: Block = {}
        scopes = outer.new_child(block)
        while not self._reaches(end):
            key = self._take(KEY)[1]
            value = self._parse_value(scopes)
            if key.lower() == "include":
                block.update(self._include(str(value)))
            else:
                block[_unquote(key)] = value
        return block

    def _parse_value(self, scopes: Scopes) -> Any:
        if self._skip("{"):
            return self._parse_block(scopes, "}")
        if self._skip("["):
            items = []
            while not self._reaches("]"):
                items.append(self._parse_value(scopes))
            return items
        word = self._take(SIMPLE_VALUE)[0]
        if not word.startswith("$") or word.startswith(BCRYPT_PREFIX):
            return _unquote(word)
        return scopes.get(word[1:], _unquote(self._env.get(word[1:], "")))

    def _reaches(self, end: str) -> bool:
        """Go to the next entry, or else past the closing bracket, and return whether it was the latter. "" is the end of the text."""
        self._take(GAP)
        return self._skip(end) if end else self._at == len(self._text)

    def _skip(self, bracket: str) -> bool:
        if not self._text.startswith(bracket, self._at):
            return False
        self._at += 1
        return True

    def _take(self, pattern: re.Pattern[str]) -> re.Match[str]:
        match = pattern.match(self._text, self._at)
        if match is None:
            raise ValueError(f"unexpected text at position {self._at}")
        self._at = match.end()
        return match


def _unquote(word: str) -> str:
    if not re.fullmatch(QUOTED, word):
        return word
    return word[1:-1] if word.startswith("'") else ESCAPE.sub(_unescape, word[1:-1])


def _unescape(escape: re.Match[str]) -> str:
    code = escape[1]
    return chr(int(code[1:], 16)) if len(code) > 1 else ESCAPED_LETTERS.get(code, code)
