"""Finds out for `splitbrain doctor` which faults each kind of cluster supports, by starting a small cluster in a separate process.

Only trying shows whether a mechanism works: Linux kernels, capabilities and programs differ in ways that version numbers do not reveal. The
cluster's own `probe` starts a fault agent beside one idle node, and everything that it creates ends with the process.

Run as a program with a cluster's name, this module prints one line of JSON: {"mechanisms": {effect: Mechanism}} on success, else {"why":
reason, "mend": hint}.
"""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

import msgspec

from splitbrain.harness.clusters.backends.client_names import EFFECT
from splitbrain.harness.clusters.backends.disks import EFFECTS_NEEDING_VOLUME
from splitbrain.harness.clusters.clients.relay_control import client_partition_mechanism as clients_mechanism
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.cluster import Attach, ClusterSpec
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.protocols.recipe import Recipe
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.core.util.command_record import create_run_id, get_temporary_prefix
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.run.preparation.survey import (
    ProjectReport,
    can_name_in_nemesis,
)
from splitbrain.harness.store.resolve import load_cluster_class

PROBE_TIMEOUT_S, CLEANUP_TIMEOUT_S = 30.0, 60.0


class EmptyTarget(Target):
    """A target whose nodes run nothing."""

    name: ClassVar[str] = "nothing"

    def recipe(self) -> Recipe:
        return Recipe()


class ProbeResult(NamedTuple):
    """The result of probing a cluster: its mechanisms by effect, or the reason why it has none (`why`) and a hint (`mend`)."""

    mechanisms: Mapping[str, Mechanism]
    why: str = ""
    mend: str = ""


def probe_clusters(clusters: Sequence[str]) -> dict[str, ProbeResult]:
    """Probe all clusters concurrently, waiting at most PROBE_TIMEOUT_S for each."""
    argv = [sys.executable, "-P", "-m", "splitbrain.harness.cli.diagnostics.probing"]
    processes = {name: subprocess.Popen([*argv, name], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) for name in clusters}
    return {name: _read_probe_result(process) for name, process in processes.items()}


def _read_probe_result(process: subprocess.Popen[str]) -> ProbeResult:
    limit_s = scale_limit(PROBE_TIMEOUT_S)
    try:
        out, err = process.communicate(timeout=limit_s)
        answer = json.loads(out.strip().rpartition("\n")[2])
    except subprocess.TimeoutExpired:
        process.terminate()  # lets it remove its containers, volumes and loop devices, which SIGKILL would leave behind
        try:
            process.communicate(timeout=scale_limit(CLEANUP_TIMEOUT_S))
        except subprocess.TimeoutExpired:
            process.kill()
            process.communicate()
        return ProbeResult({}, f"it did not answer within {limit_s:g} s", "try again; splitbrain heal removes what is left")
    except ValueError:
        return ProbeResult({}, err.strip().rpartition("\n")[2] or "it gave no answer", "see the tables above")
    return _parse_answer(answer)


def probe_pods(attach: Attach) -> ProbeResult:
    """Probe the selected pods in this process, by attaching to them as a run does."""
    return _parse_answer(asyncio.run(_probe(load_cluster_class("kubernetes"), attach)))


def _parse_answer(answer: Mapping[str, Any]) -> ProbeResult:
    if "mechanisms" not in answer:
        return ProbeResult({}, answer["why"], answer["mend"])
    return ProbeResult(msgspec.convert(answer["mechanisms"], dict[str, Mechanism]))


TARGET_DEPENDENT_EFFECTS: Mapping[str, str] = {  # these depend on the target, not on the machine
    "address": "only in a copy of a Compose project, on Docker; a run shows whether it works",
    "host-restart": "only on a copy of a Compose project: --compose FILE",
    "process-crash": "only for containers with a restart policy; a run shows whether it works",
    "membership": "only for targets with membership changes (such as etcd); a run shows whether it works",
    "log_recycling": "only for targets that can recycle their log (PostgreSQL, Redis); a run shows whether it works",
    "recreation": "only on a copy of a Compose project: --compose FILE",
    "version": "only for targets with several versions (such as etcd); a run shows whether it works",
}


class FaultSupportRow(NamedTuple):
    """A row of doctor's table. `cells` maps each cluster to (True, the mechanism's name) or (False, the reason and a hint)."""

    fault: str
    cells: Mapping[str, tuple[bool, str]]


def build_support_rows(probed: Mapping[str, ProbeResult]) -> list[FaultSupportRow]:
    """Return a row for each registered fault, with its mechanism on each cluster."""
    rows = []
    for name in list_registered("faults"):
        fault = find("faults", name)
        rows.append(FaultSupportRow(name, {cluster: _build_cell(answer, fault.effect) for cluster, answer in probed.items()}))
    return rows


def _build_cell(answer: ProbeResult, effect: str) -> tuple[bool, str]:
    if answer.why:
        return False, _format_reason(answer.why, answer.mend)
    if effect in TARGET_DEPENDENT_EFFECTS:
        return False, TARGET_DEPENDENT_EFFECTS[effect]
    mechanism = clients_mechanism() if effect == EFFECT else answer.mechanisms.get(effect)
    if mechanism is None:
        return False, "not supported by this cluster"
    return (True, mechanism.name) if mechanism.works else (False, _format_reason(mechanism.why, mechanism.mend))


def _format_reason(why: str, hint: str) -> str:
    return why + (f"; to fix it: {hint}" if hint else "")


def main(name: str) -> int:
    """Probe one cluster and print the result."""
    cls = load_cluster_class(name)

    def probe_and_print() -> int:
        print(json.dumps(asyncio.run(_probe(cls, Attach()))), flush=True)
        return 0

    return cls.enclose(probe_and_print)


async def _probe(cls: Any, attach: Attach) -> dict[str, Any]:
    target = EmptyTarget({"ready_timeout": 5.0, "T": None})
    with tempfile.TemporaryDirectory(prefix=get_temporary_prefix(), ignore_cleanup_errors=True) as scratch:
        cluster = cls(
            ClusterSpec(
                target=target,
                options=target.opt,
                nodes=[Node("n1", 0)],
                run_id=create_run_id(),
                logs=Path(scratch) / "logs",
                work=Path(scratch) / "work",
                emit=lambda event: None,
                say=lambda line: None,
                attach=attach,
                offline=True,
                needs=EFFECTS_NEEDING_VOLUME,
            )
        )
        probing = asyncio.ensure_future(cluster.probe())
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, probing.cancel)
        if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # `nohup`
            asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, probing.cancel)
        try:
            mechanisms = await probing
            return {"mechanisms": {effect: msgspec.to_builtins(mechanism) for effect, mechanism in mechanisms.items()}}
        except SplitbrainError as error:
            return {"why": error.seen, "mend": error.way_out}
        except asyncio.CancelledError:
            return {"why": "it was interrupted", "mend": "try again"}
        finally:
            await cluster.down()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))


def probe_possible_faults(project: ProjectReport, copy: Copy | None = None) -> None:
    """Find out which faults this Docker Engine supports by trying them on a node of our own, and add the result to the report."""
    probed = probe_clusters(["docker"])
    project.not_tried = probed["docker"].why
    possible = [row.fault for row in build_support_rows(probed) if row.cells["docker"][0]]
    if copy is not None:
        lacking = frozenset() if copy.disks.get("works") else EFFECTS_NEEDING_VOLUME
        needing_schedule = {"command", "version", "membership", "maintenance", "log_recycling"}
        project.possible = [name for name in possible if find("faults", name).effect not in lacking | needing_schedule]
        return
    # The probe's node has a disk of its own, so it shows nothing about the user's disks.
    project.possible = [
        name for name in possible if can_name_in_nemesis(name) and find("faults", name).effect not in EFFECTS_NEEDING_VOLUME
    ]
