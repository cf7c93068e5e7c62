"""Lets a test take the Docker API away from one run, while the Engine goes on."""

import contextlib
import os
import socket
import threading
from pathlib import Path


class EngineProxy:
    """A Unix socket in front of the local Engine's. It can be closed, with all its connections, and opened again."""

    def __init__(self, path):
        self.path = path
        self._engine = os.environ.get("DOCKER_HOST", "/var/run/docker.sock").removeprefix("unix://")
        self._sockets = []

    def open(self):
        listener = socket.socket(socket.AF_UNIX)
        listener.bind(self.path)
        listener.listen(64)
        self._sockets.append(listener)
        threading.Thread(target=self._accept, args=(listener,), daemon=True).start()

    def close(self):
        Path(self.path).unlink(missing_ok=True)
        while self._sockets:
            with self._sockets.pop(0) as connection, contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def _accept(self, listener):
        with contextlib.suppress(OSError):
            while True:
                client, _ = listener.accept()
                engine = socket.socket(socket.AF_UNIX)
                self._sockets += [client, engine]
                engine.connect(self._engine)
                for ends in ((client, engine), (engine, client)):
                    threading.Thread(target=_forward, args=ends, daemon=True).start()


def _forward(source, sink):
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)
