"""Parses SMTP (RFC 5321), with pipelining and BDAT. A server takes a mail only when its content has ended, so that is the one exchange."""

from __future__ import annotations

import contextlib
import email
from collections import deque
from email.header import decode_header, make_header

from .deliveries import hash_id
from .exchange import Exchange
from .framing import MAX_KEPT, FramedParser, Reading, Text, Unreadable, enqueue

GO_AHEAD, CHALLENGE, READY = 354, 334, 220


class SmtpParser(FramedParser):
    """Parses one SMTP connection."""

    server_signatures = ({0: b"220 "}, {0: b"220-"}, {0: b"220\r"})

    def __init__(self) -> None:
        super().__init__()
        self._pending: deque[Exchange | bytes] = deque([b""])  # mails, and the verbs of commands; the greeting answers nothing
        self._code = 0  # of the last reply, until the client has acted on it
        self._recipients = Text()
        self._content = bytearray()  # the start of the mail that is arriving

    def read_requests(self) -> Reading[None]:
        stream, has_greeted = self.requests, False
        while True:
            yield from stream.wait()
            code, self._code = self._code, 0
            if code == GO_AHEAD:
                while (line := (yield from stream.read_line())) != b".":
                    self._content += (line.removeprefix(b".") + b"\r\n")[: MAX_KEPT - len(self._content)]
                self._take_mail()
                continue
            line = yield from stream.read_line()
            verb, *arguments = [b""] if code == CHALLENGE else line.upper().split() or [b""]
            has_greeted |= verb in (b"EHLO", b"HELO")
            if not has_greeted:  # an FTP server's greeting is the same
                raise Unreadable
            if verb == b"MAIL":
                self._recipients, self._content = Text(), bytearray()
            elif verb == b"RCPT":
                self._recipients.add(line.partition(b":")[2])
            elif verb == b"BDAT":
                self._content += yield from stream.read(int(arguments[0]), MAX_KEPT - len(self._content))
            if verb == b"BDAT" and arguments[1:] == [b"LAST"]:
                self._take_mail()
            else:
                enqueue(self._pending, verb[:10])

    def _take_mail(self) -> None:
        text, exchange = self._recipients, Exchange("send mail", meanings=("write",), effect=True, reads=())
        with contextlib.suppress(Exception):  # the framing does not depend on the content
            mail = email.message_from_bytes(self._content)
            exchange.delivery_id = hash_id(str(mail.get("Message-ID", "")).strip())
            for part in mail.walk():
                if part.get_content_maintype() == "text" and isinstance(body := part.get_payload(decode=True), bytes):
                    text.add(body)
            text.add(str(make_header(decode_header(mail.get("Subject", "")))))
        exchange.text, self._recipients, self._content = str(text), Text(), bytearray()
        enqueue(self._pending, exchange)
        self.completed.append(exchange)

    def read_answers(self) -> Reading[None]:
        while True:
            yield from self.answers.wait()
            while (line := (yield from self.answers.read_line()))[3:4] == b"-":
                pass
            self._code = int(line[:3])
            request = self._pending.popleft() if self._pending else b""  # a server announces its timeout unasked
            if isinstance(request, Exchange):
                request.answer = "accepted" if line.startswith(b"2") else f"error {self._code}"
                self.completed.append(request)
            elif request == b"STARTTLS" and self._code == READY:
                raise Unreadable(tls=True)
