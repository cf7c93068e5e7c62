"""A web application on loopback behind the real entrance. Its database is a dict, whose writes are logged as the relay would."""

import asyncio
import contextlib
import copy
import gzip
import json
from types import MappingProxyType, SimpleNamespace

import h2.config
import h2.connection
import h2.events
import h11

from splitbrain.harness.apps.scenarios.stores.changes import RowChange, Table
from splitbrain.harness.apps.scenarios.stores.discovery import Opened
from splitbrain.nemeses.intercept.entrance.visits import Visit
from splitbrain.nemeses.intercept.protocols.exchange import Exchange
from splitbrain.nemeses.intercept.serve import Relay


class Site:
    """It is the application, its store and its state at once."""

    service, withholds_tls, embedded_stores = "db", False, MappingProxyType({})

    def __init__(self):
        self.relay, self.rows, self.checkpoints, self.seen, self.failures = Relay(), {}, [], [], 0
        self.unseen, self.views, self.opened, self._taken = {}, set(), Opened([self], {}), {}
        self.news, self.tasks, self.servers = asyncio.Event(), [], []
        self.late_work = []

    async def listen(self, handle):
        self.servers.append(await asyncio.start_server(handle, "127.0.0.1", 0))
        return self.servers[-1].sockets[0].getsockname()

    async def add_door(self, visit, address):
        """Return the address at which a service is reached through the entrance."""

        async def serve(*client):
            await self.relay._entrance.serve(visit, client, lambda: asyncio.open_connection(*address))

        return await self.listen(serve)

    async def start(self):
        self.inner = {80: await self.listen(self._serve_http1), 81: await self.listen(self._serve_http2)}
        self.doors = {port: await self.add_door(Visit("", "web", port), address) for port, address in self.inner.items()}

    def close(self):
        for server in self.servers:
            server.close()

    async def call(self, do, **fields):
        while self.late_work and do in ("quiet", "next"):  # a timer might fire before the recorder has read the answer
            self.late_work.pop(0)()
        if do == "refresh":
            return {"web": {"was_connected": bool(self.failures)}}
        return json.loads(json.dumps(await getattr(self.relay, f"do_{do}")(**fields)))

    def list_proxies(self):
        return {"nginx"}

    def locate(self, service, port):
        return self.doors[port]

    def save(self):
        self.checkpoints.append(copy.deepcopy(self.rows))
        return len(self.checkpoints) - 1

    def take_changes(self):
        old, new = self._taken, dict(self.rows)
        self._taken = new
        return [RowChange(key[0], key[1:], old.get(key), new.get(key)) for key in old | new if old.get(key) != new.get(key)]

    def describe_table(self, table):
        return Table(("id",))

    def write(self, table, **values):
        exchange, traffic = Exchange(f"INSERT {table}", meanings=("write",), effect=True, writes=(table,)), self.relay._traffic
        traffic.note_request(("web", "db"), "web", exchange)
        self.rows[table, len(self.rows)] = values
        traffic.note_answer(("web", "db"), "web", exchange)

    async def answer(self, method, target, body):
        """Return the status and the body. /add/TABLE/NAME adds a row unless it exists; /late does so after the answer."""
        self.seen.append((method, target, body))
        action, table, name, *_ = [*target.partition("?")[0].split("/")[1:], "", ""]
        if self.failures:
            self.failures -= 1
            return 500, b"the connection was reset"
        if action == "add":
            if {"name": name} in self.rows.values():
                return 409, b'{"error": "exists"}'
            self.write(table, name=name)
            await asyncio.sleep(0.005)
            self.news.set()
            return 201, b'{"id": 7}'
        if action == "late":
            self.late_work.append(lambda: self.write(table, name=name))
        elif action == "poll":
            await self.news.wait()
        elif action == "call":
            return 200, await self.call_back()
        return 200, b"{}"

    async def _serve_http1(self, reader, writer):
        with contextlib.closing(writer), contextlib.suppress(h11.ProtocolError, OSError):
            parser, request = h11.Connection(h11.SERVER), SimpleNamespace(head=None, body=bytearray())
            while not isinstance(event := parser.next_event(), h11.EndOfMessage):
                if event is h11.NEED_DATA:
                    if parser.they_are_waiting_for_100_continue:
                        writer.write(parser.send(h11.InformationalResponse(status_code=100, headers=[])))
                    parser.receive_data(await reader.read(1 << 16))
                elif isinstance(event, h11.Request):
                    request.head = event
                elif isinstance(event, h11.Data):
                    request.body += event.data
                else:
                    return
            target, upgrade = request.head.target.decode(), dict(request.head.headers).get(b"upgrade")
            if upgrade or target == "/events":
                writer.write(b"HTTP/1.1 101 \r\n\r\n" if upgrade else b"HTTP/1.1 200 \r\nContent-Type: text/event-stream\r\n\r\n")
                while data := await reader.read(100):
                    writer.write(data.upper())
                return
            status, body = await self.answer(request.head.method.decode(), target, bytes(request.body))
            body = gzip.compress(body)
            writer.write(b"HTTP/1.1 %d \r\nContent-Encoding: gzip\r\nContent-Length: %d\r\n\r\n" % (status, len(body)))
            await asyncio.sleep(0.001)
            writer.write(b"" if request.head.method == b"HEAD" else body)

    async def _serve_http2(self, reader, writer):
        server, requests = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False)), {}

        async def respond(stream):
            headers, body = requests[stream]
            status, body = await self.answer(headers[b":method"].decode(), headers[b":path"].decode(), bytes(body))
            server.send_headers(stream, [(":status", str(status))])
            server.send_data(stream, body, end_stream=True)
            writer.write(server.data_to_send())

        server.initiate_connection()
        with contextlib.closing(writer), contextlib.suppress(OSError):
            writer.write(server.data_to_send())
            while data := await reader.read(1 << 16):
                for event in server.receive_data(data):
                    if isinstance(event, h2.events.RequestReceived):
                        requests[event.stream_id] = dict(event.headers), bytearray()
                    elif isinstance(event, h2.events.DataReceived):
                        requests[event.stream_id][1].extend(event.data)
                        server.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                    elif isinstance(event, h2.events.StreamEnded):
                        self.tasks.append(asyncio.create_task(respond(event.stream_id)))
                writer.write(server.data_to_send())
