"""Reduces an answer to its shape: what kind of answer it was, without its data.

    302 /orders/*/?from=*
    200 {id, paid=true, status=done}

Equal trials give equal shapes, and a shape is stored, so only words that look like the application's own vocabulary are kept.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Any
from urllib.parse import unquote

from splitbrain.harness.core.secrets.masking import mask

MASK = "*"
MAX_FIELDS = 40
MAX_CODE = 999
URL = re.compile(r"(?:(?:[A-Za-z][\w+.-]*:)?//[^/?#]*)?([^?#]*)\??([^#]*)#?(.*)", re.DOTALL)
# thank-you, sign_in, Login, orderDone, index.php, v2. Ids and tokens have digits, or change their case too often.
PATH_WORD = re.compile(r"(?=.{,40}$)(_?[A-Z]?[a-z]{2,}([A-Z][a-z]{2,})*([_-][A-Z]?[a-z]+)*(\.(html?|php|aspx?|jsp|json))?|[a-z]|v\d|)")
KEY_WORD = re.compile(r"(?=.{,60}$)[@$_]*[A-Za-z][A-Za-z_-]*\d{,2}(\[\])?")
STATUS_WORD = re.compile(r"(?=.{,40}$)([A-Z]+([_.-][A-Z]+)*|[A-Z]?[a-z]+([A-Z][a-z]{2,})*([_. -][a-z]+){,3})")
STATUS_KEY = re.compile(
    r"(?i)(.*[_-])?(status|outcome|phase)|state|result|error|errno|__typename|(status|state|result|error|err)_?(code|type)"
)
# `code` may also be a voucher's or a country's, so it is kept only if it looks like an error's.
CODE_WORD = re.compile(r"(?i)[a-z]+([_.][a-z]+)+|ok|success|error|fail(ed|ure)?|invalid|conflict|duplicate|denied|declined")
ERRORS_KEY = re.compile(r"(?i).*errors?")
GRAPHQL_KEYS = {"data", "errors", "extensions"}


def describe_shape(status: int, location: str, value: Any, private: Collection[str] = ()) -> str:
    """Return an answer's shape. `status` is 0 for a function's result; `private` has words to mask, in lower case, such as user names."""
    fields = sorted(set(_list_fields(value, private)))[:MAX_FIELDS] if isinstance(value, Mapping) else None
    parts = [
        str(status or ""),
        _mask_location(location, private),
        json.dumps(value) if isinstance(value, bool) else "" if fields is None else f"{{{', '.join(fields)}}}",
    ]
    return mask(" ".join(filter(None, parts)))


def _mask_location(location: str, private: Collection[str]) -> str:
    """Drop the host, which may be any replica's, and mask all but the plain words of the path and the names in the query."""

    def mask_path(path: str) -> str:
        return "/".join(_keep_word(unquote(each), PATH_WORD, private) for each in path.split("/"))

    match = URL.fullmatch(location.strip())
    assert match is not None  # every part is optional
    path, query, fragment = match.groups()
    names = sorted({_keep_word(unquote(pair.partition("=")[0]), KEY_WORD, private) for pair in query.split("&") if pair})
    route = f"#{mask_path(fragment.partition('?')[0])}" if fragment.startswith("/") else ""  # of a single-page application
    return mask_path(path or ("/" if location else "")) + ("?" if names else "") + "&".join(f"{name}={MASK}" for name in names) + route


def _keep_word(text: str, pattern: re.Pattern[str], private: Collection[str]) -> str:
    return text if pattern.fullmatch(text) and text.lower() not in private else MASK


def _list_fields(fields: Mapping[Any, Any], private: Collection[str], prefix: str = "", depth: int = 0) -> Iterator[str]:
    """Yield the fields that have a value. GraphQL wraps its result twice, in `data` and in the operation's name."""
    for key, value in fields.items():
        name = _keep_word(str(key), KEY_WORD, private)
        if value is None or (ERRORS_KEY.fullmatch(name) and isinstance(value, list | dict | str) and not value):
            continue
        is_wrapper = depth == 1 or (depth == 0 and name == "data" and fields.keys() <= GRAPHQL_KEYS)
        if is_wrapper and isinstance(value, Mapping) and value:
            yield from _list_fields(value, private, f"{prefix}{name}.", depth + 1)
        else:
            yield prefix + name + (f"={word}" if (word := _describe_value(name, value, private)) else "")


def _describe_value(key: str, value: Any, private: Collection[str]) -> str:
    """Return the value if it says how the request ended, or else ""."""
    if isinstance(value, bool):
        return json.dumps(value)
    if key.lower() != "code" and not STATUS_KEY.fullmatch(key):
        return ""
    if isinstance(value, int):  # a numeric `result` is a count or an id
        return str(value) if abs(value) <= MAX_CODE and key.lower() != "result" else ""
    pattern = CODE_WORD if key.lower() == "code" else STATUS_WORD
    return value if isinstance(value, str) and STATUS_WORD.fullmatch(value) and _keep_word(value, pattern, private) != MASK else ""
