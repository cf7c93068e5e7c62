"""Divides a shell script into words, redirections and the ends of commands, with their places in the text.

tree-sitter's grammar of Bash decides what is quoted, nested, a comment or a here-document. It also reads a script with errors.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from typing import TYPE_CHECKING, Literal, NamedTuple

if TYPE_CHECKING:
    from tree_sitter import Language, Node

Kind = Literal["word", "redirection", "end"]
KEYWORDS = ("if", "then", "else", "elif", "while", "until", "do", "!", "{")  # a command may follow these
SUBSTITUTION = "command_substitution"
EXPANSION = "expansion"  # ${...}; a $NAME is left in the plain text
QUOTED = ("string", "raw_string", "ansi_c_string")
# These belong to one word, whatever they contain.
UNDIVIDED = (*QUOTED, "arithmetic_expansion", "process_substitution", "array", SUBSTITUTION, EXPANSION)
HERE_DOCUMENT = "heredoc_body"
IGNORED = ("comment", HERE_DOCUMENT, "heredoc_end")
ENDS = ("\n", ";", ";;", ";&", ";;&", "&", "&&", "|", "|&", "||", "(", ")")
REDIRECTIONS = ("<", ">", ">>", ">|", "<&", ">&", "&>", "&>>", "<&-", ">&-", "<<", "<<-", "<<<")
SYNTAX = (*UNDIVIDED, *IGNORED, *ENDS, *REDIRECTIONS)
LABEL_FIELDS = {"case_item": "value", "function_definition": "name"}
PLAIN = re.compile(r"(?P<continuation>\\\n)|(?P<line_end>\n)|(?:\\.|[^\s\\])+")


class Part(NamedTuple):
    """An operator, or a piece of a word. `type` is that of its node in the tree; plain text has none."""

    type: str
    start: int
    end: int
    node: Node | None = None


class Token(NamedTuple):
    """A word, a redirection with its operand, or what ends a command. `text` is as it was written."""

    kind: Kind
    text: str
    start: int
    end: int
    parts: tuple[Part, ...]


def parse_script(script: str) -> Node:
    """Return the syntax tree. Its positions count characters."""
    from tree_sitter import Parser

    return Parser(_load_grammar()).parse(script.encode("ascii", "replace")).root_node


@cache
def _load_grammar() -> Language:
    import tree_sitter_bash
    from tree_sitter import Language

    return Language(tree_sitter_bash.language())


def list_texts(script: str, node_type: str) -> list[str]:
    """Return the parts of the script that the nodes of this type span."""
    return [script[node.start_byte : node.end_byte] for node in walk_tree(parse_script(script)) if node.type == node_type]


def walk_tree(top: Node, undivided: tuple[str, ...] = ()) -> Iterator[Node]:
    """Yield the nodes in the order of the text, but none below a node of these types."""
    waiting = [top]
    while waiting:
        node = waiting.pop()
        yield node
        if node.type not in undivided:
            waiting += reversed(node.children)


def list_tokens(script: str) -> list[Token]:
    """Return a script's tokens. Keywords, such as `then`, are words, and the end of each line is an end."""
    tokens: list[Token] = []
    for part in _list_parts(script):
        kind: Kind = "end" if part.type in ENDS else "redirection" if part.type in REDIRECTIONS else "word"
        if tokens and _continues(tokens[-1], kind, script[tokens[-1].end : part.start]):
            last = tokens.pop()
            kind = last.kind if kind == "word" else kind
            tokens.append(Token(kind, script[last.start : part.end], last.start, part.end, (*last.parts, part)))
        else:
            tokens.append(Token(kind, script[part.start : part.end], part.start, part.end, (part,)))
    return tokens


def _list_parts(script: str) -> Iterator[Part]:
    """Yield the tree's syntax, and the plain text between it. The tree's own words are of no use: it drops some, such as a lone `-`."""
    position = 0
    for node in walk_tree(parse_script(script), SYNTAX):
        if node.type in SYNTAX and not node.is_missing:
            yield from _list_plain_parts(script, position, node.start_byte)
            position = node.end_byte
            if node.type not in IGNORED:
                yield Part(node.type, node.start_byte, node.end_byte, node)
    yield from _list_plain_parts(script, position, len(script))


def _list_plain_parts(script: str, start: int, end: int) -> Iterator[Part]:
    for match in PLAIN.finditer(script, start, end):
        if not match["continuation"]:
            yield Part(match["line_end"] or "", *match.span())


def _continues(last: Token, kind: Kind, gap: str) -> bool:
    """Return whether a part of this kind belongs to the token before it."""
    if "end" in (last.kind, kind):
        return False
    if kind == "redirection":
        return last.text.isdigit() and not gap  # a file descriptor
    lacks_operand = last.parts[-1].type in REDIRECTIONS and not last.text.endswith("&-")
    return lacks_operand or not gap.replace("\\\n", "")


def list_calls(script: str) -> list[list[Token]]:
    """Return the words of each simple command. Those within `$(...)` are a part of a word, and no calls of their own."""
    calls: list[list[Token]] = [[]]
    labels = _locate_labels(script)
    for token in list_tokens(script):
        if token.kind == "word" and token.start not in labels:
            calls[-1].append(token)
        elif token.kind == "end":
            calls.append([])
    return [call for call in calls if call]


def _locate_labels(script: str) -> set[int]:
    """Return where the patterns of `case` and the names of defined functions begin. They stand where a program would, but run none."""
    owners = (node for node in walk_tree(parse_script(script)) if node.type in LABEL_FIELDS)
    return {label.start_byte for node in owners for label in node.children_by_field_name(LABEL_FIELDS[node.type])}
