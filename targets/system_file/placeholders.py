"""The placeholders of a system file, on top of the templates of scenario files.

Those templates only know names with a dot, so `{key}` is rewritten to `{op.key}` when the file is read. Any placeholder may end in
`.base64`. For systems whose keys cannot be words, `{key.uuid}` and `{key.number}` are hashes of the key.
"""

from __future__ import annotations

import base64
import os
import re
import uuid
from collections.abc import Collection, Mapping
from typing import Any

from splitbrain.harness.steps.templates import StepError, get_field, list_placeholders

EVERYWHERE = ("run", "prefix", "node", "address")
OF_OPERATIONS = ("key", "value", "old", "version")
OF_APPLICATIONS = ("id", "token", "page", "offset", "cursor")
SAVED = "setup."  # begins the name of a value that `setup` has saved
OPTION = "options."  # begins that of an option of the file
BASE64 = ".base64"
KEY_HASHES = ("key.uuid", "key.number")
NUMBER_LIMIT = 2**53  # JSON parsers round larger numbers
_NAMES = "|".join(map(re.escape, EVERYWHERE + OF_OPERATIONS + OF_APPLICATIONS + KEY_HASHES))
_SHORT_FORM = re.compile(rf"(?<!\$)\{{((?:{_NAMES})(?:\.base64)?)\}}")  # ${key} belongs to a shell


def qualify(text: str) -> str:
    """Return the text with the placeholders in the form that templates know. Raise StepError if it cannot be sent."""
    if "\0" in text:
        raise StepError("has a zero byte", "remove it")
    if "{op." in text:
        raise StepError("uses a placeholder that begins with op.", "remove that part of its name")
    return _SHORT_FORM.sub(r"{op.\1}", text)


def keep_as_text(text: str, names: Collection[str]) -> str:
    """Undo `qualify` for these names. Where it has no value, `{id}` is ordinary text, as in a GraphQL query."""
    for name in names:
        text = text.replace(f"{{op.{name}}}", f"{{{name}}}")
    return text


def list_names(text: str) -> set[str]:
    """Return the names that a qualified text uses, such as `key` and `env.TOKEN`."""
    names = (each.removeprefix("op.").removesuffix(BASE64) for each in list_placeholders(text))
    return {"key" if name in KEY_HASHES else name for name in names}


def check_names(used: Collection[str], own: Collection[str]) -> None:
    """Raise StepError for a name that has no value in a step. `own` has the names that only such steps have."""
    known = [*own, *EVERYWHERE]
    for name in sorted(used):
        if name not in known and not name.startswith(("env.", OPTION, SAVED)):
            available = ", ".join(f"{{{each}}}" for each in [*known, "env.NAME", "options.NAME"])
            raise StepError(f"uses {{{name}}}, which has no value there", f"available: {available}")


def look_up(values: Mapping[str, Any], placeholder: str) -> Any:
    """Return a placeholder's value. Raise StepError if it is a field that the answer lacks."""
    if placeholder.endswith(BASE64):
        return encode_base64(str(look_up(values, placeholder.removesuffix(BASE64))))
    root, _, name = placeholder.partition(".")
    if root == "unique" or placeholder.startswith((OPTION, SAVED)):
        return values[placeholder]
    if root == "env":
        return os.environ[name]
    if root == "answer":
        return follow_path(values["answer"], name)
    if name in KEY_HASHES:
        hashed = uuid.uuid5(uuid.NAMESPACE_OID, values["key"])
        return str(hashed) if name == "key.uuid" else hashed.int % NUMBER_LIMIT
    return values[name]


def encode_base64(text: str) -> str:
    """Return the text in base64."""
    return base64.b64encode(os.fsencode(text)).decode()


def follow_path(document: Any, path: str) -> Any:
    """Return what a path such as `rows.0.value` names in a JSON document. Raise StepError if there is no such thing."""
    fields = path.split(".")
    for number, field in enumerate(fields):
        document = get_field(document, field, ".".join(["answer", *fields[:number]]))
    return document
