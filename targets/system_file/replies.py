"""What a node replied to a step, which declared outcome that is, and the value in it."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any, NamedTuple
from urllib.parse import unquote

from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util.formatting import escape_line, shorten
from splitbrain.harness.steps.templates import StepError, fill_text, shorten_value
from splitbrain.targets.system_file.placeholders import follow_path, look_up

OK, FAIL, MISSING, CONFLICT, UNDECLARED = "ok", "fail", "missing", "conflict", ""
NOT_LEADER = "not_leader"  # a refusal, like FAIL
EXPIRED = "expired"  # `login` declares it for the answers to all other steps
MAX_QUOTED_CHARS = 140
ItemId = int | str


@dataclass
class Reply:
    """An HTTP response, or the end of a command. `unit` is "status" or "exit"; `output` is the body or stdout."""

    unit: str
    code: int
    output: str
    stderr: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)

    @cached_property
    def document(self) -> Any:
        """The output as JSON, or as text if it is not JSON."""
        try:
            return json.loads(self.output.removeprefix("\N{BYTE ORDER MARK}"))
        except (ValueError, RecursionError):
            return self.output

    def describe(self) -> str:
        """Return the code and the start of the text in one line, without secrets."""
        text = " ".join(mask(f"{self.stderr} {self.output} {self.headers.get('Location', '')}").split())
        return f"{self.unit} {self.code}" + (f" ({escape_line(shorten(text, MAX_QUOTED_CHARS))})" if text else "")


class Pattern(NamedTuple):
    """A declared reply. All of its parts must hold.

    code    the status or exit code
    text    a regular expression that occurs in the output or in stderr; "" for no output at all, None for any
    fields  JSON path -> its value
    absent  JSON paths that the output, which is JSON, does not have; `present` has those that it must have
    """

    code: int
    text: str | None = None
    fields: Mapping[str, Any] = {}
    absent: tuple[str, ...] = ()
    present: tuple[str, ...] = ()

    @property
    def is_bare(self) -> bool:
        """Whether it looks only at the code."""
        return self.text is None and not self.fields and not self.absent

    def matches(self, reply: Reply, values: Mapping[str, Any]) -> bool:
        """Return whether the reply is such a one. `values` are those of the step's placeholders."""
        if reply.code != self.code:
            return False
        lookup = partial(look_up, {**values, "answer": reply.document})
        try:
            if self.text is not None and not _has_text(reply, fill_text(self.text, lookup, re.escape)):
                return False
            for path, wanted in self.fields.items():
                expected = fill_text(wanted, lookup) if isinstance(wanted, str) else _to_text(wanted)
                if _to_text(follow_path(reply.document, fill_text(path, lookup))) != expected:
                    return False
            if any(_lacks(reply.document, fill_text(path, lookup)) for path in self.present):
                return False
            return all(_lacks(reply.document, fill_text(path, lookup)) for path in self.absent)
        except StepError:  # the reply lacks a field
            return False


def _has_text(reply: Reply, expression: str) -> bool:
    streams = (reply.output, reply.stderr)
    if not expression:  # an empty result with a complaint on stderr is not just an empty result
        return not any(stream.strip() for stream in streams)
    return any(_search(expression, stream) for stream in filter(None, streams)) or (not any(streams) and bool(_search(expression, "")))


def _search(expression: str, text: str) -> re.Match[str] | None:
    """Search so that ^ and $ match at each line, whatever ends the lines."""
    return re.search(expression, text.replace("\r\n", "\n").removesuffix("\n"), re.MULTILINE)


def _to_text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def _lacks(document: Any, path: str) -> bool:
    if isinstance(document, str):  # an error page lacks every field, and proves nothing
        return False
    try:
        return follow_path(document, path) is None
    except StepError:
        return True


def classify(outcomes: Mapping[str, Sequence[Pattern]], reply: Reply, values: Mapping[str, Any]) -> str:
    """Return the declared outcome of a reply, or UNDECLARED if it fits none or several. A bare code yields to a pattern with more."""
    matching = [(outcome, each) for outcome, patterns in outcomes.items() for each in patterns if each.matches(reply, values)]
    specific = {outcome for outcome, pattern in matching if not pattern.is_bare}
    candidates = specific or {outcome for outcome, _ in matching}
    return candidates.pop() if len(candidates) == 1 else UNDECLARED


class Extractor(NamedTuple):
    """Where a reply has a value: in a header, at a JSON path, or else in the whole output. Then `regex` and `base64` apply, in turn."""

    header: str = ""
    json: str = ""
    regex: str = ""
    base64: bool = False

    def extract(self, reply: Reply, values: Mapping[str, Any]) -> Any:
        """Return the value. Raise StepError if the reply does not have it."""
        lookup = partial(look_up, values)
        found: Any = reply.output.strip()
        if self.header:
            if self.header.title() not in reply.headers:
                raise StepError(f"needs the header {self.header}, which the answer lacks", f"its headers: {', '.join(reply.headers)}")
            found = reply.headers[self.header.title()]
        elif self.json:
            found = follow_path(reply.document, fill_text(self.json, lookup))
        if self.regex:
            if not (match := _search(fill_text(self.regex, lookup, re.escape), _to_text(found))):
                raise StepError(f"has a regex that does not match {shorten_value(found)}")
            found = match[1] if match.re.groups else match[0]
        if self.base64:
            try:
                found = base64.b64decode(_to_text(found), validate=True).decode()
            except ValueError as error:
                raise StepError(f"finds {shorten_value(found)}, which is not text in base64") from error
        return found


def to_item_reply(entry: Any, page: Reply) -> Reply:
    """Return one entry of a list as a reply of its own, in which an `Extractor` can search."""
    return Reply(page.unit, page.code, _to_text(entry))


def to_id(found: Any) -> ItemId:
    """Return an item's id, which for a URL is the end of its path. Raise StepError for one that could name the whole collection."""
    if type(found) is int:
        return found
    if isinstance(found, str) and re.match(r"/|https?://", found):
        found = unquote(re.split(r"[?#]", found)[0].rstrip("/").rpartition("/")[2])
    if not isinstance(found, str) or not found.strip(". ") or not found.isprintable():
        raise StepError(f"finds {shorten_value(found)}, which is not an id")
    return found


def to_number(found: Any) -> int:
    """Return a value that was read as the integer that was written. Raise StepError if it is none."""
    if not (match := re.fullmatch(r'\s*"?(-?[0-9]{1,18})(?:\.0+)?"?\s*', _to_text(found))):
        raise StepError(f"finds {shorten_value(found)}, which is not the number that was written")
    return int(match[1])
