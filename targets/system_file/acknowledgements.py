"""Notices a reply that a bare `ok = 200` accepts, but that looks like an error. It is still a success: only the file says what is one."""

from __future__ import annotations

import re
from typing import Any

from splitbrain.targets.system_file.replies import Reply

MAX_SEARCHED_CHARS = 2000
_ERROR_WORD = re.compile(r"(?<![a-z])(?:err|fail|refus|reject|denied|unavailable|time[d _]*out|read.?only|abort|not[ _])|exception")
_SUCCESS_FLAGS = ("ok", "success", "succeeded", "acknowledged", "applied", "committed")
_FIRST_WORD = re.compile(r"\W*([A-Za-z]+)(?![\w-])")


class UsualReplies:
    """What the acknowledgements of one step have in common while the cluster is healthy."""

    def __init__(self) -> None:
        self._complaints: set[str] = set()  # that any of them had
        self._parts: set[str] | None = None  # that all of them had

    def add(self, reply: Reply) -> None:
        """Learn from an acknowledgement of the rehearsal."""
        self._complaints |= _list_complaints(reply)
        parts = _list_parts(reply)
        self._parts = parts if self._parts is None else self._parts & parts

    def is_doubtful(self, reply: Reply) -> bool:
        """Return whether an acknowledgement complains of something new, or lacks what all the usual ones had."""
        if _list_complaints(reply) - self._complaints:
            return True
        return self._parts is not None and not self._parts <= _list_parts(reply)


def can_notice_errors(reply: Reply) -> bool:
    """Return whether this acknowledgement has fields or a word that an error with the same status would lack."""
    return reply.unit == "status" and bool(_list_parts(reply))


def _list_parts(reply: Reply) -> set[str]:
    """Return the fields of a JSON object, or else the first word, such as OK."""
    if isinstance(reply.document, dict):
        return {name for name in reply.document if not any(map(str.isdigit, name))}  # a name with a digit may be the key
    word = _FIRST_WORD.match(reply.output)
    return {word[1]} if word else set()


def _list_complaints(reply: Reply) -> set[str]:
    """Return the words for errors in a reply. A field such as `"error": null` or `"failed": 0` is none."""
    complaints: set[str] = set()
    values: list[Any] = [reply.stderr, reply.document]
    while values:
        value = values.pop()
        if isinstance(value, str):
            complaints.update(_ERROR_WORD.findall(value[:MAX_SEARCHED_CHARS].lower()))
        elif isinstance(value, list):
            values += value
        elif isinstance(value, dict):
            complaints.update(name for name in _SUCCESS_FLAGS if value.get(name) == 0)
            values += [[name, item] for name, item in value.items() if item]
    return complaints
