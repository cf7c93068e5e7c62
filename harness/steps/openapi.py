"""Reads the operations of an OpenAPI 3 or Swagger 2.0 document, and makes sample values from its schemas.

The document is untrusted data. Any part may be missing or of the wrong type, references are followed only within it, and depth and size are
limited. Only the path of a server's URL is used, never its host.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Collection, Iterator
from typing import Any, NamedTuple
from urllib.parse import unquote

METHODS = ("get", "post", "put", "patch", "delete")
TEXT_FIELDS = ("title", "name", "description", "body")
FORM = "application/x-www-form-urlencoded"
MAX_DEPTH, MAX_PARTS, MAX_VALUES, MAX_OPERATIONS, MAX_TEXT = 6, 50, 60, 2000, 200
UNIQUE_LENGTH = 13  # of {unique} with a suffix
FORMATS = {"date": "2030-01-01", "date-time": "2030-01-01T00:00:00Z", "time": "12:00:00", "ipv4": "192.0.2.1", "ipv6": "2001:db8::1"}
REFERENCE_FIELD = re.compile(r"(.+?)(?:_id|Id|ID)")
NAME_FIELD = re.compile(r"(?i)(user_?|login_?)?name|login|title|slug|key|sku|email")  # often unique, so an example works only once
KEY_FIELD = re.compile(r"(?i).*(public_?key|private_?key|certificate|armored).*")  # no sample of these is valid
FREE_FIELD = re.compile(r"(?i)description|body|content|text|note|comment|message|summary|value|tags?|password|(first|last|full)_?name")
Schema = dict[str, Any]


class Template(NamedTuple):
    """Text of ours with placeholders, unlike a string from the document. If not `quoted`, the value keeps its JSON type."""

    text: str
    quoted: bool = True


class Operation(NamedTuple):
    """An operation. `parameters` are its required query and header parameters; `answer` is the schema of its first 2xx answer."""

    method: str
    path: str
    parameters: list[Schema]
    media_type: str
    body: Any
    answer: Any


def is_document(value: Any) -> bool:
    """Return True for a parsed OpenAPI or Swagger document."""
    return isinstance(value, dict) and bool({"openapi", "swagger"} & value.keys()) and isinstance(value.get("paths"), dict)


def as_dict(value: Any) -> Schema:
    """Return the value if it is an object, otherwise an empty one."""
    return value if isinstance(value, dict) else {}


def _as_list(value: Any) -> list[Any]:
    return value[:MAX_VALUES] if isinstance(value, list) else []


class Document:
    """A parsed document."""

    def __init__(self, root: Schema) -> None:
        self._root = root

    def resolve(self, value: Any) -> Schema:
        """Return an object with its `$ref` followed, `allOf` merged, and the first alternative of `oneOf` or `anyOf` that is not null."""
        merged: Schema = {}
        parts, followed = [as_dict(value)], set()
        for part in parts:  # breadth first, so that outer keys win; the list grows
            own = {key: each for key, each in part.items() if key not in ("$ref", "allOf", "oneOf", "anyOf")}
            if "properties" in own and "properties" in merged:
                earlier = as_dict(merged["properties"])
                merged["properties"] = earlier | as_dict(own["properties"]) | earlier
            if isinstance(own.get("required"), list) and isinstance(merged.get("required"), list):
                merged["required"] = _as_list(merged["required"]) + _as_list(own["required"])
            merged = {**own, **merged}
            choices = [each for each in _as_list(part.get("oneOf") or part.get("anyOf")) if as_dict(each).get("type") != "null"]
            inner = [*_as_list(part.get("allOf")), *choices[:1]]
            if isinstance(reference := part.get("$ref"), str) and reference not in followed:
                followed.add(reference)
                inner.append(self._follow(reference))
            parts += map(as_dict, inner[: MAX_PARTS - len(parts)])
        return merged

    def _follow(self, reference: str) -> Any:
        value: Any = self._root if reference.startswith("#/") else None
        for key in reference.split("/")[1:]:
            value = as_dict(value).get(unquote(key).replace("~1", "/").replace("~0", "~"))
        return value

    def list_fields(self, schema: Any) -> Schema:
        """Return the properties of an object's schema."""
        return as_dict(self.resolve(schema).get("properties"))

    def has_open_fields(self, operation: Operation) -> bool:
        """Return True if the body needs text whose meaning neither its name nor the document gives, such as the name of a branch.

        If no field is called required, a POST may need any of them.
        """
        required = _as_list(self.resolve(operation.body).get("required"))
        for name, value in [*self.list_fields(operation.body).items()][:MAX_VALUES]:
            schema = self.resolve(value)
            is_needed = name in required or (not required and operation.method == "POST" and not schema.get("readOnly"))
            is_text = "string" in (schema.get("type"), self.resolve(schema.get("items")).get("type"))
            is_known = {"const", "example", "examples", "default", "enum", "format"} & schema.keys() or REFERENCE_FIELD.fullmatch(name)
            is_free = is_known or NAME_FIELD.fullmatch(name) or FREE_FIELD.fullmatch(name)
            if is_needed and ((is_text and not is_free) or name.endswith(("_ids", "Ids", "_slugs"))):  # no example of these exists
                return True
        return False

    def get_base_path(self) -> str:
        """Return the prefix of all paths, without a final slash."""
        server = as_dict(next(iter(_as_list(self._root.get("servers"))), None))
        url, variables = server.get("url", self._root.get("basePath")), as_dict(server.get("variables"))
        url = url[:MAX_TEXT] if isinstance(url, str) else ""
        url = re.sub(r"\{([^{}]*)\}", lambda match: str(as_dict(variables.get(match[1])).get("default", ""))[:MAX_TEXT], url)
        path = re.sub(r"^(\w*:)?//[^/]*|^\.(?=/|$)", "", url).strip("/")[:MAX_TEXT]
        return f"/{path}" if path else ""

    def list_security_schemes(self) -> list[Schema]:
        """Return the ways to log in."""
        schemes = as_dict(as_dict(self._root.get("components")).get("securitySchemes") or self._root.get("securityDefinitions"))
        return [self.resolve(each) for each in _as_list([*schemes.values()])]

    def list_operations(self) -> Iterator[Operation]:
        """Yield the operations, except deprecated ones and those whose body is neither JSON nor a form."""
        for path, item in [*as_dict(self._root.get("paths")).items()][:MAX_OPERATIONS]:
            item = self.resolve(item)
            for method in METHODS if path.startswith("/") and len(path) <= MAX_TEXT else ():
                spec = item.get(method)
                if isinstance(spec, dict) and not spec.get("deprecated") and (operation := self._read_operation(method, path, item, spec)):
                    yield operation

    def _read_operation(self, method: str, path: str, item: Schema, spec: Schema) -> Operation | None:
        listed = [self.resolve(each) for each in (*_as_list(item.get("parameters")), *_as_list(spec.get("parameters")))]
        parameters = [*{(each["name"], str(each.get("in"))): each for each in listed if isinstance(each.get("name"), str)}.values()]
        content = as_dict(self.resolve(spec.get("requestBody")).get("content"))
        # Swagger 2.0 has bodies and form fields among the parameters.
        if body_parameter := next((each for each in parameters if each.get("in") == "body"), None):
            content = {"application/json": body_parameter}
        if form := {each["name"]: each for each in parameters if each.get("in") == "formData"}:
            required = [name for name, each in form.items() if each.get("required")]
            content = {FORM: {"schema": {"properties": form, "required": required}}}
        media_type = _choose_media_type(content)
        if (content and not media_type) or any(each.get("type") == "file" for each in form.values()):
            return None
        media = as_dict(content.get(media_type))
        example = media.get("example", self.resolve(next(iter(as_dict(media.get("examples")).values()), None)).get("value"))
        body = {"allOf": [media.get("schema")], **({} if example is None else {"example": example})} if content else None
        answers = as_dict(spec.get("responses"))
        answer = self.resolve(answers.get(min((code for code in answers if code.startswith("2")), default="default")))
        answer_content = as_dict(answer.get("content"))
        answer = as_dict(answer_content.get(_choose_media_type(answer_content), answer))
        needed = [each for each in parameters if each.get("required") and each.get("in") in ("query", "header")]
        return Operation(method.upper(), path, needed, media_type, body, answer.get("schema"))


def _choose_media_type(content: Schema) -> str:
    usable = [each for each in content if each in (FORM, "*/*") or re.fullmatch(r"application/([\w.-]{1,40}\+)?json(;.*)?", each)]
    return min(usable, key=lambda each: (each == FORM, "+" in each), default="")


class Sampler:
    """Makes the values of one request. `guessed` collects the fields for which the document does not give a valid value.

    variant    0 for a `given` step; 1 and 2 for the `do` steps, whose values must differ from it and from each other
    reference  a field's name and schema -> the placeholder of the object that it refers to, or ""
    fixed      fields to leave out if they are optional, such as the name by which the path finds the object
    """

    def __init__(self, document: Document, variant: int, reference: Callable[[str, Schema], str], fixed: Collection[str] = ()) -> None:
        self._fixed = fixed
        self._document, self._variant, self._reference, self._budget = document, variant, reference, MAX_VALUES
        self.guessed: list[str] = []

    def sample(self, value: Any, name: str = "", depth: int = 0) -> Any:
        """Return an example, default or allowed value of a schema, or else one that fits its type and limits."""
        schema = self._document.resolve(value)
        self._budget -= 1
        if depth > MAX_DEPTH or self._budget < 0:
            self.guessed.append(name)
            return None
        if placeholder := self._reference(name, schema):
            return Template(placeholder, quoted=False)
        if REFERENCE_FIELD.fullmatch(name) or KEY_FIELD.fullmatch(name):
            self.guessed.append(name)
        stated = [schema.get("const"), schema.get("example"), *_as_list(schema.get("examples")), schema.get("default")]
        for each in (*stated, *_as_list(schema.get("enum"))):
            if each is not None and _is_small(each):
                return self._renew_names(each, schema, name)
        types = schema.get("type")
        kind = next((each for each in _as_list(types) if each != "null"), None) if isinstance(types, list) else types
        if kind in ("integer", "number"):
            return self._sample_number(schema, kind == "integer")
        if kind == "array":
            return [self.sample(schema.get("items"), name, depth + 1) for _ in range(int(min(3, max(1, _number(schema, "minItems", 1)))))]
        if kind == "object" and depth and not schema.get("properties") and self._variant == 0:
            self.guessed.append(name)
        if kind == "object" or "properties" in schema or not name:
            return self._sample_object(schema, depth)
        return self._variant != 2 if kind == "boolean" else self._sample_string(schema, name)

    def _renew_names(self, example: Any, schema: Schema, name: str) -> Any:
        """Return an example with unique values for its names, since each trial needs fresh data."""
        if isinstance(example, dict):
            fields = self._document.list_fields(schema)
            return {key: self._renew_names(each, self._document.resolve(fields.get(key)), key) for key, each in example.items()}
        is_free = not {"const", "enum"} & schema.keys() and _fits_unique(schema) and _number(schema, "maxLength", math.inf) >= UNIQUE_LENGTH
        return self._sample_string(schema, name) if isinstance(example, str) and NAME_FIELD.fullmatch(name) and is_free else example

    def _sample_object(self, schema: Schema, depth: int) -> dict[str, Any]:
        """Return the required fields. If none is, as in a PATCH, return the first few, so that the request changes something."""
        listed = [*as_dict(schema.get("properties")).items()][:MAX_VALUES]
        fields = {name: each for name, each in listed if len(name) <= MAX_TEXT and not self._document.resolve(each).get("readOnly")}
        names = [name for name in fields if name in _as_list(schema.get("required"))]
        if not names and depth < 2:
            optional = {name: self._document.resolve(each) for name, each in fields.items() if name != "id" and name not in self._fixed}
            plain = [name for name, each in optional.items() if each.get("type") not in ("object", "array")]
            plain = [name for name in plain if not REFERENCE_FIELD.fullmatch(name)]
            names = [name for name in plain if name in TEXT_FIELDS][:1] or plain[:3] or [*optional][:1]
            if not fields and schema.get("additionalProperties") not in (None, False):
                return {"note": self._sample_string({}, "note")}
        if not depth and not self._variant:  # documents often call these optional, although a new object needs them
            names += [name for name in ("name", "title", "password") if name in fields and name not in names]
        return {name: self.sample(fields[name], name, depth + 1) for name in names if self._budget >= 0}

    def _sample_number(self, schema: Schema, whole: bool) -> float:
        # An exclusive limit is a number in OpenAPI 3.1, and a flag beside `minimum` or `maximum` before that.
        low = _number(schema, "minimum", -math.inf) + (schema.get("exclusiveMinimum") is True)
        high = _number(schema, "maximum", math.inf) - (schema.get("exclusiveMaximum") is True)
        low, high = (
            max(low, _number(schema, "exclusiveMinimum", -math.inf) + 1),
            min(high, _number(schema, "exclusiveMaximum", math.inf) - 1),
        )
        number = (low + high) / 2 if low > high else min(max((10, 1, 2)[self._variant] * _number(schema, "multipleOf", 1), low), high)
        return int(number) if whole or number == int(number) else number

    def _sample_string(self, schema: Schema, name: str) -> str | Template:
        form, unique = str(schema.get("format")), "{unique}" + ("", "a", "b")[self._variant]
        if form in FORMATS:
            return FORMATS[form]
        if form == "decimal":
            return str((10, 1, 2)[self._variant])
        if form.startswith("uuid"):
            return Template("{unique.uuid}")
        if form == "email" or name.lower() == "email":
            return Template(f"{unique}@example.com")
        if form in ("uri", "url"):
            return Template(f"https://example.com/{unique}")
        if name.lower() == "password":
            return Template(f"Pw-1-{unique}")
        if not _fits_unique(schema) or form in ("binary", "byte"):
            self.guessed.append(name)
        if (longest := _number(schema, "maxLength", math.inf)) < UNIQUE_LENGTH:
            return "xab"[self._variant] * int(max(0, longest))
        return Template(unique + "x" * int(min(MAX_TEXT, _number(schema, "minLength", 0)) - UNIQUE_LENGTH + (not self._variant)))


def _fits_unique(schema: Schema) -> bool:
    """Return True if the schema has no pattern, or one that evidently allows letters and digits. The document's own is never run."""
    pattern = schema.get("pattern")
    return pattern is None or bool(re.fullmatch(r"\^?\[(\^[^\w\\\]-]+|(?!\^)(?=.*a-z)(?=.*0-9)[^\]]+)\][+*]\$?", str(pattern)[:MAX_TEXT]))


def _number(schema: Schema, key: str, default: float) -> float:
    value = schema.get(key)
    return value if isinstance(value, int | float) and not isinstance(value, bool) and abs(value) < 1e18 else default


def _is_small(example: Any) -> bool:
    """Return True if an example is short and has only finite numbers."""
    values = [example]
    for value in values:  # the list grows
        values += [*value, *value.values()] if isinstance(value, dict) else value if isinstance(value, list) else []
        too_large = len(value) > MAX_TEXT if isinstance(value, str) else isinstance(value, int | float) and not abs(value) < 1e30
        if too_large or len(values) > MAX_VALUES:
            return False
    return True
