"""The target that a system file describes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, ClassVar

from splitbrain.harness.clusters.backends.client_names import EFFECT as CLIENT_FAULTS
from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.core.decisions.hazards import assume_data
from splitbrain.harness.core.decisions.primary_support import NoPrimary
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.errors import Definite, Indefinite, NotLeader, UsageError
from splitbrain.harness.core.nemesis.fault_gate import load_faults
from splitbrain.harness.core.protocols.capabilities import Client
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Container, Instance, Survey
from splitbrain.harness.core.protocols.maintenance import Action
from splitbrain.harness.core.protocols.site import Access, Site
from splitbrain.harness.core.protocols.snapshots import SnapshotLogs
from splitbrain.harness.core.protocols.target import get_failover_time
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.steps.templates import HttpTemplate
from splitbrain.targets.system_file.client import CasFileClient, FileClient
from splitbrain.targets.system_file.file import DOCS_PAGE, SystemFile
from splitbrain.targets.system_file.housekeeping import Housekeeper
from splitbrain.targets.system_file.items import Items
from splitbrain.targets.system_file.key_log import KeyLog
from splitbrain.targets.system_file.listing import omit_cursor
from splitbrain.targets.system_file.options import read_default_variables
from splitbrain.targets.system_file.ports import EVERY_NODE, select_port
from splitbrain.targets.system_file.preflight import check_nodes, is_member
from splitbrain.targets.system_file.rehearsal import Rehearsal
from splitbrain.targets.system_file.replies import MISSING, OK
from splitbrain.targets.system_file.runner import Runner
from splitbrain.targets.system_file.steps import Step

WRITE_ONCE, REGISTER = "write-once", "register"
STEP_TIMEOUT_S = 10.0  # outside the load
MIN_PATIENCE_S = 3.0
STRAGGLER_WAIT_S = 2.0  # several workers finish their last jobs in any order


class DescribedSystem(FileTarget):
    """The base of the classes that `build_target_class` makes, one for each file. Its load consists of the file's steps."""

    file: ClassVar[SystemFile]
    options: ClassVar[Mapping[str, Option]] = {"ready_timeout": Option(60.0, "timeout in seconds for the whole cluster to become ready")}

    def __init__(self, options: Mapping[str, Any]) -> None:
        super().__init__({**options, **read_default_variables(self.own_options, options)})
        self._runner = Runner(self.file, {name: self.opt[name] for name in self.own_options})
        self._items = Items(self._runner)
        self._overwrites = False
        self._removed = 0  # by all attempts to clean up
        self._is_set_up = self._is_rehearsed = self._is_rejected = False  # the rehearsal has begun, passed, failed

    def accept_run(self, workload: str, uses_entry_point: bool) -> None:
        if self.file.has_items and workload != WRITE_ONCE:
            raise self.file.make_error(f"each `write` creates an item, so it cannot run the workload {workload}", "leave out --workload")
        if workload not in self.workloads:
            raise self.file.make_error(f"a system file cannot run the workload {workload}", f"use --workload {WRITE_ONCE} or {REGISTER}")
        if uses_entry_point and self.file.loads_by_command:
            raise self.file.make_error("its commands run inside the nodes, so they cannot go through --via", "leave out --via")
        self._overwrites = workload == REGISTER

    @classmethod
    def recognise(cls, container: Container) -> Instance | None:
        if not is_member(cls.file, container):
            return None
        return Instance(cls.name, ports=_list_own_ports(cls.file, container), host_names=container.host_names)

    def client_class(self) -> type:
        return FileClient if self.file.cas is None else CasFileClient

    def client(self, access: Access) -> Client:
        client: Client = self.client_class()(access, self._items)
        return client

    async def prepare_final_reads(self, accesses: Sequence[Access]) -> None:
        """Read the list on each of these nodes."""
        await self._items.prepare_final_reads(_extend_timeouts(accesses))

    def explain_incomplete_reads(self) -> str:
        """Return the doubt about a list that alone answers the reads. While it was filling up, it needed no proof."""
        return self._items.explain_partial_list() if self.file.reads_whole_list else ""

    async def find_unlisted(self, accesses: Sequence[Access], limit_s: float) -> Sequence[str]:
        """Return the keys that `read` has found, but a complete `list` lacks."""
        return await self._items.find_unlisted(_extend_timeouts(accesses), limit_s)

    def explain_unseen_doubles(self, workload: str) -> str | None:
        """Return why the final reads could not count doubled writes, "" if they could, or None if a write cannot be doubled."""
        if self.file.listing is not None:
            return self._items.explain_partial_list()
        action = self.file.write.action
        is_put = isinstance(action, HttpTemplate) and action.method == "PUT" and not self.file.reads_by_id
        if is_put or self._overwrites:  # a second write replaces the first
            return None
        return f"{self.path.name} has no `list` step"

    def unpromised(self) -> Mapping[str, str]:
        reasons: dict[str, str] = {}
        for name in self.file.unpromised:
            reasons |= dict.fromkeys(_list_covered_effects(name), f"{self.path.name} lists {name} as unpromised")
        if self.file.loads_by_command:
            reasons[CLIENT_FAULTS] = "its commands run inside the nodes, so clients have no link to cut"
        return reasons

    def maintenance(self) -> Mapping[str, Action]:
        return {name: partial(self._maintain, step) for name, step in self.file.maintenance.items()}

    async def _maintain(self, step: Step, access: Access) -> None:
        result = await self._runner.perform(step, access)
        if result.outcome != OK:  # also an undeclared reply: a wrong path must not count as an action that was interrupted
            raise Definite(result.reply.describe())

    def list_writes(self, prefix: str) -> Sequence[str]:
        created = ["what `setup` creates"] if self.file.setup and not self.file.cleanup else []
        return [f"keys that begin with {prefix}", *created]

    async def survey(self, site: Site) -> Survey:
        """Check the nodes, and ask for their roles."""
        try:
            warnings = await self.preflight(site)
        except UsageError as error:
            return Survey(unsafe=error.seen.removeprefix(f"{self.path.name}: "), way_out=error.way_out)
        primaries: Sequence[str] = ()
        with contextlib.suppress(NotImplementedError):  # `look` runs no commands in pods
            primaries = await self._survey_primaries(site)
        has_links = len(site.nodes) > 1 or not self.file.loads_by_command  # to a peer, or to the clients
        faults = tuple(kind for kind in DEFAULT_FAULTS if has_links or kind != "partition")
        harms = assume_data(f"{self.path.name} does not tell how the system stores its data").by_consequence
        return Survey(roles=dict.fromkeys(primaries, "primary"), faults=faults, warnings=tuple(warnings), endangered_by=harms)

    async def _survey_primaries(self, site: Site) -> Sequence[str]:
        return await self.primaries(site)

    async def preflight(self, site: Site) -> Sequence[str]:
        """Check the nodes, and warn if `cleanup` may miss some of the run's data."""
        await check_nodes(self.file, self._list_accesses(site))
        if self.file.removes_by_id and self.file.listing is None and not self.run_facts.is_on_copy:
            return [f"{self.path.name} has no `list`, so `cleanup` leaves the items whose id was never answered"]
        return []

    async def ready(self, access: Access) -> str | None:
        step = self.file.ready or self.file.read or self.file.listing
        assert step is not None
        # Until the rehearsal, `read` may need `setup` or be wrong, and the rehearsal explains that better than a timeout.
        if self.file.ready is None and not self._is_rehearsed:
            return None
        try:
            known_id = next(iter(self._items.keys.ids.values()), None)  # only the server knows what an id looks like
            values = {"key": f"{access.site.run_id}-unwritten", "id": known_id, "page": step.first_page, "offset": 0, "cursor": ""}
            (await self._runner.perform(omit_cursor(step), access, **values)).require(OK, MISSING)
        except NotLeader:  # the harness then asks whether another node leads
            raise
        except (Definite, Indefinite) as error:
            return f"`{step.name}` of {self.path.name} got {error}"
        return None

    def snapshot_logs(self) -> SnapshotLogs | None:
        return self.file.snapshot_logs

    def explain_no_primary(self) -> NoPrimary | None:
        """Return why no primary can be named, or None if the file has a step for it."""
        return None if self.file.primary else NoPrimary(f"{self.path.name} has no `primary` step", f"add one ({DOCS_PAGE})")

    async def primaries(self, site: Site) -> Sequence[str]:
        return [node.name for node in await self._runner.find_primaries(self.access(site.nodes[0], site))]

    async def set_up(self, site: Site) -> None:
        """Run `setup`, and try every other step."""
        self._runner.begin(site.run_id)
        patience_s = min(max(MIN_PATIENCE_S, get_failover_time(self)), float(self.opt["ready_timeout"]) / 3)
        limit_s = float(self.opt["ready_timeout"]) * 2 / 3  # the harness cancels this method after all of that time
        rehearsal, self._is_set_up = Rehearsal(self._items, self._list_accesses(site), patience_s, limit_s), True
        self._runner.is_rehearsing = True
        try:
            await rehearsal.run(self._overwrites)
        except UsageError as error:
            # The same mistake often breaks `cleanup`. So it is tried once, here, and the user gets one message instead of two.
            error.left = await rehearsal.abandon()
            self._is_rejected = True
            raise
        finally:
            self._runner.is_rehearsing = False
        self._is_rehearsed = True
        if rehearsal.warning:
            print_notices([f"warning: {self.path.name}: {rehearsal.warning}"])

    async def set_up_again(self, site: Site) -> None:
        """Run only `setup`. A whole rehearsal would end with `cleanup`, and forget the keys of the load."""
        limit_s = float(self.opt["ready_timeout"]) * 2 / 3  # as in `set_up`; the servers may still be starting
        await Rehearsal(self._items, self._list_accesses(site), limit_s, limit_s).repeat_set_up()

    async def tidy(self, site: Site, prefix: str) -> int:
        """Run `cleanup`, at the end of a run or for `splitbrain heal`."""
        log = self._runner.key_log or self._adopt_run(prefix.removesuffix("-"))
        if not self._is_set_up and self.file.removes_singly and not log.is_found:
            raise NotImplementedError("`cleanup` removes single keys, and this user has no list of the run's keys")
        await self._items.stop_listing()
        housekeeper = Housekeeper(self._items, self._list_accesses(site))
        if not self._is_rejected:
            self._removed += await housekeeper.clean_up()
            if log.awaited:
                await self._give_up_awaited(log, housekeeper)
        log.delete()
        return self._removed

    def _adopt_run(self, run_id: str) -> KeyLog:
        self._runner.begin(run_id)
        assert self._runner.key_log is not None
        self._items.adopt_log(self._runner.key_log)
        return self._runner.key_log

    async def _give_up_awaited(self, log: KeyLog, housekeeper: Housekeeper) -> None:
        """Raise an error while items may still arrive. `heal` takes them as lost once the run's last write has overtaken them."""
        problem = f"`cleanup` has not seen {format_count(len(log.awaited), 'acknowledged item')}, which may still arrive"
        if self._is_set_up:  # the run has waited already, and this error is not retried
            raise NotImplementedError(problem if self._items.keys.is_late else f"{problem}, or which `list` does not show")
        if log.last_awaited in log.awaited:
            raise Indefinite(f"{problem}; try again when the application's queue is empty")
        await asyncio.sleep(STRAGGLER_WAIT_S)
        self._removed += await housekeeper.clean_up()
        if log.awaited:
            print_notices([f"note: {len(log.awaited)} of the run's items never appeared, although later ones did, so they count as lost"])
            self._items.keys.unseen.clear()
            self._removed += await housekeeper.clean_up()

    def _list_accesses(self, site: Site) -> list[Access]:
        return [self.access(node, site, scale_limit(STEP_TIMEOUT_S)) for node in site.nodes]


def _extend_timeouts(accesses: Sequence[Access]) -> list[Access]:
    timeout_s = scale_limit(STEP_TIMEOUT_S)
    return [access._replace(timeout_s=max(access.timeout_s, timeout_s)) for access in accesses]


def _list_own_ports(file: SystemFile, container: Container) -> dict[str, int]:
    """Return the container's ports by name, or {} if all nodes have the same."""
    tables = [file.ports, *(step.ports for step in file.steps)]
    if all(pattern == EVERY_NODE for table in tables for pattern in table):
        return {}
    client, *others = (select_port(table, container.service, container.name) for table in tables)
    return {"client": client or file.port, **{f"port {port}": port for port in others if port}}


def _list_covered_effects(name: str) -> set[str]:
    """Return a fault's effect. What need not survive a kill, a power cut or a partition need not survive a fault that includes one."""
    faults = load_faults()
    included = {"kill": Consequence.ENDS_PROCESS, "power": Consequence.DROPS_UNSYNCED}.get(name)
    held = [faults["hold"].effect] if name == "partition" else []
    return {faults[name].effect, *held, *(fault.effect for fault in faults.values() if included in fault.consequences)}
