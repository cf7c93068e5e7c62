"""The relay's commands, as JSON lines on stdin and stdout like the fault agent's. It exits when stdin closes or the heartbeats stop."""

from __future__ import annotations

import asyncio
import contextlib
import os
import resource
import signal
import time
from functools import partial
from typing import Any

from ..agent.errors import Refused
from ..agent.json_lines import serve_commands
from .dns import parse_answer, parse_failure
from .entrance.visits import Entrance
from .firewall import Table
from .member import Member
from .outside import Outside
from .published import publish
from .traffic import Traffic, Trap

SILENCE_LIMIT_S = 10  # without a heartbeat, or with a blocked event loop, SIGALRM kills this process, which undoes everything
POLL_S = 0.01
Answer = dict[str, Any]


class Relay:
    """The state of one run. The methods `do_*` are its commands."""

    def __init__(self) -> None:
        self._traffic, self._outside = Traffic(), Outside([])
        self._members: dict[str, Member] = {}
        self._callers: dict[str, tuple[str, str]] = {}  # address -> container and service
        self._host: Table | None = None
        self._entrance: Entrance | None = None
        self._published: list[asyncio.Server] = []
        self._were_connected: set[str] = set()  # the containers whose direct connections were ended

    async def do_open(self, run: str, members: list[dict[str, Any]], allow: list[str]) -> Answer:
        """Block the outside, then intercept every port of every container."""
        self._outside = Outside(allow)
        await asyncio.to_thread(self._outside.resolve)
        self._host = Table("", f"splitbrain_intercept_{run}", self._outside.verdict)
        self._allow(self._outside.allowed)
        for facts in members:
            self._add(facts)
        self._update_members()
        return await self.do_refresh()

    async def do_attach(self, member: dict[str, Any], ports: list[int]) -> Answer:
        """Take over a restarted container, with the ports that it is about to listen on."""
        await self.do_detach(member["name"])
        self._add(member)
        self._update_members()
        added = self._members[member["name"]]
        await added.intercept(added.read_ports(), self._callers)
        await added.intercept(ports, self._callers, starting=True)
        return {}

    async def do_detach(self, name: str, killed: bool = False) -> Answer:
        """Let go of a container that has exited. If it was `killed` just now, end its connections, some of which a trap may hold.

        Otherwise they may be those of a new process that its restart policy has started.
        """
        for member in self._members.values() if killed else ():
            for connection in [each for each in member.connections if each.container == name]:
                connection.reset()
        if (gone := self._members.pop(name, None)) is not None:
            self._outside.attempts |= gone.table.read_attempts()
            asyncio.get_running_loop().remove_reader(gone.udp_copies)
            gone.close()
        self._traffic.frozen.discard(name)
        return {}

    async def do_refresh(self) -> Answer:
        """Intercept new ports. Return for each container whether it runs, its ports, and the services that it is connected to."""
        states: Answer = {}
        for name, member in list(self._members.items()):
            running = member.is_running()
            ports = member.read_ports() if running else set()
            self._were_connected |= {self._find_caller(each)[0] for each in await member.intercept(ports, self._callers)}
            uses = {server.service for server in self._members.values() for each in server.connections if each.container == name}
            states[name] = {"running": running, "ports": sorted(ports), "uses": sorted(uses)}
        return {name: state | {"was_connected": name in self._were_connected} for name, state in states.items()}

    async def do_listen(self) -> Answer:
        """Take all traffic for background traffic again, until the next trial begins."""
        self._traffic.listening = True
        return {}

    async def do_begin(self, values: list[str], earlier: list[str], traps: list[dict[str, Any]]) -> Answer:
        """Set the trial's values and traps. This ends the listening for background traffic."""
        self._traffic.begin(values, earlier, [Trap(**each) for each in traps])
        return {"now": time.monotonic()}

    async def do_wait(self, trap: int, timeout: float) -> Answer:
        """Wait for a trap to fire, and return its state: {} if no message matched."""
        waiting = self._traffic.traps[trap]
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(waiting.fired.wait(), timeout)
        return waiting.state

    async def do_release(self, trap: int) -> Answer:
        """Let a held message go on."""
        self._traffic.traps[trap].released.set()
        self._traffic.active_at = time.monotonic()
        return {}

    async def do_disarm(self) -> Answer:
        """Give up on the traps that have not fired."""
        self._traffic.disarm()
        return {}

    async def do_quiet(self, seconds: float, timeout: float, answers: bool = True) -> Answer:
        """Wait until no message of a trial has passed for `seconds` and, with `answers`, none waits for its answer."""
        begun = time.monotonic()
        while (now := time.monotonic()) < begun + timeout:
            if now - self._traffic.active_at >= seconds and not (answers and self._traffic.is_waiting()):
                return {"quiet": True, "blocked": self._traffic.is_blocked()}
            await asyncio.sleep(POLL_S)
        return {"quiet": False}

    async def do_messages(self) -> Answer:
        """Return the messages since the last call."""
        return {"messages": self._traffic.take_log()}

    async def do_publish(self, host_port: int, service: str, port: int) -> Answer:
        """Lead a port of the host's loopback to a service's port. Return the `problem` if that is not possible."""
        try:
            self._published += await publish(host_port, partial(self._locate, service, port))
        except OSError as error:
            return {"problem": os.strerror(error.errno or 0)}
        return {}

    async def do_record(self, direct: list[str], proxies: list[str], end_visits: bool) -> Answer:
        """Hold the requests that enter the project, except at the `direct` services, until `admit` lets them in.

        Visitors are relayed until the run ends, so that the application sees the same address when a request is sent again.
        """
        self._entrance = Entrance(self._traffic, direct, proxies, self._end_calls)
        for member in self._members.values():
            member.open_entrance(self._entrance)
            if end_visits:
                member.end_visits(self._callers)
        return {}

    async def do_next(self, timeout: float) -> Answer:
        """Return the request that is next at the entrance, or {}."""
        assert self._entrance
        return await self._entrance.turns.describe_next(timeout)

    async def do_admit(self, patience: float, timeout: float, is_last: bool) -> Answer:
        """Let the next request in. Return it with its answer, or {} if this must be called again."""
        assert self._entrance
        return await self._entrance.turns.admit(patience, timeout, is_last)

    async def do_deliver(self, is_static: bool, is_repeated: bool) -> Answer:
        """Give the admitted request's answer to its client, or drop it if the request `is_repeated`."""
        assert self._entrance
        self._entrance.turns.deliver(is_static, is_repeated)
        return {}

    async def do_stop(self) -> Answer:
        """End the recording, and return what it left out."""
        assert self._entrance
        return self._entrance.stop()

    async def do_sqlite(self) -> Answer:
        """Return container -> the SQLite files that it has open for writing."""
        return {name: await asyncio.to_thread(member.list_sqlite_files) for name, member in list(self._members.items())}

    async def do_withhold_tls(self, routes: list[list[str]]) -> Answer:
        """Remove MySQL's offer of TLS between these pairs of client and server."""
        self._traffic.tls_offers.withhold((client, server) for client, server in routes)
        return {}

    async def do_needed_tls(self) -> Answer:
        """Return the routes on which a login failed without TLS."""
        return {"routes": sorted(self._traffic.tls_offers.given_back)}

    async def do_report(self, is_copy: bool = False) -> Answer:
        """Return the blocked connections as (service, host, port). In a copy, a name that did not resolve is one, with the port 0."""
        for table in self._list_tables():
            self._outside.attempts |= table.read_attempts()
        attempts = [*self._outside.list_blocked(), *(self._outside.list_unresolved() if is_copy else ())]
        blocked = {(self._find_caller(source)[1], host, port) for source, host, port in attempts}
        return {"blocked": sorted(blocked)}

    async def close(self) -> None:
        """Reset the relayed connections while the tables still translate their ports, so that callers notice at once."""
        for member in self._members.values():
            for connection in member.connections:
                connection.reset()
        await asyncio.sleep(POLL_S)

    def _add(self, facts: dict[str, Any]) -> None:
        self._allow(self._outside.note_hosts_file(facts["pid"]))
        member = self._members[facts["name"]] = Member(facts, self._outside.verdict, self._traffic, self._find_caller)
        member.table.allow(self._outside.allowed)
        if self._entrance:
            member.open_entrance(self._entrance)
        self._callers = {address: each for address, each in self._callers.items() if each[0] != member.name}
        self._callers |= dict.fromkeys(member.addresses, (member.name, member.service))
        asyncio.get_running_loop().add_reader(member.udp_copies, self._read_dns, member)

    def _locate(self, service: str, port: int) -> tuple[str, int]:
        """Return the address of a service's port. Once a container has exited, its address may be somebody else's."""
        for member in self._members.values():
            if member.service == service and member.addresses and member.is_running():
                return member.addresses[0], port
        raise ConnectionRefusedError(f"{service} is not running")

    def _end_calls(self, proxy: str) -> None:
        for member in self._members.values():
            for connection in [each for each in member.connections if each.route[0] == proxy]:
                connection.reset()

    def _update_members(self) -> None:
        for table in self._list_tables():
            table.set_members(self._callers)

    def _allow(self, networks: set[str]) -> None:
        for table in self._list_tables():
            table.allow(networks)

    def _read_dns(self, member: Member) -> None:
        with contextlib.suppress(OSError):
            packet = member.udp_copies.recv(1 << 16)
            self._allow(self._outside.note_lookup(*parse_answer(packet)))
            if (name := parse_failure(packet)) and member.addresses:
                self._outside.note_failure(member.addresses[0], name)

    def _list_tables(self) -> list[Table]:
        return [*filter(None, [self._host]), *(member.table for member in self._members.values())]

    def _find_caller(self, address: str) -> tuple[str, str]:
        return self._callers.get(address, (address, address))


def _format_error(error: Exception) -> str:
    return str(error) if isinstance(error, Refused | OSError) else f"{type(error).__name__}: {error}"


async def _serve(relay: Relay) -> None:
    await serve_commands(relay, _format_error, on_input=lambda: signal.alarm(SILENCE_LIMIT_S))
    await relay.close()
    os._exit(0)  # closing the netlink sockets deletes the tables


def main(kind: type[Relay] = Relay) -> int:
    """Serve commands until stdin closes."""
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))  # two for each relayed connection
    signal.alarm(SILENCE_LIMIT_S)
    asyncio.run(_serve(kind()))
    return 0
