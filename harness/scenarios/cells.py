"""Masks the values of an application's rows, so that they can be compared between trials, and stored.

Numbers, truth values and the words of a status stay readable. Ids and times become `*`. Any other text becomes a keyed hash, whose key is
never stored: equal texts stay equal within a run. Before a log is stored, stored_log.py also masks names and long numbers.
"""

from __future__ import annotations

import hashlib
import json
import math
import re
import secrets
import time
from collections.abc import Iterator
from typing import Any

from splitbrain.harness.check.scenarios.facts import ANY
from splitbrain.harness.check.scenarios.outcomes import GENERATED_VALUE
from splitbrain.harness.check.scenarios.roles import AMOUNT_COLUMN, has_name
from splitbrain.harness.store.trials import Value

ID_COLUMN = re.compile(r"(^|_)(id|uid|uuid|guid|pk|oid|etag|lft|rgt|lsn|xmin)$")
TIME_COLUMN = re.compile(r"(^|_)(at|on|time|timestamp|ts|unix|date|created|updated|modified|expires?|expiry|until)$")
SECRET_COLUMN = re.compile(
    r"pass(word|wd|code|phrase)|(^|_)(pass|pwd|secret|token|salt|hash|digest|credentials?|t?otp|pin|cvv|cvc|jwt|cookie|authorization)(_|$)"
    r"|(api|access|private|session)_?key|(tokens|secrets)$|(verif\w+|confirm\w*|reset|security|auth|access|sms|login|recovery|backup|activation)_code"
)
PERSONAL_COLUMN = re.compile(
    r"(^|_)(e?mail|phone|mobile|tel|fax|msisdn|ssn|iban|pan|credit_card|(card|cc|account|routing|passport|tax|vat)_(number|no|num)"
    r"|birth(day|date)?|dob|age|salary|income|(first|last|full|given|family|user)_?name|surname"
    r"|address|street|zip|postcode|postal|lat|latitude|lng|lon|longitude|ip)(_|$)"
)
READABLE_COLUMN = re.compile(r"(^|_)(status|state|stage|phase|type|kind|action|event|result|outcome|mode|level|currency)$")
WORD, NAME = re.compile(r"[A-Za-z][A-Za-z_.:-]{0,39}"), re.compile(r"[A-Za-z_$][A-Za-z_$ -]{0,59}\d{0,3}")
TIME = re.compile(r"\d{4}-\d\d-\d\d([T ]\d\d:\d\d.*)?")
EMAIL = re.compile(r"[\w.+%*-]{1,64}@[\w-]{1,63}(\.[\w-]{1,63}){1,8}")
FIELD = re.compile(r'"([^"\\]{1,60})": ("(?:[^"\\]|\\.)*"?|-?\d[\d.]*)')
PART = re.compile(r"[^.:/|#, ]+")
# Of a name: a number, many digits, or many capitals that begin no word.
DATA_PART = re.compile(r"^\W?\d+$|\d{4}|(\d\D+){3}|([a-z\d][A-Z][a-z]?(?![a-z]).*){3}")
MAX_DEPTH, MAX_NAME_CHARS, NEAR_S = 3, 80, 3 * 86400


class CellMasker:
    """Masks the values of one run."""

    def __init__(self) -> None:
        self._key = secrets.token_bytes(16)

    def mask_cell(self, column: str, value: Any) -> Value:
        """Return what stands for a value. A number is returned as a number only if it is an amount."""
        if value is None or isinstance(value, bool):
            return json.dumps(value)
        if isinstance(value, int | float) and abs(value) < 2**63 and has_name(AMOUNT_COLUMN, column):
            return value
        if has_name(SECRET_COLUMN, column) or has_name(ID_COLUMN, column) or is_time(column, value):
            return ANY
        if isinstance(value, int | float) and not has_name(PERSONAL_COLUMN, column):
            if isinstance(value, float) and not math.isfinite(value):
                return str(value)  # JSON lacks these
            return value if abs(value) < 2**63 else self._hash(str(value))
        text = GENERATED_VALUE.sub(ANY, value if isinstance(value, str) else json.dumps(value, sort_keys=True))
        return text if is_status(column, text) or text == ANY else self._hash(text)

    def mask_seen(self, value: Any, name: str = "") -> Any:
        """Return the value of a `see` step without secrets and personal data. The user has asked for the rest, so it stays readable."""
        if isinstance(value, dict):
            return {
                self.mask_text(key): self.mask_seen(each, f"{name}.{key}" if is_sensitive(name) else key) for key, each in value.items()
            }
        if isinstance(value, list):
            return [self.mask_seen(each, name) for each in value]
        if value is not None and not isinstance(value, bool) and is_sensitive(name):
            return self.mask_cell(name, value)
        return self.mask_text(value) if isinstance(value, str) else value

    def mask_text(self, text: str) -> str:
        """Mask the mail addresses in a text, and the sensitive fields of any JSON in it."""
        text = FIELD.sub(lambda field: f'"{field[1]}": "***"' if is_sensitive(field[1]) else field[0], text)
        return EMAIL.sub(lambda address: self._hash(GENERATED_VALUE.sub(ANY, address[0])), text) if "@" in text else text

    def mask_field(self, name: str) -> str:
        """Mask what is data in the name of a column. The fields of a Redis hash may be ids and tokens."""
        name = self.mask_text(GENERATED_VALUE.sub(ANY, name[:MAX_NAME_CHARS]))
        return name if "<masked" in name else PART.sub(lambda part: ANY if DATA_PART.search(part[0]) else part[0], name)

    def _hash(self, text: str) -> str:
        return f"<masked {hashlib.blake2b(text.encode(errors='replace'), key=self._key, digest_size=3).hexdigest()}>"


def is_sensitive(name: str) -> bool:
    """Return True if a name is that of a secret or of personal data."""
    return has_name(SECRET_COLUMN, name) or has_name(PERSONAL_COLUMN, name)


def is_status(column: str, value: Any) -> bool:
    """Return True for a word in a column such as `status` or `type`."""
    is_word = isinstance(value, str) and bool(WORD.fullmatch(value))
    return is_word and has_name(READABLE_COLUMN, column) and not has_name(PERSONAL_COLUMN, column)


def is_time(column: str, value: Any) -> bool:
    """Return True for a date, and for a Unix time in any usual unit."""
    if isinstance(value, str):
        return bool(TIME.fullmatch(value))
    if not isinstance(value, int | float) or isinstance(value, bool):
        return False
    return any(abs(value / unit - time.time()) < NEAR_S for unit in (1, 1e3, 1e6, 1e9)) or (value > 1e8 and has_name(TIME_COLUMN, column))


def flatten(row: dict[str, Any], prefix: str = "", depth: int = MAX_DEPTH) -> Iterator[tuple[str, Any]]:
    """Yield a row's columns, and the fields of its JSON objects as `column.field`. An object whose keys are data stays one value.

    An array may hold ids, which make it differ between equal trials. So its length is yielded too, and the sum of each amount in it.
    """
    for name, value in row.items():
        if isinstance(value, dict) and value and depth and all(NAME.fullmatch(str(key)) for key in value):
            yield from flatten(value, f"{prefix}{name}.", depth - 1)
        else:
            yield f"{prefix}{name}", value
        if isinstance(value, list):
            sums: dict[str, float] = {"length": len(value)}
            for field, amount in (pair for each in value if isinstance(each, dict) for pair in each.items()):
                if isinstance(amount, int | float) and has_name(AMOUNT_COLUMN, field):
                    sums[field] = sums.get(field, 0) + amount
            yield from ((f"{prefix}{name}.{field}", round(total, 9)) for field, total in sums.items())
