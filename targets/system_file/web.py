"""A step that is an HTTP request. Each request has its own connection, is never repeated, and goes only to a node of the cluster."""

from __future__ import annotations

import asyncio
import re
import ssl
import zlib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urljoin, urlsplit

import h11

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.protocols.addresses import list_present_addresses
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.steps.answers import MAX_BODY_BYTES
from splitbrain.harness.steps.bodies import MULTIPART, build_body
from splitbrain.harness.steps.templates import HttpTemplate, Lookup, fill_text, fill_url
from splitbrain.targets.system_file.replies import Reply

REPEATING_REDIRECTS = (307, 308)  # they say that nothing was done; a 302 or 303 may follow a write that took effect
READ_REDIRECTS = (301, 302, 303, *REPEATING_REDIRECTS)
SHORT_CONTAINER_ID = re.compile(r"[0-9a-f]{12}")  # the default host name of a container


class Request(NamedTuple):
    """A request whose placeholders are filled, and the node and port that it goes to."""

    node: Node
    port: int
    method: str
    path: str
    headers: Mapping[str, str]
    body: bytes


def fill_request(template: HttpTemplate, node: Node, port: int, lookup: Lookup, folder: Path) -> Request:
    """Fill a template. Files that it uploads are relative to `folder`."""
    path = fill_url(template.path, lookup)
    headers = {name: fill_text(text, lookup).strip() for name, text in template.headers.items()}
    if not template.body:
        return Request(node, port, template.method, path, headers, b"")
    body = build_body(template, path, lookup, lookup, folder)
    if headers.get("Content-Type") in (None, MULTIPART):  # the body's own type has the boundary
        headers["Content-Type"] = body.content_type
    return Request(node, port, template.method, path, headers, body.content)


async def send_request(request: Request, access: Access, tls: ssl.SSLContext | None, server_name: str = "") -> Reply:
    """Send the request, and return the response. Raise Indefinite if there is none."""
    try:
        async with asyncio.timeout(access.timeout_s):
            host, port = access.site.endpoint(request.node, request.port)
            if not host:
                raise ConnectionError("the container has no address")
            server_name = server_name or _find_host_name(request) or host
            reader, writer = await asyncio.open_connection(host, port, ssl=tls, server_hostname=server_name if tls else None)
            try:
                return await _exchange(request, f"[{host}]:{port}" if ":" in host else f"{host}:{port}", reader, writer)
            finally:
                writer.transport.abort()
    except TimeoutError as error:
        raise Indefinite(f"no answer (timeout after {access.timeout_s:g} s)") from error
    except h11.LocalProtocolError as error:  # its text would quote the header, which may be a secret
        raise Indefinite("no answer (a header has a value that HTTP does not allow)") from error
    except h11.RemoteProtocolError as error:
        raise Indefinite("no answer (the connection ended without a complete HTTP response)") from error
    except OSError as error:
        raise Indefinite(f"no answer ({error.strerror or str(error) or name_error(error)})") from error


def _find_host_name(request: Request) -> str:
    match = re.fullmatch(r"([\w-]{1,63}(?:\.[\w-]{1,63})*)\.?(?::\d+)?", request.headers.get("Host", ""), re.ASCII)
    return match[1] if match else ""


async def _exchange(request: Request, host: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> Reply:
    connection = h11.Connection(h11.CLIENT)
    headers = {"Host": host, "Accept": "*/*", **request.headers, "Accept-Encoding": "identity", "Connection": "close"}
    if request.body or request.method not in ("GET", "HEAD"):
        headers["Content-Length"] = str(len(request.body))
    fields = [(name.encode(), value.encode(errors="surrogateescape")) for name, value in headers.items()]
    head = h11.Request(method=request.method, target=request.path, headers=fields)
    writer.write(b"".join(connection.send(part) or b"" for part in (head, h11.Data(request.body), h11.EndOfMessage())))
    reply, body = Reply("status", 0, ""), bytearray()
    while not isinstance(event := connection.next_event(), h11.EndOfMessage):
        if event is h11.NEED_DATA:
            connection.receive_data(await reader.read(1 << 16))
        elif isinstance(event, h11.Response):
            reply.code = event.status_code
            reply.headers = _decode_headers(event)
        elif isinstance(event, h11.Data):
            body += event.data
        elif not isinstance(event, h11.InformationalResponse):
            raise ConnectionError("the server left the HTTP protocol")
        if len(body) > MAX_BODY_BYTES:
            raise ConnectionError(f"the body has more than {MAX_BODY_BYTES // 10**6} MB")
    reply.output = _decompress(bytes(body), reply.headers.get("Content-Encoding", "").lower()).decode("utf-8-sig", errors="replace")
    return reply


def _decode_headers(response: h11.Response) -> dict[str, str]:
    """Return the headers. Several cookies or links get a line each."""
    headers: dict[str, str] = {}
    for raw_name, raw_value in response.headers:
        name, value = raw_name.decode().title(), raw_value.decode("latin-1")
        headers[name] = f"{headers[name]}\n{value}" if name in headers and name in ("Set-Cookie", "Link") else value
    return headers


def _decompress(body: bytes, encoding: str) -> bytes:
    """Return the plain body, since some servers compress it unasked. Raise Indefinite if that fails."""
    if body and encoding in ("br", "zstd", "compress"):
        raise Indefinite(f"an answer that is compressed with {encoding}, although the request asked for no compression")
    if not body or encoding not in ("gzip", "x-gzip", "deflate"):
        return body
    decoder = zlib.decompressobj(zlib.MAX_WBITS | 32)  # accepts the headers of both gzip and zlib
    try:
        plain = decoder.decompress(body, MAX_BODY_BYTES)
    except zlib.error as error:
        raise Indefinite(f"an answer that is not valid {encoding}") from error
    if not decoder.eof or decoder.unused_data:
        raise Indefinite(f"an answer that is not one complete {encoding} stream of at most {MAX_BODY_BYTES // 10**6} MB")
    return plain


def redirect_request(request: Request, reply: Reply, access: Access, get_port: Callable[[Node], int]) -> Request | None:
    """Return the request that a redirect asks for, or None unless it is safe to send and leads to the step's port on exactly one node."""
    if reply.code not in (READ_REDIRECTS if request.method == "GET" else REPEATING_REDIRECTS) or "Location" not in reply.headers:
        return None
    try:
        url = urlsplit(urljoin(request.path, reply.headers["Location"]))
        port = url.port or (443 if url.scheme == "https" else 80)
    except ValueError:
        return None
    path = (url.path or "/") + (f"?{url.query}" if url.query else "")
    if not url.hostname:
        return request._replace(path=path)
    # The name is never resolved: it means something only inside the project, and the request carries the user's token.
    nodes = [node for node in access.site.nodes if _is_called(node, url.hostname, access) and get_port(node) == port]
    return request._replace(node=nodes[0], port=port, path=path) if len(nodes) == 1 else None


def _is_called(node: Node, host: str, access: Access) -> bool:
    if host in (access.site.address(node), *list_present_addresses(node, access.site)):
        return True
    names = {name.lower() for name in (node.role, node.label, *node.also, *(node.instance.host_names if node.instance else ()))}
    if SHORT_CONTAINER_ID.fullmatch(host):
        return any(name.startswith(host) for name in names)
    return host in names or host.partition(".")[0] in names
