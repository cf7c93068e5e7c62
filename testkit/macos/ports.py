"""Connects the imitated Mac's loopback to the real one, port by port, as Docker Desktop does for published ports."""

import contextlib
import os
import socket
import tempfile
import threading

import docker

from splitbrain.harness.clusters.docker.engine.context import find_engine_endpoint

CHUNK = 1 << 16


class Ports:
    """The forwarded ports. `listen(port)` returns a listening socket inside the imitated Mac."""

    def __init__(self, listen):
        self._listen, self._published, self._lock, self._resources = listen, set(), threading.Lock(), contextlib.ExitStack()

    def publish(self, port):
        """Forward a port, unless it is forwarded already."""
        with self._lock:
            if port not in self._published:
                self._published.add(port)
                self._serve(self._listen(port), lambda client: _join(client, socket.create_connection(("127.0.0.1", port))))

    def proxy_engine(self):
        """Return the URL of a proxy for the Docker Engine. It publishes a container's ports before it answers the request to start it."""
        url, folder = find_engine_endpoint().url, self._resources.enter_context(tempfile.TemporaryDirectory(prefix="desktop-"))
        api = self._resources.enter_context(docker.APIClient(url, timeout=300))
        path = os.path.join(folder, "docker.sock")

        def serve(client):
            engine, last_request = socket.socket(socket.AF_UNIX), []
            engine.connect(url.removeprefix("unix://"))

            def before_answer(_):
                while last_request:
                    words = last_request.pop().partition(b" HTTP/")[0].split(b"/")
                    if words[-3:-2] == [b"containers"] and words[-1] in (b"start", b"json"):
                        self._publish_container(api, words[-2].decode())

            _join(client, engine, last_request.append, before_answer)

        self._serve(socket.create_server(path, family=socket.AF_UNIX), serve)
        return f"unix://{path}"

    def _publish_container(self, api, container):
        with contextlib.suppress(docker.errors.APIError):  # it has ended
            for bindings in (api.inspect_container(container)["NetworkSettings"]["Ports"] or {}).values():
                for binding in bindings or ():
                    self.publish(int(binding["HostPort"]))

    def _serve(self, listener, handle):
        def handle_quietly(client):
            with client, contextlib.suppress(OSError):
                handle(client)

        def accept():
            with listener, contextlib.suppress(OSError):
                while True:
                    threading.Thread(target=handle_quietly, args=(listener.accept()[0],), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        self._resources.callback(listener.shutdown, socket.SHUT_RDWR)

    def close(self):
        """Stop listening."""
        self._resources.close()


def _join(client, server, on_request=len, on_answer=len):
    """Copy bytes both ways until both directions have ended, and show each piece to a callback first."""

    def copy(source, destination, callback):
        with contextlib.suppress(OSError):
            while data := source.recv(CHUNK):
                callback(data)
                destination.sendall(data)
        with contextlib.suppress(OSError):
            destination.shutdown(socket.SHUT_WR)

    with server:
        for sock in (client, server):
            if sock.family == socket.AF_INET:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        requests = threading.Thread(target=copy, args=(client, server, on_request), daemon=True)
        requests.start()
        copy(server, client, on_answer)
        requests.join()
