"""Creates targets and servers for the tests of TLS and connection limits."""

import asyncio
import contextlib
import socket
import subprocess
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options
from splitbrain.harness.core.settings.registry import find

NODE = Node("n1", 0, label="shop-db-1")


def make_target(name, **options):
    cls = find("targets", name)
    return cls(read_options(get_declared_options(cls), {"topology": "single", **options} if name == "redis" else options, name))


def make_site(port):
    return SimpleNamespace(nodes=[NODE], run_id="r1", endpoint=lambda node, usual: ("127.0.0.1", port), address=lambda node: "127.0.0.1")


async def get_refusal(name, site, **options):
    with pytest.raises(UsageError) as refused:
        await make_target(name, **options).survey(site)
    return refused.value


@contextlib.asynccontextmanager
async def real_server(command):
    """Run `command(port)` on a free port for the duration of the block, and yield its site."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    if command(port)[0] is None:
        pytest.skip("the server's program is not installed")
    process = await asyncio.create_subprocess_exec(*command(port), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        while True:
            assert process.returncode is None, "the server ended"
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
                break
            await asyncio.sleep(0.05)
        yield make_site(port)
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()


async def write_and_read(name, site, **options):
    target = make_target(name, **options)
    assert not (await target.survey(site)).trouble
    client = target.client(Access(NODE, site, target.opt, 10.0, {}))
    await client.open()
    await client.add("r1-s", 7)
    assert await client.elements("r1-s") == [7]
    await client.close()
