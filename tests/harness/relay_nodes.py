"""Starts the nodes that the tests of relays connect to."""

import asyncio
import os
import sys

RUN, PORT = f"relay{os.getpid()}", 7071
NET = f"127.77.{os.getpid() % 250}."
# A node answers each line with its name. On "call ADDRESS" in its stdin it prints that node's answer, or "nothing" after a timeout.
NODE = """
import asyncio, sys
me, listen, port = sys.argv[1], sys.argv[2], int(sys.argv[3])
links = {}
async def accept(reader, writer):
    while line := await reader.readline():
        writer.write(me.encode() + b" heard " + line)
    writer.close()
async def call(address):
    if address not in links:
        links[address] = await asyncio.open_connection(address, port)
    reader, writer = links[address]
    writer.write(b"hello\\n")
    try:
        return (await asyncio.wait_for(asyncio.shield(asyncio.ensure_future(reader.readline())), 0.3)).decode().strip()
    except TimeoutError:
        links.pop(address)
        return "nothing"
async def main():
    await asyncio.start_server(accept, listen, port)
    print("up", flush=True)
    loop = asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        print(await call(line.split()[1]), flush=True)
asyncio.run(main())
"""


class Nodes:
    def __init__(self):
        self.processes = {}

    async def start(self, i):
        env = {**os.environ, "SPLITBRAIN_RUN": RUN, "SPLITBRAIN_NODE": f"n{i}"}
        pipe = asyncio.subprocess.PIPE
        argv = [sys.executable, "-c", NODE, f"n{i}", f"{NET}{i}", str(PORT)]
        self.processes[i] = await asyncio.create_subprocess_exec(*argv, stdin=pipe, stdout=pipe, env=env)
        assert await self.processes[i].stdout.readline() == b"up\n"

    async def call(self, i, j):
        self.processes[i].stdin.write(f"call {NET}{100 + j}\n".encode())
        return (await self.processes[i].stdout.readline()).decode().strip()

    async def close(self):
        for process in self.processes.values():
            process.kill()
            await process.wait()
