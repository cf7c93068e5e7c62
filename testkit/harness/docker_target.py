"""A small target for tests: each node reports its state as a line of JSON, and sends UDP heartbeats to its peers."""

import asyncio
import json
from collections.abc import Mapping
from pathlib import Path
from typing import ClassVar

from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.target import Target

PORT, PEER_PORT = 7000, 7001
PROGRAM = Path(__file__).with_name("docker_node.py")


class Echo(Target):
    name: ClassVar[str] = "echo_test"
    workloads = ("register",)
    ports: ClassVar[Mapping[str, int]] = {"client": PORT}

    def recipe(self):
        return Recipe(python=True, files={"node.py": PROGRAM}, binaries=("python3",))

    def service(self, node, site):
        peers = {n.name: site.address(n) for n in site.nodes if n != node}
        config = {"me": node.name, "peers": peers, "data": site.data(node), "ends": True}
        if site.listen(node).startswith("127."):  # behind a relay all nodes share the loopback interface
            config["at"] = site.listen(node)
        argv = [site.program("python3"), "-I", "-u", site.file("node.py"), f"{site.conf(node)}/sub/node.json"]
        return Service(argv, env={"GREETING": "hello"}, files={"sub/node.json": json.dumps(config)})

    async def ready(self, access):
        try:
            return None if await query_node(access.site, access.node) else "the connection ended"
        except OSError as error:  # includes TimeoutError
            return str(error) or "no answer"


async def query_node(site, node, word="?", port=PORT):
    """Return a node's state, {"me", "starts", "heard": {peer: count}, "skew_ns", ...}, or None if it closed the connection."""
    reader, writer = await asyncio.wait_for(asyncio.open_connection(*site.endpoint(node, port)), 2)
    try:
        writer.write(word.encode() + b"\n")
        line = await asyncio.wait_for(reader.readline(), 2)
        return json.loads(line) if line else None
    finally:
        writer.close()
