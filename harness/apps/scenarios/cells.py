"""Masks the values of an application's rows, so that they can be compared between trials, and stored.

Numbers, truth values and the words of a status stay readable. The present time becomes `*`. Any other text or date becomes a keyed hash,
whose key is never stored: equal ones stay equal within a run. A column's name only decides how readable a value is, never whether it is
compared. Before a log is stored, stored_log.py also masks names and long numbers.
"""

from __future__ import annotations

import hashlib
import json
import math
import re
import secrets
import time
from collections.abc import Collection, Iterator
from datetime import UTC, datetime
from typing import Any

from splitbrain.harness.apps.verdict.facts import ANY, MOVED, REFERENCE
from splitbrain.harness.apps.verdict.facts import TIME as TIME_MARK
from splitbrain.harness.apps.verdict.outcomes import GENERATED_VALUE
from splitbrain.harness.apps.verdict.roles import AMOUNT_COLUMN, has_name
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
WORD = re.compile(r"[A-Za-z][A-Za-z_.:-]{0,39}")
NAME = re.compile(r"[A-Za-z_$][A-Za-z_$ -]{0,59}\d{0,3}")
TIME = re.compile(r"\d{4}-\d\d-\d\d([T ]\d\d:\d\d.*)?")
EMAIL = re.compile(r"[\w.+%*-]{1,64}@[\w-]{1,63}(\.[\w-]{1,63}){1,8}")
FIELD = re.compile(r'"([^"\\]{1,60})": ("(?:[^"\\]|\\.)*"?|-?\d[\d.]*)')
PART = re.compile(r"[^.:/|#, ]+")
# Of a name: a number, many digits, or many capitals that begin no word.
DATA_PART = re.compile(r"^\W?\d+$|\d{4}|(\d\D+){3}|([a-z\d][A-Z][a-z]?(?![a-z]).*){3}")
MAX_DEPTH = 3
MAX_NAME_CHARS = 80
NEAR_S = 3 * 86400
UUID = re.compile(r"(?i)[0-9a-f]{8}(-?[0-9a-f]{4}){3}-?[0-9a-f]{12}")
EMBEDDED_TIME = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d[\d:.+Z-]*|(?<!\d)\d{10}(\d{3})?(?!\d)")
WHOLE_NUMBER = re.compile(r"(?<!\d)\d{1,18}(?!\d)")
TIME_UNITS = (1, 1e3, 1e6, 1e9)
SKEW_S = 120  # by which a container's clock may differ
ZONE_STEP_S = 1800  # its time zone differs by a multiple of this
MAX_ZONE_S = 14 * 3600
MAX_READABLE_KEY = 100_000


class CellMasker:
    """Masks the values of one run. The clock of the application's machine is `clock_ahead_s` ahead of ours."""

    def __init__(self, clock_ahead_s: float = 0.0) -> None:
        self._clock_ahead_s = clock_ahead_s
        self._key = secrets.token_bytes(16)
        self._begun = time.time()

    def mask_cell(self, column: str, value: Any) -> Value:
        """Return what stands for a value. A number is returned as a number only if it may be an amount."""
        if value is None or isinstance(value, bool):
            return json.dumps(value)
        if isinstance(value, int | float) and _is_amount(column, value):
            return value
        if self.is_now(value):
            return ANY
        if is_time(column, value):
            return self.hash_text(str(value)).replace("<masked ", TIME_MARK)
        if has_name(ID_COLUMN, column) or (isinstance(value, str) and UUID.fullmatch(value)):
            return self.mask_reference(column, value)
        if isinstance(value, int | float) and not is_sensitive(column):
            if isinstance(value, float) and not math.isfinite(value):
                return str(value)  # JSON lacks these
            return value if abs(value) < 2**63 else self.hash_text(str(value))
        text = GENERATED_VALUE.sub(ANY, value if isinstance(value, str) else json.dumps(value, sort_keys=True))
        is_readable = text == ANY or (is_status(column, text) and not is_sensitive(column))
        return text if is_readable else self.hash_text(self.hide_present(text))

    def mask_reference(self, column: str, key: Any) -> str:
        """Return what stands for the key of an older row."""
        if isinstance(key, int) and abs(key) < MAX_READABLE_KEY and not is_sensitive(column):
            return f"{REFERENCE}{key}"
        return REFERENCE + self.hash_text(str(key))

    def mask_time_change(self, old: Any, new: Any) -> str:
        """Return how far a date has moved, or "" if it is now the present: within one second, that would seem not to have changed."""
        before, after = read_time(old), read_time(new)
        if self.is_now(new) or before is None or after is None:
            return ""
        return f"{MOVED}{round(after - before, 6):+.15g} s"

    def is_now(self, value: Any) -> bool:
        """Return True for a time within this run. One without a zone may be the present time of any."""
        if (seconds := read_time(value)) is None or (isinstance(value, str) and ":" not in value):
            return False
        # The time may come from a request, or from the application.
        return any(self._is_within_run(value, seconds - ahead_s) for ahead_s in (0.0, self._clock_ahead_s))

    def _is_within_run(self, value: Any, seconds: float) -> bool:
        now = time.time()
        if self._begun - SKEW_S <= seconds <= now + SKEW_S:
            return True
        has_no_zone = isinstance(value, str) and datetime.fromisoformat(value).tzinfo is None
        return has_no_zone and abs(seconds - now) < MAX_ZONE_S + SKEW_S and (seconds - now + SKEW_S) % ZONE_STEP_S < 2 * SKEW_S

    def hide_present(self, text: str) -> str:
        """Return a text with `*` for the present time."""
        return EMBEDDED_TIME.sub(lambda found: ANY if self.is_now(int(found[0]) if found[0].isdecimal() else found[0]) else found[0], text)

    def hide_keys(self, value: Any, keys: Collection[int]) -> str:
        """Return what stands for a value without these keys of new rows, or "" if it holds none."""
        if isinstance(value, int) and not isinstance(value, bool):
            return ANY if value in keys else ""
        if not keys or not isinstance(value, str):
            return ""
        text = self.hide_present(value)
        hidden = WHOLE_NUMBER.sub(lambda number: ANY if int(number[0]) in keys else number[0], text)
        return "" if hidden == text else self.hash_text(hidden)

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
        return EMAIL.sub(lambda address: self.hash_text(GENERATED_VALUE.sub(ANY, address[0])), text) if "@" in text else text

    def mask_field(self, name: str) -> str:
        """Mask what is data in the name of a column. The fields of a Redis hash may be ids and tokens."""
        name = self.mask_text(GENERATED_VALUE.sub(ANY, name[:MAX_NAME_CHARS]))
        return name if "<masked" in name else PART.sub(lambda part: ANY if DATA_PART.search(part[0]) else part[0], name)

    def hash_text(self, text: str) -> str:
        """Return what stands for a text that must not be readable."""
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
        return read_time(value) is not None
    if not isinstance(value, int | float) or isinstance(value, bool):
        return False
    return any(abs(value / unit - time.time()) < NEAR_S for unit in TIME_UNITS) or (value > 1e8 and has_name(TIME_COLUMN, column))


def read_time(value: Any) -> float | None:
    """Return a date, or a number in the unit that brings it nearest to now, as a Unix time. A date without a zone is taken for UTC."""
    if isinstance(value, str) and TIME.fullmatch(value):
        try:
            parsed = datetime.fromisoformat(value)
            return parsed.replace(tzinfo=parsed.tzinfo or UTC).timestamp()
        except (ValueError, OverflowError):
            return None
    if isinstance(value, int | float) and 1e8 < value < 2**63:
        now = time.time()
        return min((value / unit for unit in TIME_UNITS), key=lambda seconds: abs(math.log(seconds / now)))
    return None


def _is_amount(column: str, value: Any) -> bool:
    return isinstance(value, int | float) and abs(value) < 2**63 and has_name(AMOUNT_COLUMN, column)


def flatten(row: dict[str, Any], prefix: str = "", depth: int = MAX_DEPTH) -> Iterator[tuple[str, Any]]:
    """Yield a row's columns, and the fields of its JSON objects as `column.field`. An object whose keys are data stays one value.

    An array may hold ids, which make it differ between equal trials. So its length is yielded too, and the sum of each number in it.
    """
    for name, value in row.items():
        if isinstance(value, dict) and value and depth and all(NAME.fullmatch(str(key)) for key in value):
            yield from flatten(value, f"{prefix}{name}.", depth - 1)
        else:
            yield f"{prefix}{name}", value
        if isinstance(value, list):
            sums: dict[str, float] = {"length": len(value)}
            for field, amount in (pair for each in value if isinstance(each, dict) for pair in each.items()):
                if type(amount) in (int, float) and not is_time(field, amount):
                    sums[field] = sums.get(field, 0) + amount
            yield from ((f"{prefix}{name}.{field}", round(total, 9)) for field, total in sums.items())
