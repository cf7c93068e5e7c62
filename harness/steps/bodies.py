"""Builds the body of a request: JSON, text, or a form, which may begin with the fields of a page's form and may have files.

{page.form}&title={unique}&scan=@files/scan.pdf&note=@note.txt:Text of {unique}
"""

from __future__ import annotations

import mimetypes
import re
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import unquote, unquote_plus, urlencode

from splitbrain.harness.steps import templates
from splitbrain.harness.steps.pages import Form, Page
from splitbrain.harness.steps.templates import FORM_START, HttpTemplate, Lookup, StepError

URLENCODED = "application/x-www-form-urlencoded"
MULTIPART = "multipart/form-data"
MAX_UPLOAD_BYTES = 10_000_000
MAX_NAMED_FORMS = 8


class Body(NamedTuple):
    """`form` is the form that it submits, and `page` where that was found."""

    content: bytes
    content_type: str
    form: Form | None = None
    page: Page | None = None


def build_body(template: HttpTemplate, path: str, lookup: Lookup, find_page: Lookup, folder: Path) -> Body:
    """Fill the body of a request to `path`. `find_page` looks up `STEP.form`, and files are relative to `folder`."""
    text = template.body
    kind = template.headers.get("Content-Type", "")
    if (start := FORM_START.match(text)) and isinstance(page := find_page(start[1]), Page):
        text = text[start.end() :]
        names = {name for name, _ in _split_fields(text)}
        form = _choose_form(page, start[1], path.partition("?")[0], names)
        kept = [(name, value) for name, value in form.fields if name not in names]  # the step's own fields replace the form's
        if kind == MULTIPART or (not kind and form.is_multipart):
            return Body(*_fill_multipart(kept, text, lookup, folder), form, page)
        content = "&".join(filter(None, [urlencode(kept), templates.fill_url(text, lookup)]))
        return Body(content.encode(), URLENCODED, form, page)
    if kind == MULTIPART:
        return Body(*_fill_multipart([], text, lookup, folder))
    return _fill_plain(template, lookup)


def _fill_plain(template: HttpTemplate, lookup: Lookup) -> Body:
    """Fill a body that is sent as it is written, with the values escaped as its format requires."""
    kind = template.headers.get("Content-Type", "")
    if kind and "json" not in kind and "urlencoded" not in kind:
        text = templates.fill_text(template.body, lookup)
    elif template.is_json:
        text = templates.fill_json(template.body, lookup)
    else:
        text = templates.fill_url(template.body, lookup)
    return Body(text.encode(), "application/json" if template.is_json else URLENCODED)


def _fill_multipart(kept: list[tuple[str, str]], text: str, lookup: Lookup, folder: Path) -> tuple[bytes, str]:
    """Return the content and type of a body with the `kept` fields of a form, and then those that a step writes as `text`."""
    parts = [(name, "", value.encode()) for name, value in kept]
    parts += [(name, *_fill_part(value, lookup, folder)) for name, value in _split_fields(text)]
    return _encode_multipart(parts)


def check_files(template: HttpTemplate, folder: Path) -> None:
    """Raise StepError if a multipart body names a file that cannot be read."""
    if template.headers.get("Content-Type") == MULTIPART:
        for _, value in _split_fields(template.body):
            _fill_part(value, lambda _: "", folder)


def _split_fields(text: str) -> Iterator[tuple[str, str]]:
    """Yield each field's name, and its value as it is written."""
    return ((unquote_plus(pair.partition("=")[0]), pair.partition("=")[2]) for pair in text.split("&") if pair)


def _choose_form(page: Page, placeholder: str, path: str, names: set[str]) -> Form:
    """Return the form that is sent to this path; of several, the first with most of these names.

    If none is, as when a script sets the address, return the only form that has all the names.
    """
    if forms := [each for each in page.forms if unquote(each.path).rstrip("/") == unquote(path).rstrip("/")]:
        return max(forms, key=lambda each: len(names & each.names))
    if len(forms := [each for each in page.forms if names and names <= each.names]) == 1:
        return forms[0]
    paths = ", ".join(list(dict.fromkeys(each.path for each in page.forms))[:MAX_NAMED_FORMS])
    hint = f"its forms are sent to {paths}; for only the token, use {{{placeholder.removesuffix('.form')}.csrf}}"
    raise StepError(f"needs {placeholder}, but that page has no form that is sent to {path}", hint)


def _fill_part(value: str, lookup: Lookup, folder: Path) -> tuple[str, bytes]:
    """Return a part's file name, or "", and its content. Only an @ that the scenario itself has names a file, never one in a value."""
    if not value.startswith("@"):
        return "", unquote_plus(templates.fill_url(value, lookup)).encode()
    name, is_inline, content = value[1:].partition(":")
    if is_inline:
        return templates.fill_text(name, lookup), unquote(templates.fill_url(content, lookup)).encode()
    file = folder / name
    hint = "give a path from the scenario file's folder, or the content as @NAME:TEXT; a plain @ is %40"
    try:
        if not file.is_file() or file.stat().st_size > MAX_UPLOAD_BYTES:
            raise StepError(f"uploads {file}, which is not a file of at most {MAX_UPLOAD_BYTES // 10**6} MB", hint)
        return file.name, file.read_bytes()
    except OSError as error:
        raise StepError(f"uploads {file}, which cannot be read: {error.strerror}", hint) from error


def _encode_multipart(parts: list[tuple[str, str, bytes]]) -> tuple[bytes, str]:
    """Return the body for (name, file name, content), and its type. Names are escaped as browsers do."""

    def escape(name: str) -> str:
        return re.sub(r'["\r\n]', lambda match: f"%{ord(match[0]):02X}", name)

    boundary = f"splitbrain{secrets.token_hex(16)}"
    body = b""
    for name, file_name, content in parts:
        head = f'--{boundary}\r\nContent-Disposition: form-data; name="{escape(name)}"'
        if file_name:
            head += f'; filename="{escape(file_name)}"\r\nContent-Type: {mimetypes.guess_type(file_name)[0] or "application/octet-stream"}'
        body += f"{head}\r\n\r\n".encode() + content + b"\r\n"
    return body + f"--{boundary}--\r\n".encode(), f"{MULTIPART}; boundary={boundary}"
