"""Splits a shell script into the words that its programs get, without running anything.

Variables are expanded, and so is the one command whose output is known: `$(cat FILE)`, which passes a secret to a program.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import dropwhile, pairwise
from typing import TYPE_CHECKING

from splitbrain.harness.core.util.shell_syntax import (
    EXPANSION,
    HERE_DOCUMENT,
    KEYWORDS,
    SUBSTITUTION,
    Part,
    Token,
    list_calls,
    list_texts,
    list_tokens,
)

if TYPE_CHECKING:
    from tree_sitter import Node

SHELL_SCRIPT_FLAG = re.compile(r"-[a-z]*c")  # the option before a shell's script: -c, -ec, -lc
VARIABLE = re.compile(r"\$\$?(?:\{(\w+)(?::?[-=?]([^}]*))?\}|(\w+))")
# $(cat FILE), $(< FILE) or `cat FILE`; also with a filter for line breaks after it, as in `| tr -d '\n'`.
FILE_CONTENT = re.compile(r"(?:\$\(|`)\s*(?:cat\s+(?:<\s*)?|<\s*)([^\s|()`]+)\s*(?:\|\s*tr -d [^|()`]*)?[)`]")
QUOTED_OR_READ_DEFAULT = re.compile(r'\$\{(\w+):?[-=](".*"|\$\(.*\))\}')
WORDS_IF_SET = re.compile(r"\$\{(\w+):\+(.*)\}", re.DOTALL)
ESCAPE_OR_VARIABLE = re.compile(r"\\(.)|\$(\w+)")
QUOTED_ESCAPE_OR_VARIABLE = re.compile(r'\\(?:\n|([$`"\\]))|\$(\w+)')


def expand_variables(text: str, env: Mapping[str, str]) -> str:
    """Expand $NAME and ${NAME:-default} in a text."""
    return VARIABLE.sub(lambda match: env.get(match[1] or match[3]) or match[2] or "", text)


def list_read_files(script: str, env: Mapping[str, str]) -> list[str]:
    """Return the paths of the files whose contents a script inserts into its commands."""
    texts = (text for each in _list_scripts(script) for text in list_texts(each, SUBSTITUTION))
    return list(dict.fromkeys(path for text in texts if (path := _find_read_file(text, env))))


def find_file_assignments(script: str, env: Mapping[str, str]) -> dict[str, str]:
    """Return variable -> path for each `NAME=$(cat PATH)` in a script, also as an argument of `export` or `env`."""
    words = (token.text.strip('"').partition("=") for each in _list_scripts(script) for token in list_tokens(each))
    return {name: path for name, _, value in words if name.isidentifier() and (path := _find_read_file(value.strip('"'), env))}


def _list_scripts(script: str) -> Iterator[str]:
    """Yield a script, and those that it passes to other shells, as in `su redis -c '...'`."""
    yield script
    for flag, word in pairwise(list_tokens(script)):
        if SHELL_SCRIPT_FLAG.fullmatch(flag.text) and word.parts[0].type in ("string", "raw_string"):
            yield from _list_scripts(word.text[1:-1])


def split_script(script: str, env: Mapping[str, str], files: Mapping[str, str]) -> list[str]:
    """Return the words and operators of a script, and then those of its here-documents, which may name hosts and settings.

    `files` has the contents for `list_read_files`; a missing one counts as empty.
    """
    expander = _Expander(script, env, files)
    words = [word for token in list_tokens(script) if token.text != "\n" for word in expander.split(token)]
    for document in list_texts(script, HERE_DOCUMENT):
        words += [";", *split_script(document, env, files)]
    return words


def split_calls(script: str, env: Mapping[str, str], files: Mapping[str, str]) -> list[list[str]]:
    """Return the words of each simple command without the keywords before it, expanded as by `split_script`."""
    expander = _Expander(script, env, files)
    calls = (dropwhile(lambda word: word.text in KEYWORDS, call) for call in list_calls(script))
    return [[expander.join(word.parts) for word in call] for call in calls]


def _find_read_file(substitution: str, env: Mapping[str, str]) -> str:
    """Return the path of the file whose content is the output of this substitution, or ""."""
    match = FILE_CONTENT.fullmatch(substitution.strip())
    return expand_variables(match[1].strip("\"'"), env) if match else ""


class _Expander:
    """Removes the quotes from the words of one script, and expands them. The output of an unknown command stays as it was written."""

    def __init__(self, script: str, env: Mapping[str, str], files: Mapping[str, str]) -> None:
        self._script, self._env, self._files = script, env, files

    def split(self, token: Token) -> list[str]:
        """Return the words of a token. An array has several, and so may `${NAME:+...}`."""
        if (last := token.parts[-1]).type == "array":
            return [*split_script(self._script[last.start + 1 : last.end - 1], self._env, self._files), ";"]
        if len(token.parts) == 1 and (match := WORDS_IF_SET.fullmatch(token.text)):
            return split_script(match[2], self._env, self._files) if self._env.get(match[1]) else []
        return [self.join(token.parts)]

    def join(self, parts: Iterable[Part]) -> str:
        """Return the word that these parts make."""
        return "".join(map(self._expand, parts))

    def _expand(self, part: Part) -> str:
        text = self._script[part.start : part.end]
        if part.type == "raw_string":
            return text[1:-1]
        if part.type == "string" and part.node is not None:
            return self._expand_quoted(part.node)
        if part.type == EXPANSION:
            return self._expand_braces(text)
        if part.type == SUBSTITUTION:
            path = _find_read_file(text, self._env)
            return text.replace(text.strip(), self._files.get(path, "")) if path else text
        return ESCAPE_OR_VARIABLE.sub(self._replace, text)

    def _expand_braces(self, text: str) -> str:
        if (match := QUOTED_OR_READ_DEFAULT.fullmatch(text)) is None:
            return expand_variables(text, self._env)
        return self._env.get(match[1]) or "".join(split_script(match[2], self._env, self._files))

    def _expand_quoted(self, string: Node) -> str:
        expanded, position = "", string.start_byte + 1
        for child in string.children:
            if child.type in (SUBSTITUTION, EXPANSION):
                expanded += QUOTED_ESCAPE_OR_VARIABLE.sub(self._replace, self._script[position : child.start_byte])
                expanded += self._expand(Part(child.type, child.start_byte, child.end_byte))
                position = child.end_byte
        return expanded + QUOTED_ESCAPE_OR_VARIABLE.sub(self._replace, self._script[position : string.end_byte - 1])

    def _replace(self, match: re.Match[str]) -> str:
        escaped, variable = match.groups("")
        return self._env.get(variable, "") if variable else escaped
