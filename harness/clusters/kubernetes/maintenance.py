"""What works on pods without a run: the checks of `splitbrain doctor`, the clean-up of `splitbrain heal`, and sessions without faults."""

from __future__ import annotations

import asyncio
import contextlib
import shlex
from collections.abc import AsyncIterator, Callable
from functools import partial

import msgspec

from splitbrain.harness.clusters.attached.records import Record, delete_record, list_records
from splitbrain.harness.clusters.attached.run_data import WROTE_LABEL, cleanup_label, data_prefix, remove_recorded_data, remove_run_data
from splitbrain.harness.clusters.kubernetes.faults.leftovers import heal_leftovers
from splitbrain.harness.clusters.kubernetes.guards import check_rights, choose_agent_namespace
from splitbrain.harness.clusters.kubernetes.kubectl import Kubectl, KubectlError
from splitbrain.harness.clusters.kubernetes.project import open_target_pods
from splitbrain.harness.clusters.kubernetes.record import RECORDS_FOLDER, NamespaceLock, RunRecord
from splitbrain.harness.clusters.kubernetes.selection import (
    ALLOW_LABEL,
    OtherOriginError,
    check_label,
    connect,
    find_server,
    open_namespace,
    select_pods,
)
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.protocols.cluster import Attach, Diagnosis, Say
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.formatting import format_count, format_name_list


def diagnose_namespace(attach: Attach) -> list[Diagnosis]:
    """Return the lines of `splitbrain doctor`. Raise SetupError or UsageError if the namespace cannot even be read."""
    agent_namespace, namespace = choose_agent_namespace(attach), open_namespace(attach)

    def diagnose(what: str, check: Callable[[], str | None], success: str = "") -> Diagnosis:
        try:
            return Diagnosis(what, True, check() or success)
        except SplitbrainError as error:
            return Diagnosis(what, False, error.seen, error.way_out)

    return [
        Diagnosis("namespace", True, f"{attach.namespace} on {namespace.server}"),
        diagnose("label", lambda: check_label(namespace), f"{ALLOW_LABEL}=true"),
        diagnose("permissions", lambda: check_rights(attach.context, attach.namespace, agent_namespace), "all that a run needs"),
        diagnose("pods", lambda: format_name_list([node.label for node in select_pods(namespace.kubectl, attach).nodes])),
    ]


def find_user(kubectl: Kubectl) -> str:
    """Return the name under which the server knows the user, or "" if it does not tell."""
    done = kubectl.attempt("auth", "whoami", "-o", "jsonpath={.status.userInfo.username}")
    return "" if done.code else done.stdout.strip()


def heal_namespace(attach: Attach, everyone: bool, say: Say, only: str = "") -> tuple[int, int]:
    """Remove the agent pods, the lock and the data of dead runs (with `everyone`: of all runs). Return the counts (removed, failed).

    `only` restricts this to one run id.
    """
    kubectl, agent_namespace = connect(attach), choose_agent_namespace(attach)
    lock = NamespaceLock(kubectl, agent_namespace)
    held = lock.read()
    if held and only and held["data"].get("run") != only:
        held = {}  # the lock is another run's
    is_in_use = bool(held) and not everyone and lock.is_alive(held)
    removed, failed = heal_leftovers(kubectl, agent_namespace, everyone, say, only)
    if is_in_use:
        say(f"run {held['data'].get('run')} is in progress in {attach.namespace} and is skipped; --all heals it too")
    elif held and not failed:
        lock.delete()
        say(f"removed the lock of run {held['data'].get('run')} on {attach.namespace}")
        removed += 1
    for record in list_records(RECORDS_FOLDER):
        if only and record.run_id != only:
            continue
        stored = _read_attach(record)
        if (stored.context, stored.namespace) != (attach.context, attach.namespace):
            continue
        if record.is_alive and not everyone:
            if not is_in_use or held["data"].get("run") != record.run_id:  # it has no lock, since it injects no faults
                say(f"run {record.run_id} is in progress in {attach.namespace} and is skipped; --all heals it too")
        else:
            is_removed = _remove_data(record, stored, say)
            failed += not is_removed
            if is_removed and not failed:
                delete_record(record.run_id, RECORDS_FOLDER)
    return removed, failed


def heal_recorded_runs(everyone: bool, say: Say, run_id: str = "") -> tuple[int, int]:
    """Heal the namespaces of this machine's dead runs, or that of one run. At the end, raise an error if one could not be reached."""
    removed = failed = 0
    errors: list[SplitbrainError] = []
    for record in list_records(RECORDS_FOLDER):  # lazily, because healing a namespace deletes all its records
        if (record.is_alive and not everyone) or run_id not in ("", record.run_id):
            continue
        attach = _read_attach(record)
        try:
            newly_removed, newly_failed = heal_namespace(attach, everyone, say, run_id)
        except SplitbrainError as error:
            if _is_gone(attach, error):
                delete_record(record.run_id, RECORDS_FOLDER)
            else:
                errors.append(SetupError(f"run {record.run_id} in the namespace {attach.namespace}: {error.seen}", way_out=error.way_out))
            continue
        removed, failed = removed + newly_removed, failed + newly_failed
    if errors and not failed:
        raise errors[0]
    return removed, failed + len(errors)


def list_live_runs() -> list[str]:
    """Describe this machine's runs in progress on pods, from their records. No cluster is contacted."""
    live = [(record.run_id, _read_attach(record)) for record in list_records(RECORDS_FOLDER) if record.is_alive]
    return [f"run {run_id} in the namespace {attach.namespace} of {attach.context}" for run_id, attach in live]


def _read_attach(record: Record) -> Attach:
    return msgspec.convert(record.details["attach"], Attach)


def _is_gone(attach: Attach, error: SplitbrainError) -> bool:
    """Return whether the error shows that the run's namespace was deleted, and with it the run's data."""
    is_missing = isinstance(error, OtherOriginError) or (isinstance(error, KubectlError) and error.reason == "NotFound")
    return is_missing and find_server(attach.context) == attach.origin[0]


def _remove_data(record: Record, attach: Attach, say: Say) -> bool:
    """Remove a killed run's data as its record describes. Return whether none is left."""
    if WROTE_LABEL not in record.details["wrote"]:
        return True
    try:
        removed, left = remove_recorded_data(record.details["wrote"][WROTE_LABEL], record.run_id, partial(open_target_pods, attach))
    except SplitbrainError as error:
        removed, left = 0, "" if _is_gone(attach, error) else f"the run's data ({data_prefix(record.run_id)}…) is still there: {error.seen}"
        if left and error.way_out:
            left += f" (hint: {error.way_out})"
    if left:
        say(f"{left}; to leave the data and forget this run: rm {shlex.quote(record.path)}")
    elif removed:
        say(f"removed {format_count(removed, 'object')} that run {record.run_id} had written in {attach.namespace}")
    return not left


@contextlib.asynccontextmanager
async def open_pod_session(attach: Attach, target: Target, run_id: str) -> AsyncIterator[ClientSite]:
    """Yield a site for a command that writes test data but injects no faults. Remove the data afterwards, or raise SetupError."""
    namespace = await asyncio.to_thread(open_namespace, attach)
    attach = msgspec.structs.replace(attach, origin=(namespace.server, namespace.uid))
    async with open_target_pods(attach, target) as site:
        site.run_id = run_id
        await target.preflight(site)
        record = RunRecord(attach, run_id, cleanup_label(target, run_id, keep=False))
        try:
            yield site
        finally:
            left = (await remove_run_data(target, site, run_id))[1]
            record.release(keep=bool(left))
            if left:
                raise SetupError(left, "everything else is unchanged", f"when the system answers again, run `splitbrain heal {run_id}`")
