"""Three mock nodes for system files: HTTP servers on loopback that share one store, and commands that run on this machine."""

import asyncio
import contextlib
import json
from typing import NamedTuple
from urllib.parse import parse_qsl

from splitbrain.harness.clusters.install.commands import run_cancellable, run_local_command
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target

RUN = "abc123"
LINES = {
    "port": "80",
    "write": "{ http = 'PUT /kv/{key} {value}', ok = 204, fail = 421 }",
    "read": """{ http = 'GET /kv/{key}', ok = 200, missing = 404, value = "rows[0].n", version.header = "ETag" }""",
}


def write_file(folder, **changed):
    """Write a system file for the mock nodes, with some keys changed, or removed by None."""
    path = folder / "db.toml"
    path.write_text("".join(f"{key} = {value}\n" for key, value in {**LINES, **changed}.items() if value is not None))
    return path


def load_target(folder, **changed):
    """Return the target of such a file. Its rehearsal has almost no patience."""
    return make_target(Plan(str(write_file(folder, **changed)), target_options={"ready_timeout": 0.01}))


class Received(NamedTuple):
    node: str
    method: str
    path: str
    headers: dict
    body: str


class Store:
    """The nodes' data. `override(request)` may return another (status, body, headers), or bytes to send as they are."""

    def __init__(self):
        self.data, self.requests, self.override, self.site = {}, [], lambda request: None, None

    def answer(self, request):
        key, _, query = request.path.removeprefix("/kv/").partition("?")
        if key == "/role":
            return 200, json.dumps({"id": request.node, "leader": "db2"}), {}
        if request.method == "PUT":
            old, value = dict(parse_qsl(query)).get("old"), self.data.get(key)
            if old not in (None, value) or request.headers.get("If-Match") not in (None, f"v{value}"):
                return 409, "", {}
            self.data[key] = request.body
            return 204, "", {}
        if key not in self.data:
            return 404, "", {}
        if request.method == "DELETE":
            del self.data[key]
            return 204, "", {}
        return 200, json.dumps({"rows": [{"n": self.data[key]}], "count": 1}), {"ETag": f"v{self.data[key]}"}

    async def serve(self, node, reader, writer):
        with contextlib.closing(writer):
            first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
            headers = dict(line.split(": ", 1) for line in lines)
            body = await reader.readexactly(int(headers.get("Content-Length", 0)))
            request = Received(node, *first.split()[:2], headers, body.decode())
            self.requests.append(request)
            answer = self.override(request) or self.answer(request)
            if not isinstance(answer, bytes):
                status, text, more = answer
                fields = "".join(f"{name}: {value}\r\n" for name, value in {**more, "Content-Length": len(text)}.items())
                answer = f"HTTP/1.1 {status} X\r\n{fields}\r\n{text}".encode()
            writer.write(answer)


async def run_here(node, argv, timeout_s, env):
    return await run_cancellable(lambda stop: run_local_command(argv, env, timeout_s, stop))


@contextlib.asynccontextmanager
async def open_store(tls=None):
    store, ports = Store(), {}
    nodes = [Node(f"n{i}", i - 1, f"db{i}", f"p_db{i}_1", instance=Instance("db", addresses=(f"127.0.9.{i}",))) for i in (1, 2, 3)]
    async with contextlib.AsyncExitStack() as stack:
        for node in nodes:
            server = await asyncio.start_server(lambda *streams, name=node.role: store.serve(name, *streams), "127.0.0.1", 0, ssl=tls)
            stack.callback(server.close)
            ports[node.name] = server.sockets[0].getsockname()[1]
        store.site = ClientSite(nodes, {}, lambda node, port: ("127.0.0.1", ports[node.name]), RUN)
        store.site.exec = run_here
        yield store
