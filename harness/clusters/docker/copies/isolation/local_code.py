"""Finds the parts of a user's command or script that run on this machine, with the shell's parser.

The text may be in another language, and quoted text may be a command itself. So the parser only tells what need not be searched or
divided. Whatever it cannot read stays, and is searched like the rest.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from splitbrain.harness.core.util.shell_syntax import HERE_DOCUMENT, QUOTED, SUBSTITUTION, parse_script, walk_tree

if TYPE_CHECKING:
    from tree_sitter import Node

Span = tuple[int, int]
COMMENT_LINE = re.compile(r"^\s*#.*", re.MULTILINE)  # also in Python, Ruby and files of variables
FEEDS_DOCKER = re.compile(r"""\bdocker\b[^;&]*<<-? *["']?\w""")
OPENING = re.compile(r"<<-? *([^\s;&|<>()]+)")
CONTINUATION = re.compile(r"(?<!\\)((?:\\\\)*)\\\n")  # a backslash that is not escaped itself
SEPARATOR = re.compile(r"[;&|\n]")


def strip_script(text: str) -> str:
    """Return a script with continued lines joined, and without its lines of comment and the here-documents that Docker is given.

    Such a document is for a program in a container, where localhost is that container.
    """
    script = CONTINUATION.sub(r"\1 ", COMMENT_LINE.sub("", text))
    return _replace_spans(script, _locate_docker_input(script), "")


def _locate_docker_input(script: str, offset: int = 0) -> Iterator[Span]:
    for node in _list_texts(script) if "<<" in script else ():
        start, end = node.byte_range
        if node.type in QUOTED:
            yield from _locate_docker_input(script[start + 1 : end], offset + start + 1)
        elif not _is_docker_input(script, node):
            yield from _locate_docker_input(script[start:end], offset + start)
        else:
            for substitution in (child for child in node.children if child.type == SUBSTITUTION):  # these run here
                yield offset + start, offset + substitution.start_byte
                start = substitution.end_byte
            yield offset + start, offset + end


def _is_docker_input(script: str, document: Node) -> bool:
    line_start = script.rfind("\n", 0, (document.parent or document).start_byte) + 1
    return FEEDS_DOCKER.search(script[line_start : document.start_byte].partition("\n")[0]) is not None


def split_outside_quotes(script: str) -> list[str]:
    """Return the text of each command, with its quoted arguments whole."""
    quoted = {position for start, end in _locate_quotes(script) for position in range(start, end)}
    ends = [match.start() for match in SEPARATOR.finditer(script) if match.start() not in quoted]
    return [script[start + 1 : end] for start, end in zip([-1, *ends], [*ends, len(script)], strict=True)]


def _locate_quotes(script: str, offset: int = 0) -> Iterator[Span]:
    for node in _list_texts(script):
        start, end = node.byte_range
        if node.type == HERE_DOCUMENT:
            yield from _locate_quotes(script[start:end], offset + start)
        else:
            yield offset + start, offset + end


def separate_substitutions(command: str) -> list[str]:
    """Return a command with a variable in place of each innermost substitution, and then those substitutions."""
    spans = [node.byte_range for node in walk_tree(parse_script(command)) if node.type == SUBSTITUTION and not node.has_error]
    innermost = [(start, end) for start, end in spans if not any(start < other < end for other, _ in spans)]
    return [_replace_spans(command, innermost, "$OUTPUT"), *(command[start:end] for start, end in innermost)]


def _list_texts(script: str) -> list[Node]:
    """Return the outermost quoted texts and here-documents that are complete. Each may be a script itself."""
    types = (*QUOTED, HERE_DOCUMENT)
    nodes = (node for node in walk_tree(parse_script(script), types) if node.type in types and not node.has_error)
    return [node for node in nodes if node.type in QUOTED or _ends_at_its_tag(script, node)]


def _ends_at_its_tag(script: str, document: Node) -> bool:
    """Return whether the shell ends a here-document where the parser does.

    The parser misreads a tag as in `<<EOF|cat`, and stops at a line that only begins with one. A tag may also have been joined to the
    line before it, although a quoted document has no continued lines.
    """
    opening = OPENING.search(script, (document.parent or document).start_byte, document.start_byte)
    if opening is None:
        return False
    tag = re.escape(re.sub(r"""["'\\]""", "", opening[1]))
    closing = re.compile(rf"(?<!\S){tag}$", re.MULTILINE).search(script, document.start_byte)
    return closing is not None and closing.start() >= document.end_byte and not script[document.end_byte : closing.start()].strip()


def _replace_spans(text: str, spans: Iterable[Span], replacement: str) -> str:
    kept, position = [], 0
    for start, end in spans:
        kept.append(text[position:start])
        position = end
    return replacement.join([*kept, text[position:]])
