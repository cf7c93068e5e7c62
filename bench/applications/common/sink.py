"""A mock of the outside world. It accepts mail on port 1025 and POST requests on port 9000; `GET /?has=TEXT` lists those with that text."""

import asyncore
import json
import smtpd
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

RECEIVED: list[str] = []


class Mail(smtpd.SMTPServer):
    def process_message(self, peer: object, sender: str, recipients: list[str], data: bytes, **_: object) -> None:
        RECEIVED.append(data.decode(errors="replace"))


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        RECEIVED.append(f"{self.path} {self.rfile.read(int(self.headers.get('Content-Length', 0))).decode(errors='replace')}")
        self.answer({})

    def do_GET(self) -> None:
        wanted = parse_qs(urlsplit(self.path).query).get("has", [])
        self.answer([text for text in RECEIVED if all(each in text for each in wanted)])

    def answer(self, value: object) -> None:
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    Mail(("0.0.0.0", 1025), None)
    threading.Thread(target=asyncore.loop, daemon=True).start()
    ThreadingHTTPServer(("", 9000), Handler).serve_forever()
