"""One HTTP connection to one OpenSearch node through opensearch-py, and which errors rule out that a request took effect.

The library's connection class is used without its transport, which is the layer that retries and finds other nodes. Writes use POST,
because aiohttp silently repeats a PUT after a lost connection.

Few errors are definite: the node that receives a write resends it to the primary shard after a disconnect or a failover, so even a version
conflict may be the answer to a second attempt whose first one took effect.
"""

from __future__ import annotations

import base64
import logging
import warnings
from collections.abc import Mapping
from functools import partial
from typing import Any

import msgspec

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.settings.urls import SERVER_NAME, is_by_url
from splitbrain.targets.database import import_library
from splitbrain.targets.tls import build_context, uses_tls

PORT, TRANSPORT_PORT = 9200, 9300
ALL_STATUSES = range(100, 600)  # the library raises for none of them; `ask` reads the body
MAX_QUOTED_CHARS = 160
_container_uses_tls: dict[str, bool] = {}  # container's name -> whether it has answered with or without TLS


class Denied(Definite):
    """The security plug-in, or a proxy, refused the login (401) or the action (403)."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class Rejected(Indefinite):
    """The node answered with an error of the type `kind`."""

    def __init__(self, status: int, kind: str, message: str) -> None:
        super().__init__(message)
        self.status, self.kind = status, kind


def load_library() -> Any:
    """Import opensearch-py with its asynchronous connection. Raise UsageError if it is not installed."""
    names = {"library_name": "opensearch-py with aiohttp", "requirement": "opensearch-py[async]>=2.8", "target": "opensearch"}
    import_library("aiohttp", **names)
    return import_library("opensearchpy", **names)


def decode_response(status: int, text: str) -> Any:
    """Return a response's JSON. Raise Denied or Rejected for an error; a document that is not found is none."""
    try:
        body = msgspec.json.decode(text)
    except ValueError:
        body = None
    error = body.get("error") if isinstance(body, dict) else None
    if body is not None and error is None and (status < 300 or (status == 404 and "found" in body)):
        return body
    kind, reason = (error.get("type", ""), error.get("reason")) if isinstance(error, dict) else ("", error or text)
    message = f"{status} {kind}".strip() + ": " + " ".join(str(reason).split())[:MAX_QUOTED_CHARS]
    if status == 401 or (status == 403 and kind == "security_exception"):
        raise Denied(status, message)
    raise Rejected(status, kind, message)


class SearchConnection:
    """A connection to one node. It connects when the first request is sent."""

    def __init__(self, access: Access) -> None:
        self.access, self.options = access, access.connection_options
        self._http: Any = None

    async def open(self) -> None:
        """Prepare the connection. For a container, first find out whether it uses TLS: a file that is not visible may decide that."""
        node, tls = self.access.node, uses_tls(self.options)
        if not tls and node.instance is not None and not is_by_url(self.options):
            if node.label not in _container_uses_tls:
                _container_uses_tls[node.label] = await self._detect_tls()
            tls = _container_uses_tls[node.label]
        login = f"{self.options['user']}:{self.options['password']}".encode()
        self._http = self._make_http(tls, {"authorization": f"Basic {base64.b64encode(login).decode()}"} if self.options["user"] else {})

    async def _detect_tls(self) -> bool:
        """Return whether the node answers a request without credentials only with TLS. Raise Definite if it answers neither way."""
        failures = []
        for tls in (False, True):
            self._http = self._make_http(tls, {})
            try:
                status, _ = await self._send("GET", "/", None, {})
            except (Definite, Indefinite) as error:
                failures.append(str(error).removeprefix("not sent: "))
            else:
                if tls or status != 400:  # a proxy's answer to plain HTTP on a TLS port
                    return tls
            finally:
                await self.close()
        raise Definite(f"not sent: {failures[0]}")

    def _make_http(self, tls: bool, headers: Mapping[str, str]) -> Any:
        logging.getLogger("opensearch").disabled = True  # it would log each failed request with a traceback
        warnings.filterwarnings("ignore", category=load_library().OpenSearchWarning)  # the server's deprecation notices
        port = self.access.node.port("client", PORT)
        if name := self.options.get(SERVER_NAME):  # a relay is dialled, but a proxy in front of the cluster routes by this header
            headers = {**headers, "host": f"[{name}]:{port}" if ":" in name else f"{name}:{port}"}
        context = build_context({**self.options, "tls": True}) if tls else None
        arguments = {"use_ssl": tls, "ssl_context": context, "maxsize": 1, "headers": dict(headers)}
        return load_library().AIOHttpConnection(*self.access.endpoint(port), **arguments)

    async def ask(self, method: str, path: str, body: Any = None, **parameters: Any) -> Any:
        """Send a request once, and return its JSON. Raise Definite or ConnectionRefusedError if it certainly had no effect."""
        return decode_response(*await self._send(method, path, body, parameters))

    async def _send(self, method: str, path: str, body: Any, parameters: Mapping[str, Any]) -> tuple[int, str]:
        import aiohttp

        if self._http.session is None:  # the library would follow a redirect to any host, and turn a redirected POST into a GET
            await self._http._create_aiohttp_session()
            session: Any = self._http.session
            session.request = partial(session.request, allow_redirects=False)
        content = None if body is None else msgspec.json.encode(body)
        try:
            status, _, text = await self._http.perform_request(method, path, parameters, content, self.access.timeout_s, ALL_STATUSES)
        except load_library().ConnectionError as error:
            if isinstance(error.info, aiohttp.ClientConnectorError) and method != "PUT":  # a PUT may have been sent once before
                if isinstance(error.info.os_error, ConnectionRefusedError):  # unlike Definite, it makes the worker back off
                    raise ConnectionRefusedError("connection refused") from error
                raise Definite(f"not sent: {error.info.os_error}") from error
            raise Indefinite(str(error.info) or f"no answer within {self.access.timeout_s:g} s") from error
        return status, text

    async def close(self) -> None:
        """Close the connection."""
        http, self._http = self._http, None
        if http is not None:
            await http.close()
