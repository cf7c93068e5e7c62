"""Starts a target's own services on loopback addresses, without a cluster, for tests of its client and of runs by URL."""

import asyncio
import contextlib
import os
import random
import signal
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

from splitbrain.harness.clusters.install.recipes import local_programs
from splitbrain.harness.core.protocols.site import Node
from testkit.programs import needs_programs

needs_micromamba = needs_programs("micromamba")
READY_LIMIT_S = 120


@contextlib.contextmanager
def start_nodes(target, count, folder, adapt=lambda service: service):
    """Run `count` nodes, each on a loopback address of its own. Yield their site once they are ready."""
    programs, subnet = local_programs(target.recipe(), False, print), f"127.{random.randint(64, 127)}.{random.randint(0, 255)}"
    site = SimpleNamespace(nodes=[Node(f"n{i + 1}", i, target.role(i)) for i in range(count)], run_id="abc123", options=target.opt)
    site.address = site.listen = lambda node: f"{subnet}.{node.index + 1}"
    site.endpoint = lambda node, port: (site.address(node), port)
    site.data = site.conf = lambda node: str(folder / node.name)
    site.program = lambda name: str(programs[name])
    with contextlib.ExitStack() as stack:
        for node in site.nodes:
            service = adapt(target.service(node, site))
            (folder / node.name).mkdir()
            for name, text in service.files.items():
                (folder / node.name / name).write_text(text)
            log = stack.enter_context((folder / f"{node.name}.log").open("w"))
            process = subprocess.Popen(service.argv, env=service.env, cwd=site.data(node), stdout=log, stderr=log, start_new_session=True)
            stack.callback(process.wait)
            stack.callback(os.killpg, process.pid, signal.SIGKILL)
        for node in site.nodes:
            wait_until(lambda node=node: asyncio.run(target.ready(target.access(node, site))) is None)
        yield site


def wait_until(condition):
    deadline = time.monotonic() + READY_LIMIT_S
    while not condition():
        assert time.monotonic() < deadline, "the servers did not become ready"
        time.sleep(0.2)


@contextlib.contextmanager
def scripted_server(*answers):
    """Serve HTTP on loopback, and yield the port and the list of requests. An answer is (status, body), or None to hang up."""
    requests, script = [], list(answers)

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def respond(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            requests.append(SimpleNamespace(method=self.command, path=self.path, headers=self.headers))
            if (answer := script.pop(0) if len(script) > 1 else script[0]) is None:
                self.close_connection = True
                return
            self.send_response(answer[0])
            for name, value in {"Content-Length": len(answer[1]), "ETag": '"1"', "X-Consul-Index": 1, "Location": "/moved"}.items():
                self.send_header(name, str(value))
            self.end_headers()
            self.wfile.write(answer[1].encode())

        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = respond

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server.server_address[1], requests
        finally:
            server.shutdown()
