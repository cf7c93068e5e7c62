"""Finds the id by which a receiver could recognize a message that it gets twice. Only a hash of it leaves the relay."""

from __future__ import annotations

import contextlib
import hashlib
import json
import re
from collections.abc import Iterator, Mapping

# The most specific come first. Request and trace ids are not here: receivers log them, but do not compare them.
HEADERS = (
    re.compile(rb".*(?:idempoten(?:cy|t|ce)|deduplication|dedupe?)(?:[-_](?:key|id|token))?|(?:paypal|repeatability)-request-id"),
    re.compile(rb".*(?:webhook|event|message|msg)-(?:uu)?id|.*-delivery(?:-id)?|ce[-_]id|svix-id|x-cloudtasks-taskname"),
)
FIELDS = ("idempotencykey", "deduplicationid", "deliveryid", "eventid", "messageid", "jobid", "taskid", "jid", "uuid", "id")
KEY = re.compile(r'\s*[{,]\s*"((?:[^"\\]|\\.)*+)"\s*:\s*')
DECODER = json.JSONDecoder()


def hash_id(value: object) -> str:
    """Return a short hash of an id, or "" if there is none."""
    if value in (None, "", b""):
        return ""
    return hashlib.sha256(value if isinstance(value, bytes) else str(value).encode(errors="replace")).hexdigest()[:12]


def find_header_id(headers: Mapping[bytes, bytes]) -> str:
    """Return the hash of an idempotency key or a webhook's id among headers with lower-case names, or ""."""
    return next(
        (hash_id(headers[name]) for pattern in HEADERS for name in sorted(headers) if headers[name] and pattern.fullmatch(name)), ""
    )


def find_body_id(body: str) -> str:
    """Return the hash of the id at the top level of a JSON object, which may be cut off, or ""."""
    fields = {re.sub("[-_]", "", name).lower(): value for name, value in _read_fields(body)}
    if isinstance(headers := fields.get("headers"), dict) and "task" in headers:  # Celery's envelope
        fields["taskid"] = headers.get("id")
    return next((hash_id(fields[name]) for name in FIELDS if type(fields.get(name)) in (str, int) and fields[name] != ""), "")


def _read_fields(body: str) -> Iterator[tuple[str, object]]:
    at = 0
    with contextlib.suppress(ValueError, RecursionError):
        while key := KEY.match(body, at):
            value, at = DECODER.raw_decode(body, key.end())
            yield key[1], value
