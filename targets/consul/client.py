"""The operations that workloads call on Consul's key-value store.

A register is a key. Consul compares a key's index, not its value, so a compare-and-set reads both first. A set is a folder with a key for
each element. A lock is a key that a session has acquired; the session expires unless its client renews it.
"""

from __future__ import annotations

import base64
import json
import time
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import ErrorTable, Ext
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.consul.connection import connect, get_run_folder, translate_errors

SESSION_TTL_S = 10  # the shortest that Consul grants by default
RENEW_AFTER_S = 3.0
LOCK_LOST_MESSAGE = "the lock is not held any more"


class ConsulClient:
    """A blocking client with the capabilities CasRegister, RemovableSet and GuardedLock."""

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))

    def __init__(self, access: Access) -> None:
        self.access, self.folder, self.reads = access, get_run_folder(access), access.options["reads"] or "default"
        self.agent: Any = None
        self.session, self.renewed_at = "", 0.0

    def open(self) -> None:
        """Create the library's client."""
        self.agent = connect(self.access)

    def close(self) -> None:
        """Close the connection. The session is left to expire, as that of a crashed application would."""
        if self.agent is not None:
            self.agent.http.session.close()

    def read(self, key: str, ext: Ext = None) -> Any:
        """Return the key's value, in the consistency mode of the option `reads`."""
        return _decode(self._get(key, self.reads))

    def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write the key without a condition."""
        if not self._put(key, value):
            raise Indefinite("the agent answered false to a write without a condition")

    def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Write `new` if the value is `old`. A changed index raises Definite rather than returning False: it may be `old` again."""
        entry = self._get_before_write(key)
        if _decode(entry) != old:
            return False
        if not self._put(key, new, cas=entry.get("ModifyIndex", 0)):
            raise Definite("the key was changed after it was read")
        return True

    def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Create the element's key."""
        self.write(f"{name}/{json.dumps(element)}", element)

    def remove(self, name: str, element: Any, ext: Ext = None) -> None:
        """Delete the element's key."""
        with translate_errors():
            if not self.agent.kv.delete(f"{self._path(name)}/{json.dumps(element)}"):
                raise Indefinite("the agent answered false to a delete without a condition")

    def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """List the keys in the set's folder."""
        prefix = f"{self._path(name)}/"
        with translate_errors():
            _, keys = self.agent.kv.get(prefix, keys=True, consistency=self.reads)
        return [json.loads(key.removeprefix(prefix)) for key in keys or ()]

    def acquire(self, name: str, ext: Ext = None) -> bool:
        """Try to take the lock for this client's session."""
        self._renew_session()
        return self._put(name, None, acquire=self.session)

    def holds(self, name: str, ext: Ext = None) -> bool:
        """Return whether Consul names this client's session as the lock's holder."""
        self._renew_session()
        mode = self.access.options["reads"] or "consistent"  # that of the lock in Consul's own library
        return bool(self._get(name, mode).get("Session") == self.session)

    def release(self, name: str, ext: Ext = None) -> None:
        """Release the lock. Raise Definite if this client no longer holds it."""
        if not self.session or not self._put(name, None, release=self.session):
            raise Definite(LOCK_LOST_MESSAGE)

    def use(self, name: str, ext: Ext = None) -> int:
        """Increment the number that the lock protects, in a transaction that checks the lock's session, and return it."""
        self._renew_session()
        number = int(_decode(self._get_before_write(f"{name}/number")) or 0) + 1
        check = {"Verb": "check-session", "Key": self._path(name), "Session": self.session}
        write = {"Verb": "set", "Key": self._path(f"{name}/number"), "Value": base64.b64encode(str(number).encode()).decode()}
        with translate_errors():
            if not self.agent.txn.put([{"KV": check}, {"KV": write}]):
                raise Indefinite("the transaction has no result")
        return number

    def _renew_session(self) -> None:
        """Create or renew the session if that is due. Neither can take a lock, so any failure is definite."""
        if self.session and time.monotonic() < self.renewed_at + RENEW_AFTER_S:
            return
        from consul.exceptions import NotFound

        started_at = time.monotonic()
        try:
            with translate_errors():
                try:
                    if self.session:
                        self.agent.session.renew(self.session)
                except NotFound:  # it has expired
                    self.session = ""
                self.session = self.session or self.agent.session.create(self.folder, checks=[], lock_delay=0, ttl=SESSION_TTL_S)
        except Indefinite as error:
            raise Definite(f"no session: {error}") from error
        self.renewed_at = started_at

    def _path(self, key: str) -> str:
        return self.folder + key.removeprefix(f"{self.access.site.run_id}-")

    def _get(self, key: str, mode: str) -> dict[str, Any]:
        """Return the key's entry, or {} if it does not exist."""
        with translate_errors():
            return self.agent.kv.get(self._path(key), consistency=mode)[1] or {}

    def _get_before_write(self, key: str) -> dict[str, Any]:
        """Return the key's latest entry. Nothing has been written yet, so any failure is definite."""
        try:
            return self._get(key, "consistent")
        except Indefinite as error:
            raise Definite(f"the read before the write failed: {error}") from error

    def _put(self, key: str, value: Any, **condition: Any) -> bool:
        with translate_errors():
            answer = self.agent.kv.put(self._path(key), json.dumps(value), **condition)
        if not isinstance(answer, bool):
            raise Indefinite("the answer to a write is neither true nor false")
        return answer


def _decode(entry: dict[str, Any]) -> Any:
    return json.loads(entry["Value"]) if entry else None
