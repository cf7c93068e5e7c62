"""Any system whose client is a program of yours, in any language: it reads requests on stdin and writes answers on stdout, as JSON lines.

Runs       nothing: the system is already running (--compose, --containers, --label, --namespace)
Ready      the program has connected to the node and, if it declares `ready`, answers that with true
Primary    the nodes for which the program answers `primary` with true, if it declares that
Options    client, args, port; the program inherits the environment of `splitbrain run`
Log        what the program writes to stderr is quoted in errors
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.decisions.primary_support import NoPrimary
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, Promise
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.durations import AssumedSeconds
from splitbrain.harness.core.settings.options import Option
from splitbrain.targets.program.client import ProgramClient, build_client_class, explain_uncounted_copies, try_behind_gate
from splitbrain.targets.program.launch import Launch, split_arguments
from splitbrain.targets.program.status import RoleClients, check_ready, explain_undeclared_primary, request_set_up


class Program(Target):
    """The target for a running system that is accessed through a client program."""

    name: ClassVar[str] = "program"
    title: ClassVar[str] = "a running system, accessed through a client program in any language: --client FILE"
    options: ClassVar[Mapping[str, Option]] = {
        "client": Option("", "client program; one process is started per client"),
        "args": Option("", "its arguments, with a shell's quoting"),
        "port": Option(0, "port of the system on each node"),
    }
    failover_s: ClassVar[float] = AssumedSeconds(2.0)
    settle_s: float = 2.0
    promises: ClassVar[Sequence[Promise]] = (
        Promise(
            (TRANSACTIONS, OBJECTS),
            "",
            "the guarantee of the system behind your client",
            "Splitbrain does not know this system, so it checks the workload's strongest model. Use --consistency to name the model "
            "that it guarantees.",
        ),
    )

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self.ports = {"client": int(self.opt["port"])} if self.opt["port"] else {}  # type: ignore[misc]
        self._launch = Launch(split_arguments(self.opt.get("args", "")))
        self._client: type[ProgramClient] | None = None
        self._roles = RoleClients()

    def client_class(self) -> type[ProgramClient]:
        """Return a class with the methods of the capabilities that the program declares. The program is asked only once."""
        if self._client is None:
            if not self.opt["client"]:
                raise UsageError(
                    "no client program was given", way_out="add --client ./client; docs/guides/any-system.md describes the protocol"
                )
            if not self.opt["port"]:
                raise UsageError("the system's port was not given", way_out="add -o port=PORT, such as -o port=6379")
            self._client = build_client_class(str(self.opt["client"]), self._launch)
        return self._client

    def explain_unconfined(self) -> str:
        """Return why the program cannot be kept from the original of a copy, or "" if it can."""
        return try_behind_gate(self.client_class().program, self._launch)

    def list_writes(self, prefix: str) -> Sequence[str]:
        """Only the program knows how it stores the names that it gets."""
        created = ["what its `setup` creates"] if self.client_class().wants_set_up else []
        return [f"what {os.path.basename(self.opt['client'])} stores under names that begin with {prefix}", *created]

    async def ready(self, access: Access) -> str | None:
        """Return None if the program can connect to the node and finds it ready, else the reason."""
        return await check_ready(self.client_class()(access))

    async def set_up(self, site: Site) -> None:
        """Let the program create what its clients need."""
        await request_set_up(self.client_class(), [self.access(node, site) for node in site.nodes])

    async def read_settings(self, access: Access) -> None:
        """Ask for the primary once before the load, so that a malformed answer ends the run there."""
        await self.primaries(access.site)

    def explain_unseen_doubles(self, workload: str) -> str | None:
        """Return why the final reads cannot count doubled writes, "" if they can, or None if that does not apply."""
        return explain_uncounted_copies(workload)

    def explain_no_primary(self) -> NoPrimary | None:
        """Return why no primary can be named, or None if the program declares the request."""
        return explain_undeclared_primary(self.client_class())

    async def primaries(self, site: Site) -> Sequence[str]:
        """Return the nodes that the program finds to be primary."""
        return await self._roles.find_primaries(self.client_class(), [self.access(node, site) for node in site.nodes])
