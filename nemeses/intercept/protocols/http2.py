"""Parses unencrypted HTTP/2, and pairs requests and answers by their streams.

A plain request is one exchange, named as in HTTP/1. In gRPC, each message of the client is one, unless an earlier one is unanswered. It is
answered by the call's status; in a streaming call also by a message, and the server's further messages are pushed ones. A call is known
to stream if the client has not ended its half, or the server sends a second message.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from . import grpc
from .deliveries import find_header_id
from .exchange import MAX_TEXT, Exchange
from .framing import FramedParser, Reading, Unreadable, remember
from .http import decode_body, describe_answer, describe_body, describe_head
from .http2_frames import DATA, GOAWAY, HEADERS, PREFACE, RST_STREAM, STREAM_BITS, Frame, FrameReader
from .names import build_name

REFUSED_STREAM = (7).to_bytes(4)


@dataclass
class Half:
    """What one side has sent on a stream."""

    headers: dict[bytes, bytes] = field(default_factory=dict)  # with the trailers
    body: bytes = b""  # its start
    messages: grpc.Messages = field(default_factory=grpc.Messages)
    has_ended: bool = False

    def take(self, frame: Frame, is_grpc: bool) -> list[str]:
        """Add a frame, and return the values of the gRPC messages that it completes."""
        self.headers |= frame.headers
        self.has_ended |= frame.is_last
        self.body += frame.data[: 0 if is_grpc else MAX_TEXT - len(self.body)]
        return self.messages.feed(frame.data) if is_grpc else []


@dataclass
class Call:
    """One stream. `exchange` is its unanswered request, if any."""

    path: str
    is_grpc: bool
    request: Half = field(default_factory=Half)
    answer: Half = field(default_factory=Half)
    exchange: Exchange | None = None
    has_request: bool = False
    has_message: bool = False  # from the server


class Http2Parser(FramedParser):
    """Parses a connection from its preface on."""

    client_signatures = ({0: PREFACE},)
    server_signatures = ({0: b"\0\0", 3: b"\4\0\0\0\0\0"},)  # a SETTINGS frame, which need not wait for the preface

    def __init__(self) -> None:
        super().__init__()
        self._calls: dict[int, Call] = {}
        self._newest = self._latest = 0  # the stream that the client opened last, and the one on which it sent last

    @property
    def incomplete(self) -> bool:
        call = self._calls.get(self._latest)
        return super().incomplete or (call is not None and (not call.has_request or call.request.messages.incomplete))

    def read_requests(self) -> Reading[None]:
        yield from self.requests.wait()
        if (yield from self.requests.read(len(PREFACE))) != PREFACE:
            raise Unreadable
        frames = FrameReader(self.requests)
        while True:
            frame = yield from frames.read()
            if frame.kind == HEADERS and frame.stream > self._newest:
                self._newest, path = frame.stream, frame.headers.get(b":path", b"").decode("latin-1")
                if not path.startswith(grpc.HOUSEKEEPING):
                    is_grpc = frame.headers.get(b"content-type", b"").partition(b"+")[0] == b"application/grpc"
                    remember(self._calls, frame.stream, Call(path, is_grpc))
            if (call := self._calls.get(frame.stream)) is None:
                continue
            if frame.kind == RST_STREAM:
                del self._calls[frame.stream]
                if call.exchange is not None:
                    call.exchange.expects_answer = False
            elif frame.kind in (DATA, HEADERS):
                self._latest = frame.stream
                self._take_request(call, frame)

    def _take_request(self, call: Call, frame: Frame) -> None:
        half = call.request
        text = " ".join(messages := half.take(frame, call.is_grpc))[:MAX_TEXT]
        if call.exchange is not None or not (messages or (half.has_ended and not call.has_request)):
            return
        if call.is_grpc:
            exchange = grpc.describe_call(call.path, text)
            exchange.delivery_id = find_header_id(half.headers)
        else:
            exchange = describe_head(half.headers[b":method"], call.path)
            describe_body(exchange, call.path, half.headers, decode_body(half.body, half.headers))
        exchange.stream, call.exchange, call.has_request = frame.stream, exchange, True
        self.completed.append(exchange)
        if call.answer.has_ended:  # the server did not wait for the body
            exchange.expects_answer = False
            del self._calls[frame.stream]

    def read_answers(self) -> Reading[None]:
        frames = FrameReader(self.answers)
        while True:
            frame = yield from frames.read()
            if frame.kind == GOAWAY:  # it names the last stream that the server may have acted on
                for number in [each for each in self._calls if each > int.from_bytes(frame.data[:4]) & STREAM_BITS]:
                    self._answer(self._calls.pop(number), "error refused")
            elif frame.kind == RST_STREAM and frame.stream in self._calls:
                self._answer(self._calls.pop(frame.stream), "error refused" if frame.data == REFUSED_STREAM else "reset")
            elif frame.kind in (DATA, HEADERS) and (call := self._calls.get(frame.stream)):
                self._take_answer(call, frame)
                if frame.is_last and call.has_request:
                    del self._calls[frame.stream]

    def _take_answer(self, call: Call, frame: Frame) -> None:
        half = call.answer
        # A proxy's error page is not made of messages.
        is_grpc = call.is_grpc and (frame.headers.get(b":status") or half.headers.get(b":status")) == b"200"
        for text in half.take(frame, is_grpc):
            if call.exchange is not None and call.exchange.answer_text:  # the first message was not followed by the status
                self._answer(call, "streaming")
            if call.exchange is None:
                call.exchange = Exchange(build_name(grpc.describe_call(call.path, "").name, "(pushed)"), waits=True, writes=())
            call.exchange.answer_text, call.exchange.empty = text, not text
            if call.has_message or not call.request.has_ended:
                self._answer(call, "streaming")
            call.has_message = True
        if not frame.is_last or call.exchange is None:
            return
        if is_grpc:
            self._answer(call, grpc.describe_status(half.headers.get(b"grpc-status")))
        else:
            describe_answer(call.exchange, int(half.headers[b":status"]), half.headers, decode_body(half.body, half.headers))
            self._answer(call, call.exchange.answer)

    def _answer(self, call: Call, answer: str) -> None:
        if (exchange := call.exchange) is not None:
            exchange.answer, call.exchange = answer, None
            exchange.empty |= answer.startswith("error")
            self.completed.append(exchange)
