"""Keeps the values in a --set-up command out of everything that a run stores or prints, as client_arguments.py does for a client.

A seal replaces a piece of the text as it was written, with its quotes, so opening the seals gives back the very same command. The shell's
syntax, programs, options' names, paths and addresses stay readable:

    docker compose exec -T db sh /seed.sh -p "x y"    becomes    docker compose exec -T db sh /seed.sh -p sealed:…
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from splitbrain.harness.core.secrets.masking import has_secret
from splitbrain.harness.core.secrets.password_syntax import find_stated_passwords, is_harmless
from splitbrain.harness.core.secrets.secret_search import Settings
from splitbrain.harness.core.settings.client_arguments import OPTION_NAME, is_existing_path
from splitbrain.harness.core.settings.sealing import SEAL, seal, unseal
from splitbrain.harness.core.util.shell_syntax import parse_script

if TYPE_CHECKING:
    from tree_sitter import Node

Span = tuple[int, int]

# These nodes of the syntax tree only join words. Any other counts as one word, so syntax that is not listed is sealed whole.
STRUCTURE = frozenset({
    "program", "list", "pipeline", "command", "redirected_statement", "file_redirect", "subshell", "compound_statement", "if_statement",
    "elif_clause", "else_clause", "while_statement", "for_statement", "do_group", "negated_command", "variable_assignment",
    "declaration_command",
})  # fmt: skip
_PROGRAM = re.compile(r"[\w./-]+")
_PUBLIC = re.compile(r'\d{1,3}|"?\$(?:\w+|\{\w+\})"?|(?:/[a-z_.-]+\d?)+')  # a small number, a variable, or a path in a container
_ADDRESS = re.compile(r"[a-z\d][a-z\d.-]*:\d{2,5}")
_AFTER_OPTION = re.compile(r"\s-[\w-]+\s+\Z")  # there, what looks like an address may be user:password
# Its groups are the subcommands, and for `exec` the service and the program.
_COMPOSE = re.compile(
    r"docker(?: +(compose)|-compose) +([a-z]+)"
    r"(?:(?<=exec)(?: +(?:(?:-[uew]|--(?:user|env|workdir|index)) +\S+|-\S+))*+ +([\w.-]+) +([\w./-]+))?"
)


def seal_set_up(command: str) -> str:
    """Return the command with its values sealed. Sealing it again changes nothing."""
    text = open_set_up(command)
    for start, end in reversed(_join_neighbours(text, _find_values(text))):
        text = text[:start] + seal(text[start:end]) + text[end:]
    return text


def open_set_up(command: str) -> str:
    """Return the command as it was given. The seals of another user or machine stay."""
    return SEAL.sub(lambda match: unseal(match[0]) or match[0], command)


def describe_set_up(command: str) -> Settings:
    """Describe an open command for the search for secrets, since it may print a value. Plain words stay, since they may name settings."""
    values = [value for start, end in _find_values(command) for value in _unquote(command[start:end]) if not is_harmless(value)]
    words = [value for value in values if len(value.split()) == 1]
    return Settings(variables={"args": "\n".join(words)}, commands=[values], public=frozenset())


def _unquote(word: str) -> list[str]:
    try:
        return shlex.split(word)
    except ValueError:
        return [word]


def _find_values(command: str) -> list[Span]:
    """Return where the command has what may be a password, in order."""
    if not command:
        return []
    tree = parse_script(command)
    if tree.has_error:
        return [] if SEAL.fullmatch(command) else [(0, len(command))]
    stated = find_stated_passwords(command)
    names = {match.span(group) for match in _COMPOSE.finditer(command) for group in range(1, 5)}
    spans = []
    for node in _list_words(tree):
        start, end = node.start_byte, node.end_byte
        is_name = (start, end) in names or (node.type == "command_name" and _PROGRAM.fullmatch(command, start, end))
        option = OPTION_NAME.match(command, start, end)
        if option and not has_secret(option[0]):
            start = option.end()
        value = command[start:end]
        is_secret = has_secret(value) or any(password in value for password in stated)
        if value and not SEAL.fullmatch(value) and (is_secret or not (is_name or _is_public(value, command[:start]))):
            spans.append((start, end))
    return spans


def _list_words(node: Node) -> Iterator[Node]:
    if node.type in STRUCTURE:
        for child in node.named_children:
            yield from _list_words(child)
    elif node.type not in ("variable_name", "file_descriptor"):
        yield node


def _is_public(value: str, before: str) -> bool:
    is_address = _ADDRESS.fullmatch(value) and before.endswith(" ") and not _AFTER_OPTION.search(before)
    return bool(is_address or _PUBLIC.fullmatch(value)) or is_existing_path(value, Path())


def _join_neighbours(text: str, spans: list[Span]) -> list[Span]:
    """Join the spans that only spaces separate, since each seal is long."""
    joined: list[Span] = []
    for start, end in spans:
        is_neighbour = joined and not text[joined[-1][1] : start].strip(" ")
        joined.append((joined.pop()[0] if is_neighbour else start, end))
    return joined
