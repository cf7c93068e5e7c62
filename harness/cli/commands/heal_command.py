"""`splitbrain heal`: removes what killed runs left behind.

Faults are undone automatically, by a watchdog or when their time limit (lease) expires. Containers, networks and stopped services need this
command. Each cluster finds its leftovers by label. If the user names a run, a project or a place, nothing else is touched.

A command's record tells which runs and copies belong together, and which processes and temporary files are the command's. Those
processes are ended before anything else, since they may still create things.

The first pass removes only what dead runs left, and names the live ones. With --all, a second pass then ends those.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial

from splitbrain.harness.apps.recording.state.journal import list_journals
from splitbrain.harness.apps.scenarios.stores.drivers import check_drivers
from splitbrain.harness.cli.commands.heal_processes import end_children
from splitbrain.harness.cli.commands.heal_scope import Scope, read_manifests
from splitbrain.harness.clusters.attached.lasting_data import list_lasting_data
from splitbrain.harness.clusters.attached.records import list_records
from splitbrain.harness.clusters.backends.damaged_files import DAMAGE_REMAINS
from splitbrain.harness.clusters.docker.engine.context import find_engine_endpoint, is_same_engine
from splitbrain.harness.clusters.survey.admission import can_ask, is_agreed
from splitbrain.harness.clusters.url.session import describe_dead_run
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.protocols.cluster import Attach, Say, Ssh
from splitbrain.harness.core.settings.registry import list_registered
from splitbrain.harness.core.util.command_record import CommandRecord, list_command_records
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.store.resolve import load_cluster_class

Heal = Callable[[bool, Say], tuple[int, int]]  # (also live runs, print) -> the counts (removed, failed)
LIVE_RUN_LINE = re.compile(r"in progress|still running")  # in the line by which a place names a run that it skipped


def heal_command(
    include_running: bool,
    ssh: Ssh,
    pods: Attach = Attach(),  # noqa: B008
    confirmed: bool = False,
    scope: Scope | None = None,
) -> int:
    """Heal the runs of `scope`, the namespace of `pods`, the ssh hosts, or else this machine. Return 0 if nothing is left, otherwise 1."""
    healing = _Healing(ssh, pods, scope)
    needs_consent = can_ask() and not confirmed  # decided now, since closing the terminal later is no consent
    healing.end_dead_commands()
    without_driver = healing.check_drivers() if healing.is_local else set()
    in_use = [name for name in healing.places if healing.heal_place(name, everyone=False)]
    if include_running and in_use and (not needs_consent or is_agreed("End the runs in progress that are listed above?")):
        print("--all: ending the runs in progress that are listed above", flush=True)
        in_use = [name for name in in_use if healing.heal_place(name, everyone=True)]
    healing.has_live_runs = bool(in_use)
    if healing.is_local:
        healing.heal_copies(confirmed, without_driver)  # after the containers have been started again
        healing.name_url_runs()
        healing.conclude_commands()
    healing.name_lasting_data()  # last, since no later heal can change it
    return healing.report()


class _Healing:
    """The steps of one command, and what they have achieved so far."""

    def __init__(self, ssh: Ssh, pods: Attach, scope: Scope | None) -> None:
        self.places = _choose_places(ssh, pods, scope)
        self.is_local = not pods.namespace and not ssh
        self.has_live_runs = False
        self._namespace, self._scope = pods.namespace, scope
        self._printed: list[str] = []
        self._removed = 0
        self._failed: dict[str, int] = {}  # by place; a second pass replaces the count of the first
        self._has_checked_all = True
        self._unchecked_places: set[str] = set()
        self._commands = [] if not self.is_local else list_command_records() if scope is None else scope.commands
        self._dead_commands = [command for command in self._commands if not command.is_alive()]

    def end_dead_commands(self) -> None:
        """End what killed commands have left running, and remove their temporary files. Then add their runs and copies to the scope."""
        for command in self._dead_commands:
            killed, failed = end_children(command, self._log_escaped)
            removed, left = command.remove_temporary_files()
            for path in removed:
                self._log_escaped(f"removed {path}")
            for path in left:
                self._log_escaped(f"{path} could not be removed")
            self._removed += killed + len(removed)
            self._failed[str(command.folder)] = failed + len(left)
        if self._scope is not None:
            self._scope.run_ids.update(*(command.read("id") for command in self._commands))

    def conclude_commands(self) -> None:
        """Name the commands that may still create things, or have used another Engine. If nothing is left, delete the records."""
        for command in self._commands:
            run_ids = command.read("id")
            if command not in self._dead_commands and run_ids:
                self.has_live_runs = True
                if not any(LIVE_RUN_LINE.search(line) and run_id in line for line in self._printed for run_id in run_ids):
                    self._log_escaped(f"the command of {_name_runs(command)} is still running, and may create more")
        unchecked = [command for command in self._dead_commands if not self._has_checked_engines(command)]
        if not any(self._failed.values()) and not self.has_live_runs:
            for command in self._dead_commands:
                if command not in unchecked:
                    command.delete()

    def _has_checked_engines(self, command: CommandRecord) -> bool:
        """Return whether this heal has asked the command's Engine. If not, that is a failure, unless it has ended well and is not named."""
        engines = command.read("engine") if command.read("id") else set()
        if engines and "docker" not in self._unchecked_places:
            engines = {url for url in engines if not is_same_engine(url, find_engine_endpoint().url)}
        if engines and (self._scope is not None or not command.read("end")):
            for url in sorted(engines):
                self._log_escaped(f"the Engine of {_name_runs(command)} was not checked; heal again with DOCKER_HOST={url}")
            self._failed["docker"] = self._failed.get("docker") or 1
        return not engines

    def check_drivers(self) -> set[str]:
        """Name and return the runs whose data cannot be put back for lack of a driver. Their faults are healed all the same."""
        without_driver = set()
        for run_id, manifest in read_manifests().items():
            if manifest is None or not self._covers(run_id):
                continue
            try:
                check_drivers(part.kind for part in manifest.parts)
            except UsageError as error:
                without_driver.add(run_id)
                self._log_escaped(f"the data that run {run_id} has overwritten is not put back: {error.seen}")
                self._log_escaped(f"  to put it back: {error.way_out}; then run `splitbrain heal {run_id}`")
        self._failed["drivers"] = len(without_driver)
        return without_driver

    def heal_place(self, name: str, everyone: bool) -> bool:
        """Heal one place, and return whether it named a live run."""
        before = len(self._printed)
        try:
            removed, self._failed[name] = self.places[name](everyone, self._log_escaped if self._namespace else self._log)
            self._removed += removed
        except SplitbrainError as error:
            if not self.is_local:
                raise
            print(f"{name}: not checked: {error.seen}")
            is_needed = self._scope is not None and name in self._scope.clusters
            self._failed[name] = int(everyone or is_needed)
            self._has_checked_all = False
            self._unchecked_places.add(name)
        return any(map(LIVE_RUN_LINE.search, self._printed[before:]))

    def heal_copies(self, confirmed: bool, skipped: set[str]) -> None:
        """Offer to put back the data that recordings have overwritten."""
        run_ids = {folder.name for folder in list_journals() if self._covers(folder.name)} - skipped
        if not run_ids:
            return
        from splitbrain.harness.apps.recording.state.healing import heal_data

        removed, self._failed["data"] = heal_data(confirmed, self._log_escaped, run_ids)
        self._removed += removed
        if removed + self._failed["data"] < len(run_ids):
            self.has_live_runs = True

    def name_url_runs(self) -> None:
        """Name the runs by URL. Only a command with the URL heals them, because their credentials were not stored."""
        for record in list_records():
            if not self._covers(record.run_id):
                continue
            if record.is_alive:
                self.has_live_runs = True
                self._log_escaped(f"kept run {record.run_id}, which is in progress on {', '.join(record.places)}; only its URL heals it")
                continue
            self._log_escaped(describe_dead_run(record, "on a server"))
            self._has_checked_all = False
            if self._scope is not None:  # the user has asked for this very run
                self._failed[record.run_id] = 1

    def name_lasting_data(self) -> None:
        """Name the data that only the user can remove."""
        for data in list_lasting_data():
            if self._covers(data.run_id) if self.is_local else data.namespace and data.namespace == self._namespace:
                self._log_escaped(data.says)
                self._failed[data.path] = 1

    def report(self) -> int:
        """Print the summary, and return the exit code."""
        failed = sum(self._failed.values())
        if self._scope is not None:
            for line in (*self._scope.notes, *self._scope.unhealed):
                self._log_escaped(line)
            failed += len(self._scope.unhealed)
        removed = f"{format_count(self._removed, 'leftover')} removed"
        if failed:
            print(f"{removed}; {failed} could not be removed (see above)")
            return 1
        if any(DAMAGE_REMAINS in line for line in self._printed):
            left = f"only damaged files remain{self._describe_extent()}: see above"
        else:
            left = f"nothing is left{self._describe_extent()}"
        self._log_escaped(f"{removed}; {left}" if self._removed else left)
        return 0

    def _describe_extent(self) -> str:
        """Return the words that limit "nothing is left" to what was looked at."""
        if self._namespace:
            return f" of dead runs in {self._namespace}"
        where = "" if self._has_checked_all else " on the checked clusters"
        if self._scope is None:
            return " of dead runs" if self.has_live_runs and not where else where
        exception = ", except what is in progress" if self.has_live_runs else ""
        return f" of {self._scope.title}{where}{exception}"

    def _covers(self, run_id: str) -> bool:
        return self._scope is None or run_id in self._scope.run_ids

    def _log(self, line: str) -> None:
        self._printed.append(line)
        print(line, flush=True)

    def _log_escaped(self, line: str) -> None:
        self._log(escape_line(line))


def _name_runs(command: CommandRecord) -> str:
    run_ids = sorted(command.read("id"))  # those of runs and copies come first
    return f"run {run_ids[0]}" + (f" and {len(run_ids) - 1} more" if len(run_ids) > 1 else "")


def _choose_places(ssh: Ssh, pods: Attach, scope: Scope | None) -> dict[str, Heal]:
    """Return the place that the user named or, if there is none, each kind of cluster."""
    if pods.namespace:
        from splitbrain.harness.clusters.kubernetes.maintenance import heal_namespace

        return {pods.namespace: partial(heal_namespace, pods)}
    if ssh:
        from splitbrain.harness.clusters.ssh.leftovers import heal_hosts

        return {"ssh": partial(heal_hosts, ssh)}
    if scope is not None:
        return {name: partial(_heal_runs, name, scope) for name in list_registered("clusters")}
    return {name: partial(_heal_cluster, name) for name in list_registered("clusters")}


def _heal_cluster(name: str, everyone: bool, say: Say) -> tuple[int, int]:
    cluster = load_cluster_class(name)
    counts = cluster.heal_leftovers(everyone, say)
    for run in () if everyone else cluster.list_live_runs():
        say(escape_line(f"{name}: kept {run}, which is in progress; --all ends it too"))
    return counts


def _heal_runs(name: str, scope: Scope, everyone: bool, say: Say) -> tuple[int, int]:
    """Heal only the runs of the scope on one kind of cluster."""
    cluster = load_cluster_class(name)
    counts = cluster.heal_named_runs(scope.run_ids, everyone, say)
    for description in () if everyone else cluster.list_live_runs():
        if scope.run_ids.intersection(description.split()[:2]):
            say(escape_line(f"{name}: kept {description}, which is in progress; --all ends it too"))
    return counts
