"""Serves the API of ../api.toml from two functions. It neither retries nor times out, so the client library decides both."""

import contextlib
import json
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Server(ThreadingHTTPServer):
    request_queue_size = 128


def serve(add_title: Callable[[str], object], list_titles: Callable[[], list[str]]) -> None:
    """Answer `POST /notes/TITLE` and `GET /notes` on port 8000."""

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            try:
                if self.command == "POST":
                    add_title(self.path.removeprefix("/notes/"))
                    status, answer = 201, {}
                else:
                    status, answer = 200, [{"title": title} for title in list_titles()]
            except Exception as error:
                status, answer = 500, {"error": str(error)}
            data = json.dumps(answer).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(data)))
            with contextlib.suppress(ConnectionError):  # the client may have given up
                self.end_headers()
                self.wfile.write(data)

        do_GET = do_POST = answer

    Server(("", 8000), Handler).serve_forever()
