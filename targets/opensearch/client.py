"""The OpenSearch client: sets of acknowledged documents, and registers and counters with optimistic concurrency control.

Each element of a set is a document. A register or counter is one document, and every change is conditional on its sequence number. A plain
write would not do: a node may resend it after a failover, and so apply it twice.

For the same reason a version conflict does not show that a write failed (OpenSearch's ConcurrentSeqNoVersioningIT documents this). So a
document lists its latest writers. After a conflict the client reads it by an update, which is replicated and changes the sequence number.
If the list then lacks the client's write, that write has not taken effect and no longer can.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Callable, Mapping
from typing import Any, ClassVar, NamedTuple
from urllib.parse import quote

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import Counter, ErrorTable, Ext
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.targets.opensearch.connection import Rejected, SearchConnection
from splitbrain.targets.opensearch.topology import MAX_SET_SIZE, index_name

VERSION_CONFLICT = "version_conflict_engine_exception"
MAX_WRITERS = 32  # how many of its latest writers a document lists
MAX_ATTEMPTS = 3  # of one change; each further attempt follows a conflict that certainly had no effect
UPDATE_RETRIES = 20  # of the update that only reads, on the server
UNCHANGED = object()  # returned by a change that does not want to write


class Document(NamedTuple):
    """A register's document: its value, its number of changes, their latest writers, and the parameters for a write on top of it."""

    value: Any = None
    changes: int = 0
    writers: tuple[str, ...] = ()
    condition: Mapping[str, Any] = {"op_type": "create"}

    @classmethod
    def decode(cls, reply: Mapping[str, Any], source: Mapping[str, Any]) -> Document:
        """Return the document of a get or an update."""
        condition = {"if_seq_no": reply["_seq_no"], "if_primary_term": reply["_primary_term"]}
        return cls(source.get("value"), source.get("changes", 0), tuple(source.get("writers", ())), condition)


class OpensearchClient:
    """The client of one process. It sends every request to its own node, which forwards it to the shard."""

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))
    capability_methods: ClassVar[Mapping[type, Mapping[str, str]]] = {Counter: {"add": "increase"}}

    def __init__(self, access: Access) -> None:
        self.connection, self.options = SearchConnection(access), access.options
        self.index = index_name(access.site.run_id)
        self.timeout = f"{max(1, int(access.timeout_s * 900))}ms"  # by default a node keeps resending a write for a minute

    async def open(self) -> None:
        """Connect with a first request, so that a node that does not answer gets no write of unknown outcome."""
        await self.connection.open()
        await self.connection.ask("GET", "/")

    async def close(self) -> None:
        """Close the connection."""
        await self.connection.close()

    async def _ask(self, method: str, endpoint: str, key: str, body: Any = None, **parameters: Any) -> Any:
        if method == "POST":
            parameters["timeout"] = self.timeout
        return await self.connection.ask(method, f"/{self.index}/{endpoint}/{quote(key, safe='')}", body, **parameters)

    async def _get(self, key: str, realtime: bool = True) -> Document:
        """Return the document as one copy of the shard has it, which may be stale or not yet acknowledged."""
        reply = await self._ask("GET", "_doc", key, realtime=str(realtime).lower())
        return Document.decode(reply, reply["_source"]) if reply["found"] else Document()

    async def _confirm(self, key: str) -> Document:
        """Return the document by an update that leaves its content as it is, or creates it empty."""
        body = {"doc": {}, "doc_as_upsert": True, "detect_noop": False, "_source": True}
        reply = await self._ask("POST", "_update", key, body, retry_on_conflict=UPDATE_RETRIES)
        return Document.decode(reply, reply["get"].get("_source", {}))

    async def _change(self, key: str, change: Callable[[Any], Any]) -> Any:
        """Replace the value by `change(value)`, at most once. Return the new value, or UNCHANGED if `change` returned that."""
        try:
            base = await self._get(key)
        except Indefinite as error:
            raise Definite(f"not sent, since the read failed: {error}") from error
        for _ in range(MAX_ATTEMPTS):
            value, writer = change(base.value), secrets.token_hex(6)
            if value is UNCHANGED:
                return value
            body = {"value": value, "changes": base.changes + 1, "writers": [*base.writers, writer][-MAX_WRITERS:]}
            try:
                await self._ask("POST", "_doc", key, body, **base.condition)
                return value
            except Rejected as error:
                if error.kind != VERSION_CONFLICT:
                    raise
            try:
                current = await self._confirm(key)
            except (Definite, ConnectionRefusedError) as error:  # definite only for the update, not for the write before it
                raise Indefinite(f"a version conflict, then: {error}") from error
            if writer in current.writers:
                return value
            if current.changes - base.changes > MAX_WRITERS:
                raise Indefinite("a version conflict, and too many writes since to tell whether it took effect")
            base = current
        raise Definite(f"{MAX_ATTEMPTS} version conflicts")

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return a register's value, or None if it was never written."""
        reads = self.options["reads"]
        return (await self._confirm(key) if reads == "confirmed" else await self._get(key, realtime=reads != "refreshed")).value

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write a register."""
        await self._change(key, lambda _: value)

    async def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Compare and set. An old value of None means that the register must be unwritten."""
        return await self._change(key, lambda value: new if value == old else UNCHANGED) is not UNCHANGED

    async def increase(self, name: str, amount: int, ext: Ext = None) -> None:
        """Add to a counter."""
        await self._change(name, lambda value: (value or 0) + amount)

    async def value(self, name: str, ext: Ext = None) -> int:
        """Return a counter's value."""
        return int(await self.read(name) or 0)

    async def increment(self, name: str, ext: Ext = None) -> int:
        """Add 1 to a counter, and return the new value."""
        return int(await self._change(name, lambda value: (value or 0) + 1))

    async def current(self, name: str, ext: Ext = None) -> int:
        """Return a counter's value (the name that the capability Increments uses)."""
        return await self.value(name)

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Index a document for the element. Its id is fixed, so a resent request adds no second one."""
        await self._ask("POST", "_doc", f"{name}/{json.dumps(element)}", {"set": name, "element": element})

    async def elements(self, name: str, ext: Ext = None) -> list[Any]:
        """Refresh the index and search for the set's documents, in this node's own copy if that must be complete."""
        refreshed = (await self.connection.ask("POST", f"/{self.index}/_refresh"))["_shards"]
        if refreshed["failed"] or not refreshed["successful"]:
            raise Definite("the refresh failed on a copy of the shard")
        # With segment replication, a replica's search lags even after a refresh.
        settings = await self.connection.ask("GET", f"/{self.index}/_settings", flat_settings="true", local="true")
        lags = settings[self.index]["settings"].get("index.replication.type") == "SEGMENT"
        body = {"query": {"term": {"set": name}}, "size": MAX_SET_SIZE, "sort": ["_doc"], "_source": ["element"]}
        preference = "_primary" if lags or is_by_url(self.options) else "_local"
        path, kept = f"/{self.index}/_search", "timed_out,_shards,hits.hits._source,error"
        reply = await self.connection.ask("POST", path, body, preference=preference, filter_path=kept)
        hits = reply.get("hits", {}).get("hits", [])
        if reply["timed_out"] or reply["_shards"]["successful"] != 1 or len(hits) == MAX_SET_SIZE:
            raise Definite("the search result is incomplete")
        return [hit["_source"]["element"] for hit in hits]
