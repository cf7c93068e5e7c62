"""Parses a step that is written as a string, and fills its placeholders.

    POST /products/{product.id}/orders {"customer": "{unique}"} | Authorization: Bearer {session.token}
    as ann: POST {product.location}/reviews {page.form}&stars=5
    GET payments:9000/charges?product_id={product.id}
    SQL postgres: SELECT * FROM orders WHERE product_id = {product.id}
    REDIS redis: LLEN celery

A value stays a value wherever it lands: it is percent-encoded in a path or form, escaped in JSON, and a parameter in SQL.
"""

from __future__ import annotations

import difflib
import json
import re
import shlex
from collections.abc import Callable, Collection, Iterator
from typing import Any, NamedTuple
from urllib.parse import quote

from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util.formatting import shorten

PLACEHOLDER = re.compile(r"\{(unique|[A-Za-z_][\w-]*(?:(?:\.[\w-]+)+|\.(?:input|meta)\.[\w.:\[\]-]+))\}")
FORM_START = re.compile(r"\{([A-Za-z_][\w-]*\.form)\}(?:&|$)")
METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS")
HTTP_LINE = re.compile(r"(?:(?i:as)\s+([\w-]+):\s+)?(\w+)\s+(https?://)?([^/{\s]*)([/{]\S*)\s*(.*)", re.DOTALL)
QUERY_LINE = re.compile(r"(SQL|REDIS)\s+([\w.-]+)(?:/([\w.-]+))?:\s+(\S.*)", re.DOTALL | re.IGNORECASE)
SERVICE = re.compile(r"(https?://)?([\w.-]+)(?::(\d{1,5}))?/?")
JSON_STRING = r'"(?:[^"\\]|\\.)*"'
SQL_STRING = r"'(?:[^']|'')*'"
HEADER_START = re.compile(rf"{JSON_STRING}|(?:^|\s)\|\s+([\w-]+):\s*")
URL_CHARACTERS = "!#$%&'()*+,/:;=?@[]~"
Lookup = Callable[[str], Any]  # a placeholder's name -> its value
MAX_FILE_BYTES = 1 << 20  # of a file with steps


class StepError(Exception):
    """A step or rule cannot be carried out. The text continues a sentence that begins with its key."""

    def __init__(self, problem: str, hint: str = "") -> None:
        super().__init__(problem)
        self.hint = hint


class Service(NamedTuple):
    """A service and its port; 0 if it was not given."""

    name: str
    port: int = 0
    tls: bool = False


class HttpTemplate(NamedTuple):
    """An HTTP request. `service` is None for the file's default. `user` is the name after `as`, whose cookies it carries."""

    method: str
    service: Service | None
    path: str
    body: str
    headers: dict[str, str]
    user: str = ""

    @property
    def is_json(self) -> bool:
        is_form = (start := FORM_START.match(self.body)) and start[0].endswith("&")
        return self.body[:1] in ("{", "[", '"') and not is_form


class QueryTemplate(NamedTuple):
    """A read by SQL or a Redis command. `kind` is "SQL" or "REDIS"; `database` is "" for the container's default."""

    kind: str
    service: str
    database: str
    text: str


def parse_service(text: str) -> Service:
    """Parse `nginx:80`, `api` or `https://nginx:443`."""
    if not (match := SERVICE.fullmatch(text)) or int(match[3] or 1) not in range(1, 65536):
        raise StepError(f"names the service as {text!r}", "write the service and the port inside its container: api:8000")
    return Service(match[2], int(match[3] or 0), match[1] == "https://")


def parse_step(text: str) -> HttpTemplate | QueryTemplate:
    """Parse a step. Raise StepError if it is malformed."""
    if query := QUERY_LINE.fullmatch(text.strip()):
        if query[1].upper() == "REDIS":
            fill_words(query[4], lambda _: 0)
        return QueryTemplate(query[1].upper(), query[2], query[3] or "", query[4])
    match = HTTP_LINE.fullmatch(text.strip())
    if match is None or match[2].upper() not in METHODS:
        forms = "'POST /orders {\"n\": 1}', 'GET payments:9000/charges', 'SQL postgres: SELECT ...' or 'REDIS redis: GET key'"
        raise StepError("is not a request", f"write it as {forms}")
    user, method, scheme, service, path, rest = match.groups()
    if "{" in PLACEHOLDER.sub("", path):
        raise StepError(f"has an incomplete placeholder in {path}", "name a `given` step and a field of its answer: {product.id}")
    # Headers follow the body, each after " | ". A bar inside a JSON string is part of the body.
    starts = [each for each in HEADER_START.finditer(rest) if each[1]]
    ends = [*(each.start() for each in starts), len(rest)]
    headers = {start[1].title(): rest[start.end() : end].strip() for start, end in zip(starts, ends[1:], strict=True)}
    template = HttpTemplate(
        method.upper(), parse_service((scheme or "") + service) if service else None, path, rest[: ends[0]].strip(), headers, user or ""
    )
    if template.is_json and "Content-Type" not in headers:
        try:
            json.loads(fill_json(template.body, lambda _: 0))
        except (ValueError, RecursionError) as error:
            raise StepError(
                f"has a body that is not JSON ({error})", "correct it, or add ' | Content-Type: TYPE' to send it as it is"
            ) from error
    return template


def list_placeholders(text: str) -> Iterator[str]:
    """Yield the names of the placeholders in a text, such as `product.id`."""
    return (match[1] for match in PLACEHOLDER.finditer(text))


def get_field(value: Any, field: str, path: str) -> Any:
    """Return a field of an object, or an element of a list. `path` names `value` in the error."""
    if isinstance(value, dict) and field in value:
        return value[field]
    if isinstance(value, list) and field.isdecimal() and int(field) < len(value):
        return value[int(field)]
    if isinstance(value, dict):
        raise StepError(
            f"needs {path}.{field}, but {path} has no such field", f"its fields: {', '.join(map(str, [*value][:20])) or 'none'}"
        )
    shown = "is empty or was not found" if value is None else f"is {shorten_value(value)}, not a JSON object"
    raise StepError(f"needs {path}.{field}, but {path} {shown}", "send that request by hand, and compare its answer with the scenario")


def shorten_value(value: Any, limit: int = 80) -> str:
    """Format a value as JSON of at most `limit` characters, with secrets masked."""
    text = mask(json.dumps(sorted(value, key=str) if isinstance(value, set) else value, ensure_ascii=False, default=str))
    text = text.encode(errors="replace").decode()  # JSON can hold half of a surrogate pair
    return shorten(text, limit)


def fill_text(text: str, lookup: Lookup, escape: Callable[[str], str] = str) -> str:
    """Replace each placeholder by its value as text."""
    return PLACEHOLDER.sub(
        lambda match: escape(value if isinstance(value := lookup(match[1]), str) else json.dumps(value, default=str)), text
    )


def fill_url(text: str, lookup: Lookup) -> str:
    """Fill a path or a form body."""
    return quote(fill_text(text, lookup, lambda value: quote(value, safe="")), safe=URL_CHARACTERS)


def fill_path(text: str, lookup: Lookup, resolve: Callable[[str], str]) -> str:
    """Fill a path. A placeholder at its start is a URL, of which `resolve` returns the path and query."""
    if not (start := PLACEHOLDER.match(text)):
        return fill_url(text, lookup)
    url = lookup(start[1])
    rest = fill_url(text[start.end() :], lookup)
    if not isinstance(url, str) or not re.match("/|https?://", url) or not (path := resolve(url)):
        raise StepError(f"begins its path with {start[1]}, which is {shorten_value(url)} and not a URL", "begin the path with /")
    path = quote(path, safe=URL_CHARACTERS)
    if rest.startswith("/"):
        return path.partition("?")[0].rstrip("/") + rest
    return path + (f"&{rest[1:]}" if rest.startswith("?") and "?" in path else rest)


def fill_json(text: str, lookup: Lookup) -> str:
    """Fill a JSON body: inside a string a value becomes part of it, and outside it keeps its type."""

    def replace(match: re.Match[str]) -> str:
        if match[1]:
            return json.dumps(lookup(match[1]), default=str)
        return fill_text(match[0], lookup, lambda value: json.dumps(value)[1:-1])

    return re.sub(f"{JSON_STRING}|{PLACEHOLDER.pattern}", replace, text)


def fill_sql(text: str, lookup: Lookup) -> tuple[str, list[Any]]:
    """Return the statement with `%s` for each placeholder, and the parameters. A string literal with placeholders is one parameter."""
    parameters: list[Any] = []

    def replace(match: re.Match[str]) -> str:
        if not PLACEHOLDER.search(match[0]):
            return match[0].replace("%", "%%")
        parameters.append(lookup(match[1]) if match[1] else fill_text(match[0][1:-1].replace("''", "'"), lookup))
        return "%s"

    return re.sub(f"{SQL_STRING}|%|{PLACEHOLDER.pattern}", replace, text), parameters


def fill_words(text: str, lookup: Lookup) -> list[str]:
    """Split a Redis command into words, and then fill each."""
    try:
        return [fill_text(word, lookup) for word in shlex.split(text)]
    except ValueError as error:
        raise StepError("has a quote that is not closed", "close it") from error


def suggest(word: str, known: Collection[str]) -> str:
    """Return a hint for an unknown word: the most similar known one, or else all of them."""
    similar = difflib.get_close_matches(word, known, 1)
    return f"the closest name is {similar[0]}" if similar else f"available: {', '.join(known) or 'none'}"
