"""Reads an HTML page as a browser without JavaScript does: its forms with the values that they would submit, and its CSRF token."""

from __future__ import annotations

import contextlib
import re
from dataclasses import dataclass, field
from html.parser import HTMLParser
from urllib.parse import urljoin, urlsplit

# Django, Rails, Gitea and Spring, Flask, Laravel, ASP.NET, Symfony's form[_token], Angular's XSRF-TOKEN
CSRF_NAME = re.compile(r"(?i)(?!.*(param|header))(.*[cx]srf.*|authenticity_token|_token|.*\[_token\]|__RequestVerificationToken)")
CSRF_IN_SCRIPT = re.compile(r"""(?i)csrf[_-]?token["']?\s*[:=]\s*["']([\w+/=.:-]{8,})["']""")
ERROR_CLASS = re.compile(r"(?i)error|invalid-feedback|alert-danger")
ERROR_TAGS = ("div", "span", "p", "ul", "li", "small")
NOT_SUBMITTED = ("submit", "button", "image", "reset", "file")
MAX_ERROR_LENGTH = 200


@dataclass
class Form:
    """`path` is where it is sent. `fields` is what a browser would send if nobody touched it; `names` also has buttons and empty boxes."""

    path: str
    is_multipart: bool = False
    fields: list[tuple[str, str]] = field(default_factory=list)
    names: set[str] = field(default_factory=set)


class Page(HTMLParser):
    """The page at `path`. `inputs` has the first value of each name, also outside forms."""

    def __init__(self, html: str, path: str) -> None:
        super().__init__()
        self.forms: list[Form] = []
        self.inputs: dict[str, str] = {}
        self.meta: dict[str, str] = {}
        self._html = html
        self._path = path
        self._by_id: dict[str | None, Form] = {}
        self._form: Form | None = None
        self._controls: list[tuple[Form | None, dict[str, str], list[str]]] = []  # its form, its attributes, the values that it submits
        self._options: list[dict[str, str]] = []  # of the open <select>; "text" is an option's content
        self._inside = ""  # "textarea" or "option" while their text is read
        self._error_tags: list[str] = []  # the open elements from an error message inwards
        self._errors: list[str] = []
        self._templates = 0
        with contextlib.suppress(AssertionError):  # how HTMLParser rejects a malformed <![section
            self.feed(html)
            self.close()
        for around, attributes, values in self._controls:
            if not (name := attributes.get("name")):
                continue
            if values:
                self.inputs.setdefault(name, values[0])
            if form := self._by_id.get(attributes["form"]) if "form" in attributes else around:
                form.names.add(name)
                form.fields += [(name, value) for value in values if "disabled" not in attributes]

    def find_csrf_token(self) -> str:
        """Return the page's token, or "". That in <meta> comes first, since in Rails a form's own is valid only for that form."""
        found = (value for name, value in (*self.meta.items(), *self.inputs.items()) if value and CSRF_NAME.fullmatch(name))
        return next(found, "") or (match[1] if (match := CSRF_IN_SCRIPT.search(self._html)) else "")

    def describe_errors(self, earlier: Page | None = None) -> str:
        """Return the text of the elements that are marked as error messages, except what an earlier page had too, perhaps hidden."""
        texts = (text for text in self._errors if earlier is None or text not in earlier._errors)
        return " ".join(" ".join(texts).split())[:MAX_ERROR_LENGTH]

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = {name: value or "" for name, value in reversed(attrs)}
        if tag == "template":
            self._templates += 1
        if self._templates:
            return
        is_error = ERROR_CLASS.search(f"{attributes.get('class')} {attributes.get('id')}") and "hidden" not in attributes
        if tag in ERROR_TAGS and (self._error_tags or is_error):
            self._error_tags.append(tag)
        if tag == "meta" and "name" in attributes:
            self.meta.setdefault(attributes["name"], attributes.get("content", ""))
        elif tag == "form":
            self._form = Form(resolve_path(self._path, attributes.get("action", "")).partition("?")[0])
            self._form.is_multipart = attributes.get("enctype", "").lower() == "multipart/form-data"
            self.forms.append(self._form)
            self._by_id.setdefault(attributes.get("id"), self._form)
        elif tag in ("input", "button", "select", "textarea"):
            self._controls.append((self._form, attributes, _list_initial_values(tag, attributes)))
            self._inside = tag
            self._options = []
        elif tag == "option":
            self._options.append({**attributes, "text": ""})
            self._inside = tag

    def handle_endtag(self, tag: str) -> None:
        if self._templates:
            if tag == "template":
                self._templates -= 1
            return
        while tag in self._error_tags and self._error_tags.pop() != tag:
            pass
        if tag == "form":
            self._form = None
        elif tag == "select" and self._controls:
            _, attributes, values = self._controls[-1]
            values += _list_selected(self._options, is_multiple="multiple" in attributes)
        elif tag == self._inside == "textarea":
            _, _, values = self._controls[-1]
            values[0] = re.sub(r"^\r?\n", "", values[0])  # HTML ignores a line break right after the start tag
        if tag in ("select", "option", "textarea"):
            self._inside = ""

    def handle_data(self, data: str) -> None:
        if self._inside == "textarea":
            self._controls[-1][2][0] += data
        elif self._inside == "option":
            self._options[-1]["text"] += data
        elif self._error_tags and self.cdata_elem is None:
            self._errors.append(data)


def _list_initial_values(tag: str, attributes: dict[str, str]) -> list[str]:
    kind = attributes.get("type", "").lower()
    if tag != "input":
        return [""] if tag == "textarea" else []
    if kind in ("checkbox", "radio"):
        return [attributes.get("value", "on")] if "checked" in attributes else []
    return [] if kind in NOT_SUBMITTED else [attributes.get("value", "")]


def resolve_path(base: str, url: str) -> str:
    """Return the path and query of a URL that was found at the path `base`, or "" if it is malformed. Its host is dropped."""
    try:
        parts = urlsplit(urljoin(f"http://host{base}", url.strip()))
    except ValueError:
        return ""
    return "/" + parts.path.lstrip("/") + (f"?{parts.query}" if parts.query else "")


def _list_selected(options: list[dict[str, str]], is_multiple: bool) -> list[str]:
    """Return the values that a browser submits for a `select` that nobody has touched."""
    chosen = [option for option in options if "selected" in option]
    if not is_multiple:  # the last selected option counts, or else the first that is enabled
        chosen = chosen[-1:] or [option for option in options if "disabled" not in option][:1]
    return [option.get("value", " ".join(option["text"].split())) for option in chosen if "disabled" not in option]
