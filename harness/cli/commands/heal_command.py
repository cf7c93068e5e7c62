"""`splitbrain heal`: removes what killed runs left behind.

Faults are undone automatically, by a watchdog or when their time limit (lease) expires. Containers, networks and stopped services need this
command. Each cluster finds its leftovers by label. If the user names a place, nothing else is touched.

The first pass removes only what dead runs left, and names the live ones. With --all, a second pass then ends those.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial

from splitbrain.harness.clusters.admission import can_ask, is_agreed
from splitbrain.harness.clusters.attached.records import list_records
from splitbrain.harness.clusters.backends.damaged_files import DAMAGE_REMAINS
from splitbrain.harness.clusters.url.session import describe_dead_run
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.cluster import Attach, Say, Ssh
from splitbrain.harness.core.registry import list_registered
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.recording.state.journal import list_journals
from splitbrain.harness.store.resolve import load_cluster_class

Heal = Callable[[bool, Say], tuple[int, int]]  # (also live runs, print) -> the counts (removed, failed)
LIVE_RUN_LINE = re.compile(r"in progress|still running")  # in the line by which a place names a run that it skipped


def heal_command(include_running: bool, ssh: Ssh, pods: Attach = Attach(), confirmed: bool = False) -> int:  # noqa: B008
    """Heal the namespace of `pods`, or the ssh hosts, or else this machine's clusters. Return 0 if nothing is left, otherwise 1."""
    places, printed = _choose_places(ssh, pods), list[str]()
    counts: dict[str, tuple[int, int]] = {}
    is_local = not pods.namespace and not ssh
    scope_note = f" of dead runs in {pods.namespace}" if pods.namespace else ""

    def log(line: str) -> None:
        printed.append(line)
        print(escape_line(line) if pods.namespace else line, flush=True)

    def heal(name: str, everyone: bool) -> bool:
        """Heal one place, and return whether it named a live run."""
        nonlocal scope_note
        before = len(printed)
        try:
            removed, failed = places[name](everyone, log)
        except SplitbrainError as error:
            if not is_local:
                raise
            print(f"{name}: not checked: {error.seen}")
            removed, failed, scope_note = 0, int(everyone), " on the checked clusters"
        counts[name] = counts.get(name, (0, 0))[0] + removed, failed
        return any(map(LIVE_RUN_LINE.search, printed[before:]))

    in_use = [name for name in places if heal(name, everyone=False)]
    if include_running and in_use and (confirmed or not can_ask() or is_agreed("End the runs in progress that are listed above?")):
        print("--all: ending the runs in progress that are listed above", flush=True)
        in_use = [name for name in in_use if heal(name, everyone=True)]
    if is_local and any(list_journals()):  # after the containers have been started again
        from splitbrain.harness.recording.state.healing import heal_data

        counts["data"] = heal_data(confirmed, lambda line: log(escape_line(line)))
        in_use += ["data"] * (sum(1 for _ in list_journals()) > counts["data"][1])
    for record in list_records() if is_local else ():
        if record.is_alive:
            in_use.append(record.run_id)
            print(escape_line(f"kept run {record.run_id}, which is in progress on {', '.join(record.places)}; only its URL heals it"))
        else:  # its credentials were not stored
            print(escape_line(describe_dead_run(record, "on a server")))
            scope_note = " on the checked clusters"
    removed, failed = (sum(each[at] for each in counts.values()) for at in (0, 1))
    if failed:
        print(f"{format_count(removed, 'leftover')} removed; {failed} could not be removed (see above)")
        return 1
    scope_note += " of dead runs" if in_use and not scope_note else ""
    is_damaged = any(DAMAGE_REMAINS in line for line in printed)
    left = f"only damaged files remain{scope_note}: see above" if is_damaged else f"nothing is left{scope_note}"
    print((f"{format_count(removed, 'leftover')} removed; " if removed else "") + left)
    return 0


def _choose_places(ssh: Ssh, pods: Attach) -> dict[str, Heal]:
    """Return the place that the user named or, if there is none, each kind of cluster."""
    if pods.namespace:
        from splitbrain.harness.clusters.kubernetes.maintenance import heal_namespace

        return {pods.namespace: partial(heal_namespace, pods)}
    if ssh:
        from splitbrain.harness.clusters.ssh.leftovers import heal_hosts

        return {"ssh": partial(heal_hosts, ssh)}
    return {name: partial(_heal_cluster, name) for name in list_registered("clusters")}


def _heal_cluster(name: str, everyone: bool, say: Say) -> tuple[int, int]:
    cluster = load_cluster_class(name)
    counts = cluster.heal_leftovers(everyone, say)
    for run in () if everyone else cluster.list_live_runs():
        say(escape_line(f"{name}: kept {run}, which is in progress; --all ends it too"))
    return counts
