"""The operations that workloads call on an S3 bucket.

A register is an object. A compare-and-set reads it, and writes it on the condition that its ETag is unchanged (`If-Match`), or that it
still does not exist (`If-None-Match`). A set is a group of objects, one for each element, and is read by listing their names.
"""

from __future__ import annotations

import json
import secrets
from typing import Any, ClassVar
from urllib.parse import quote, unquote

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import ErrorTable, Ext
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.s3.connection import Bucket


class S3Client:
    """A blocking client with the capabilities CasRegister and RemovableSet."""

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))
    bucket: Bucket

    def __init__(self, access: Access) -> None:
        self.access = access
        self.conditions_sent: set[str] = set()

    def open(self) -> None:
        """Create the connection, which connects at its first request."""
        self.bucket = Bucket(self.access)

    def close(self) -> None:
        """Close the connection."""
        if hasattr(self, "bucket"):
            self.bucket.close()

    def read(self, key: str, ext: Ext = None) -> Any:
        """Return the register's value, or None if its object does not exist."""
        return _decode(self.bucket.get(self._name(key)))

    def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write the register without a condition."""
        self._put(self._name(key), value)

    def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Write `new` if the value is `old`. A failed condition raises Definite rather than returning False: it may be `old` again."""
        try:
            current = self.bucket.get(self._name(key))
        except Indefinite as error:
            raise Definite(f"the read before the write failed: {error}") from error
        if _decode(current) != old:
            return False
        self._put(self._name(key), new, **({"IfMatch": current["ETag"]} if current else {"IfNoneMatch": "*"}))
        return True

    def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Create the element's object."""
        self._put(self._name_element(name, element), element)

    def remove(self, name: str, element: Any, ext: Ext = None) -> None:
        """Delete the element's object."""
        self.bucket.call("delete_object", Key=self.bucket.prefix + self._name_element(name, element))

    def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """List the set's objects. The listing is not a snapshot."""
        prefix = f"{self.bucket.prefix}{self._name(name)}."
        return [json.loads(unquote(key.removeprefix(prefix))) for key in self.bucket.list_keys(prefix)]

    def _put(self, name: str, value: Any, **condition: str) -> None:
        self.conditions_sent.update(condition)
        body = json.dumps([value, secrets.token_hex(8)])  # an ETag is usually a hash of the body, so no two bodies may be equal
        self.bucket.call("put_object", Key=self.bucket.prefix + name, Body=body.encode(), **condition)

    def _name(self, key: str) -> str:
        return key.removeprefix(f"{self.access.site.run_id}-").replace("/", "_")

    def _name_element(self, name: str, element: Any) -> str:
        return f"{self._name(name)}.{quote(json.dumps(element), safe='')}"


def _decode(response: Any) -> Any:
    return None if response is None else json.loads(response["Body"])[0]
