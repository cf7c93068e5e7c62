"""Sends a recorded request again. Recorded and new answers are read by the same code, so that their shapes can be compared."""

from __future__ import annotations

import contextlib
import http.client
import io
import socket
import time
import zlib
from collections.abc import Iterable
from typing import cast

import h2.config
import h2.connection
import h2.events
import h2.exceptions

from splitbrain.harness.apps.recording.operations import classify_answer
from splitbrain.harness.apps.recording.recorded import Headers, RecordedRequest
from splitbrain.harness.apps.scenarios.shapes import describe_shape
from splitbrain.harness.apps.scenarios.steps import MAX_SEARCHED_BYTES, PERSON_FIELD, REQUEST_TIMEOUT_S, Services
from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.steps.answers import Answer, read_answer

MAX_ANSWER_BYTES = 1 << 21  # the rest of a body is dropped, as by the relay (nemeses/intercept/entrance/turns.py)
CHUNK = 1 << 16
FRAMING = (b"content-length", b"transfer-encoding", b"content-encoding")
GRPC_UNSURE = (b"1", b"2", b"4", b"13", b"14", b"15")  # cancelled, unknown, deadline exceeded, internal, unavailable, data loss
RawAnswer = tuple[int, Headers, bytes]


def send_again(request: RecordedRequest, application: Services) -> Answer:
    """Send the same bytes on a new connection, and return the answer; it is unsure if there was none. This blocks."""
    limit_s = scale_limit(REQUEST_TIMEOUT_S + 2 * request.duration_s)
    try:
        with socket.create_connection(application.locate(request.service, request.port), limit_s) as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            exchange = _exchange_http2 if request.is_http2 else _exchange_http1
            return build_answer(request, *exchange(connection, request, time.monotonic() + limit_s))
    except (OSError, http.client.HTTPException, h2.exceptions.H2Error) as error:
        reason = error.strerror or str(error) if isinstance(error, OSError) else ""  # the other errors quote the answer
        return Answer("unsure", f"no answer ({reason or name_error(error)})", method=request.method, path=request.target)


def describe_answer(answer: Answer) -> str:
    """Return the shape of an answer from `send_again`, or "" if there was none."""
    shape = describe_shape(answer.status, answer.headers.get("Location", ""), answer.value, answer.names)
    code = answer.headers.get("Grpc-Status", "")
    return f"{shape} grpc-status={code}" if code.isdecimal() else shape


def build_answer(request: RecordedRequest, status: int, headers: Headers, body: bytes) -> Answer:
    """Return an answer, given its headers with names in lower case, and the start of its body."""
    fields = dict(headers)
    if fields.get(b"content-encoding", b"").lower() in (b"gzip", b"deflate"):
        with contextlib.suppress(zlib.error):
            body = zlib.decompressobj(zlib.MAX_WBITS | 32).decompress(body, MAX_ANSWER_BYTES)
    response = http.client.HTTPResponse(cast(socket.socket, _StoredBody(body)))
    response.status = status
    response.reason = http.client.responses.get(status, "")
    response.headers = http.client.HTTPMessage()
    response.chunked = False
    response.length = None
    for name, value in headers:
        if name not in FRAMING and not name.startswith(b":"):
            response.headers[name.decode("latin-1")] = value.decode("latin-1")
    answer = read_answer(response, float("inf"))
    if answer.outcome == "ok":
        answer.outcome = classify_answer(request, answer.value)
    if (code := fields.get(b"grpc-status", b"0")) != b"0":
        answer.outcome = "unsure" if code in GRPC_UNSURE else "refused"
    answer.method = request.method
    answer.path = request.target
    answer.names = {name.lower() for name in PERSON_FIELD.findall(request.data[:MAX_SEARCHED_BYTES].decode(errors="replace"))}
    return answer


class _StoredBody:
    """Stands in for the socket of a response whose head has been read."""

    def __init__(self, body: bytes) -> None:
        self._body = body

    def makefile(self, _mode: str) -> io.BytesIO:
        return io.BytesIO(self._body)


def _exchange_http1(connection: socket.socket, request: RecordedRequest, deadline: float) -> RawAnswer:
    with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # a server may answer and close without reading the body
        connection.sendall(request.data)
    with http.client.HTTPResponse(connection, method=request.method) as response:
        response.begin()
        while response.status in (102, 103):  # http.client skips only 100
            response.headers = None  # type: ignore[assignment]
            response.begin()
        body = bytearray()
        while part := response.read1(CHUNK):
            body += part[: MAX_ANSWER_BYTES - len(body)]
            _check_deadline(deadline)
        if response.length:
            raise http.client.IncompleteRead(b"")
        return response.status, encode_headers(response.getheaders()), bytes(body)


def _exchange_http2(connection: socket.socket, request: RecordedRequest, deadline: float) -> RawAnswer:
    unchanged = h2.config.H2Configuration(validate_outbound_headers=False, normalize_outbound_headers=False, validate_inbound_headers=False)
    client = h2.connection.H2Connection(unchanged)
    unsent = request.data
    headers = Headers()
    body = bytearray()
    client.initiate_connection()
    client.send_headers(1, request.headers, end_stream=not unsent)
    while True:
        while unsent and (size := min(client.local_flow_control_window(1), client.max_outbound_frame_size)) > 0:
            client.send_data(1, unsent[:size], end_stream=size >= len(unsent))
            unsent = unsent[size:]
        connection.sendall(client.data_to_send())
        if not (data := connection.recv(CHUNK)):
            raise ConnectionResetError("the connection was closed")
        _check_deadline(deadline)
        for event in client.receive_data(data):
            if isinstance(event, h2.events.ResponseReceived | h2.events.TrailersReceived) and event.stream_id == 1:
                headers += [(bytes(name), bytes(value)) for name, value in event.headers]
            elif isinstance(event, h2.events.DataReceived):
                body += event.data[: MAX_ANSWER_BYTES - len(body) if event.stream_id == 1 else 0]
                client.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            elif isinstance(event, h2.events.StreamEnded) and event.stream_id == 1:
                return int(dict(headers)[b":status"]), headers, bytes(body)
            elif isinstance(event, h2.events.StreamReset) and event.stream_id == 1:
                raise ConnectionResetError("the stream was reset")


def encode_headers(headers: Iterable[Iterable[str]]) -> Headers:
    """Return headers as bytes, with names in lower case."""
    return [(name.lower().encode("latin-1"), value.encode("latin-1")) for name, value in headers]


def _check_deadline(deadline: float) -> None:
    if time.monotonic() > deadline:
        raise TimeoutError("the body did not end")
