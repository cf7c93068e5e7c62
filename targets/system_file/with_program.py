"""The target of a system file that names a client program. The program sends the load, and answers what the file has no step for."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, ClassVar

from splitbrain.harness.core.decisions.primary_support import NoPrimary
from splitbrain.harness.core.protocols.capabilities import Client
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.settings.client_arguments import ARGUMENTS, open_arguments
from splitbrain.harness.core.settings.registry import list_registered
from splitbrain.harness.steps.templates import StepError, fill_text, list_placeholders
from splitbrain.harness.store.resolve import supports_workload
from splitbrain.targets.program.client import ProgramClient, build_client_class, explain_uncounted_copies, try_behind_gate
from splitbrain.targets.program.launch import Launch, split_arguments
from splitbrain.targets.program.status import RoleClients, check_ready, explain_undeclared_primary, request_set_up
from splitbrain.targets.system_file.described import DescribedSystem
from splitbrain.targets.system_file.placeholders import OPTION, look_up
from splitbrain.targets.system_file.ports import select_port
from splitbrain.targets.system_file.runner import require_variables

USUAL_WORKLOADS = ("set", "write-once", "list-append", "rw-register", "mutex")  # the default, unless the file names one
SURVEY_TIMEOUT_S = 5.0  # the program must start first


class SystemWithProgram(DescribedSystem):
    """Creating it starts no program."""

    has_program: ClassVar[bool] = True

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__(options)
        self._program, self._launch = self._prepare_command()
        self._client: type[ProgramClient] | None = None
        self._roles = RoleClients()

    def _prepare_command(self) -> tuple[str, Launch]:
        client, folder = self.file.client, self.path.parent
        assert client is not None
        arguments = split_arguments(self.opt[ARGUMENTS], self._list_secret_placeholders())
        try:
            require_variables(self.file, "client", client.check_use(arguments, self.own_options))
        except StepError as error:
            raise self.file.make_error(f"with -o {ARGUMENTS}, `client` {error}", error.hint) from error
        fill = partial(fill_text, lookup=partial(look_up, self._runner.options))
        variables = tuple((name, fill(text)) for name, text in client.env.items())
        return client.locate(folder), Launch(tuple(map(fill, arguments)), str(folder), variables)

    def _list_secret_placeholders(self) -> list[str]:
        """Return the placeholders of the arguments whose values are masked, and never stored."""
        secret_options = {OPTION + name for name, option in self.own_options.items() if option.secret}
        names = list_placeholders(" ".join(open_arguments(self.opt[ARGUMENTS])))
        return [f"{{{name}}}" for name in names if name.startswith("env.") or name in secret_options]

    def get_program(self) -> str:
        return self._program

    def client_class(self) -> type[ProgramClient]:
        """Return a class with the methods of the capabilities that the program declares. The program is asked only once."""
        if self._client is None:
            options = {name: self.opt[name] for name in self.own_options if name != ARGUMENTS}
            members = {"own_options": options, "get_port": staticmethod(self._get_port)}
            self._client = type("ProgramClient", (build_client_class(self._program, self._launch),), members)
        return self._client

    def _get_port(self, node: Node) -> int:
        return node.port("client", select_port(self.file.ports, node.role, node.label) or self.file.port)

    def client(self, access: Access) -> Client:
        return self.client_class()(access)

    def list_workloads(self) -> Sequence[str]:
        names = dict.fromkeys([*USUAL_WORKLOADS, *list_registered("workloads")])
        return [*self.workloads, *(name for name in names if name not in self.workloads and supports_workload(self.client_class(), name))]

    def accept_run(self, workload: str, uses_entry_point: bool) -> None:
        """Accept any: the harness compares the workload with the program's capabilities."""

    def explain_unconfined(self) -> str:
        """Return why the program cannot be kept from the original of a copy, or "" if it can."""
        return try_behind_gate(self.client_class().program, self._launch)

    def explain_unseen_doubles(self, workload: str) -> str | None:
        return explain_uncounted_copies(workload)

    async def ready(self, access: Access) -> str | None:
        if self.file.ready is not None:
            return await super().ready(access)
        return await check_ready(self.client_class()(access))

    def explain_no_primary(self) -> NoPrimary | None:
        """Return why no primary can be named, or None if the file or its program can."""
        if self.file.primary is not None or (undeclared := explain_undeclared_primary(self.client_class())) is None:
            return None
        return undeclared._replace(hint=f"{undeclared.hint}, or add a `primary` step to {self.path.name}")

    async def primaries(self, site: Site) -> Sequence[str]:
        if self.file.primary is not None:
            return await super().primaries(site)
        return await self._roles.find_primaries(self.client_class(), [self.access(node, site) for node in site.nodes])

    async def _survey_primaries(self, site: Site) -> Sequence[str]:
        """Leave no program running, since a survey's event loop ends with it."""
        if self.file.primary is not None:
            return await super().primaries(site)
        roles = RoleClients(SURVEY_TIMEOUT_S)
        try:
            return await roles.find_primaries(self.client_class(), [self.access(node, site) for node in site.nodes])
        finally:
            await roles.close()

    async def read_settings(self, access: Access) -> None:
        """Ask for the primary once before the load, so that a malformed answer ends the run there."""
        await self.primaries(access.site)

    async def set_up(self, site: Site) -> None:
        """Run the file's `setup`, and then the program's. If only the latter fails, only that is repeated."""
        if not self._is_rehearsed:
            await super().set_up(site)
        await request_set_up(self.client_class(), self._list_accesses(site))

    async def set_up_again(self, site: Site) -> None:
        await super().set_up_again(site)
        await request_set_up(self.client_class(), self._list_accesses(site))
