"""The client and target of these servers, as a new user would write them. Nothing here is tuned for Splitbrain."""

from __future__ import annotations

import asyncio
import json
from typing import Any, ClassVar

import splitbrain as sb
from testkit.consensus.catalog import BATCHES, FOLDER, list_bugs
from testkit.consensus.core import NOT_LEADER, Answer, Command, Core
from testkit.consensus.server import CLIENT_PORT
from testkit.consensus.switches import Switches

MAX_ANSWER_BYTES = 1 << 26


class Client:
    errors = sb.ErrorTable((ConnectionRefusedError,))

    def __init__(self, access: sb.Access) -> None:
        self.access = access
        self.writer: asyncio.StreamWriter | None = None

    async def open(self) -> None:
        self.reader, self.writer = await asyncio.open_connection(*self.access.endpoint(CLIENT_PORT), limit=MAX_ANSWER_BYTES)

    def close(self) -> None:
        if self.writer is not None:
            self.writer.close()

    async def exchange(self, command: Command) -> Answer:
        assert self.writer is not None
        self.writer.write(json.dumps(command).encode() + b"\n")
        line = await self.reader.readline()
        if not line.endswith(b"\n"):
            raise ConnectionResetError("the server closed the connection")
        answer: Answer = json.loads(line)
        return answer

    async def ask(self, **command: Any) -> Any:
        answer = await self.exchange(command)
        if answer.get("refused") == NOT_LEADER:
            raise sb.NotLeader(NOT_LEADER)
        if "refused" in answer:
            raise sb.Definite(answer["refused"])
        if "unknown" in answer:
            raise sb.Indefinite(answer["unknown"])
        return answer["ok"]

    async def read(self, key: str, ext: Any = None) -> Any:
        return await self.ask(op="read", key=key)

    async def write(self, key: str, value: Any, ext: Any = None) -> None:
        await self.ask(op="write", key=key, value=value)

    async def cas(self, key: str, old: Any, new: Any, ext: Any = None) -> Any:
        return await self.ask(op="cas", key=key, old=old, value=new)

    async def txn(self, micro_ops: Any, ext: Any = None) -> Any:
        return await self.ask(op="txn", key=micro_ops[0][1], value=micro_ops)

    async def add(self, name: str, element: Any, ext: Any = None) -> None:
        await self.ask(op="add", key=name, value=element)

    async def elements(self, name: str, ext: Any = None) -> Any:
        return await self.ask(op="elements", key=name)


async def ask_once(client: Client, **command: Any) -> Any:
    """Send one command through a new client, and return the result."""
    try:
        async with asyncio.timeout(client.access.timeout_s):
            await client.open()
            return await client.ask(**command)
    finally:
        client.close()


class ConsensusTarget(sb.Target):
    """A subclass sets `name` to its server's package, and `core` to the correct protocol."""

    core: ClassVar[type[Core]]
    workloads = ("register", "set", "list-append")
    promises = (sb.Promise(sb.TRANSACTIONS, "strict-serializable", "README.md", "A transaction is one command."),)
    ports: ClassVar = {"client": CLIENT_PORT}
    options: ClassVar = {
        "bug": sb.Option("none", "the bug to switch on"),
        "slowdown": sb.Option(1.0, "the factor by which all timers are longer, and with them a failover"),
        "snapshot_every": sb.Option(0, "the entries between two snapshots; 0: a few hundred at most"),
        "forwarding": sb.Option(True, "followers pass requests to the leader; false: they refuse them"),
        "assertions": sb.Option(False, "a node crashes if it finds an invariant of the protocol broken"),
    }

    def client_class(self) -> type[Client]:
        return Client

    async def ready(self, access: sb.Access) -> None:
        await ask_once(self.client(access), op="read", key="ready")

    async def primaries(self, site: sb.Site) -> list[str]:
        questions = [ask_once(self.client(self.access(node, site, timeout_s=0.5)), op="role") for node in site.nodes]
        roles = await asyncio.gather(*questions, return_exceptions=True)
        return [node.name for node, role in zip(site.nodes, roles) if role == "primary"]

    def snapshot_logs(self) -> sb.SnapshotLogs:
        return sb.SnapshotLogs(taken=("saved snapshot", "checkpoint at op"), installed=("installed snapshot", "installing checkpoint"))

    def recipe(self) -> sb.Recipe:
        self.find_core()  # reports an unknown bug before any node starts
        if not self.opt["slowdown"] > 0 or self.opt["snapshot_every"] < 0:
            raise sb.UsageError("slowdown must be above 0, and snapshot_every at least 0", way_out="-o slowdown=3 -o snapshot_every=5000")
        sources = [FOLDER.parent / "__init__.py", *FOLDER.glob("*.py"), *(FOLDER / self.name).glob("*.py")]
        return sb.Recipe(python=True, files={str(path.relative_to(FOLDER.parents[1])): path for path in sources})

    def service(self, node: sb.Node, site: sb.Site) -> sb.Service:
        core = self.find_core()
        program = [site.program("python3"), "-S", site.file("testkit/consensus/server.py"), f"{core.__module__}:{core.__name__}"]
        members = [f"{member.name}={site.address(member)}" for member in site.nodes]
        switches = json.dumps({name: self.opt[name] for name in Switches._fields})
        return sb.Service([*program, switches, node.name, site.listen(node), site.data(node), *members])

    def find_core(self) -> type[Core]:
        """Return the protocol with the chosen bug."""
        cores = {"none": self.core} | {bug.name: bug.core for batch in BATCHES for bug in list_bugs(self.name, batch)}
        if self.opt["bug"] not in cores:
            raise sb.UsageError(f"{self.name} has no bug {self.opt['bug']!r}", way_out=f"see {FOLDER / self.name / 'bugs.py'}")
        return cores[self.opt["bug"]]
