"""Finds out for `splitbrain doctor` which faults each kind of cluster supports, by starting a small cluster in a separate process.

Only trying shows whether a mechanism works: Linux kernels, capabilities and programs differ in ways that version numbers do not reveal. The
cluster's own `probe` starts a fault agent beside one idle node, and everything that it creates ends with the process.

Run as a program with a cluster's name, this module prints one line of JSON: {"mechanisms": {effect: Mechanism}} on success, else {"why":
reason, "mend": hint}.
"""

from __future__ import annotations

import asyncio
import json
import secrets
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

import msgspec

from splitbrain.harness.busy import stretch
from splitbrain.harness.clients.names import EFFECT
from splitbrain.harness.clients.side import mechanism as clients_mechanism
from splitbrain.harness.cluster import ClusterSpec
from splitbrain.harness.errors import SplitbrainError
from splitbrain.harness.plane import Mechanism
from splitbrain.harness.planes.disks import OWN_VOLUME
from splitbrain.harness.registry import find, names
from splitbrain.harness.setup import cluster_class
from splitbrain.harness.target import Node, Recipe, Target

LIMIT_S, CLEAN_UP_S = 30.0, 60.0


class Nothing(Target):
    """A target whose nodes run nothing."""

    name: ClassVar[str] = "nothing"

    def recipe(self) -> Recipe:
        return Recipe()


class Probed(NamedTuple):
    """The result of probing a cluster: its mechanisms by effect, or the reason why it has none (`why`) and a hint (`mend`)."""

    mechanisms: Mapping[str, Mechanism]
    why: str = ""
    mend: str = ""


def probe_clusters(clusters: Sequence[str]) -> dict[str, Probed]:
    """Probe all clusters concurrently, waiting at most PROBE_TIMEOUT_S for each."""
    argv = [sys.executable, "-P", "-m", "splitbrain.harness.by_hand.probing"]
    processes = {name: subprocess.Popen([*argv, name], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) for name in clusters}
    return {name: _answer(process) for name, process in processes.items()}


def _answer(process: subprocess.Popen[str]) -> Probed:
    limit_s = stretch(LIMIT_S)
    try:
        out, err = process.communicate(timeout=limit_s)
        found = json.loads(out.strip().rpartition("\n")[2])
    except subprocess.TimeoutExpired:
        process.terminate()  # lets it remove its containers, volumes and loop devices, which SIGKILL would leave behind
        try:
            process.communicate(timeout=stretch(CLEAN_UP_S))
        except subprocess.TimeoutExpired:
            process.kill()
            process.communicate()
        return Probed({}, f"it did not answer within {limit_s:g} s", "try again; splitbrain heal removes what is left")
    except ValueError:
        return Probed({}, err.strip().rpartition("\n")[2] or "it gave no answer", "see the tables above")
    if "mechanisms" not in found:
        return Probed({}, found["why"], found["mend"])
    return Probed(msgspec.convert(found["mechanisms"], dict[str, Mechanism]))


OF_TARGETS: Mapping[str, str] = {  # these depend on the target, not on the machine
    "membership": "only for targets with membership changes (such as etcd); a run says whether it works",
    "version": "only for targets with several versions (such as etcd); a run says whether it works",
}


class Row(NamedTuple):
    """A row of doctor's table. `cells` maps each cluster to (True, the mechanism's name) or (False, the reason and a hint)."""

    fault: str
    cells: Mapping[str, tuple[bool, str]]


def rows(probed: Mapping[str, Probed]) -> list[Row]:
    """Return a row for each registered fault, with its mechanism on each cluster."""
    found = []
    for name in names("faults"):
        fault = find("faults", name)
        found.append(Row(name, {cluster: _cell(answer, fault.effect) for cluster, answer in probed.items()}))
    return found


def _cell(answer: Probed, effect: str) -> tuple[bool, str]:
    if answer.why:
        return False, _sentence(answer.why, answer.mend)
    if effect in OF_TARGETS:
        return False, OF_TARGETS[effect]
    mechanism = clients_mechanism() if effect == EFFECT else answer.mechanisms.get(effect)
    if mechanism is None:
        return False, "this cluster cannot make it"
    return (True, mechanism.name) if mechanism.works else (False, _sentence(mechanism.why, mechanism.mend))


def _sentence(why: str, hint: str) -> str:
    return why + (f"; to fix it: {hint}" if hint else "")


def main(name: str) -> int:
    """Probe one cluster and print the result."""
    cls = cluster_class(name)

    def probe_and_print() -> int:
        print(json.dumps(asyncio.run(_probe(cls))), flush=True)
        return 0

    return cls.enclose(probe_and_print)


async def _probe(cls: Any) -> dict[str, Any]:
    target = Nothing({"ready_timeout": 5.0, "T": None})
    with tempfile.TemporaryDirectory(prefix="splitbrain-doctor-", ignore_cleanup_errors=True) as scratch:
        cluster = cls(
            ClusterSpec(
                target=target,
                options=target.opt,
                nodes=[Node("n1", 0)],
                run_id=secrets.token_hex(3),
                logs=Path(scratch) / "logs",
                work=Path(scratch) / "work",
                emit=lambda kind, fields: None,
                say=lambda line: None,
                offline=True,
                needs=OWN_VOLUME,
            )
        )
        probing = asyncio.ensure_future(cluster.probe())
        for number in (signal.SIGINT, signal.SIGTERM):
            asyncio.get_running_loop().add_signal_handler(number, probing.cancel)
        try:
            found = await probing
            return {"mechanisms": {effect: msgspec.to_builtins(mechanism) for effect, mechanism in found.items()}}
        except SplitbrainError as error:
            return {"why": error.seen, "mend": error.way_out}
        except asyncio.CancelledError:
            return {"why": "it was interrupted", "mend": "try again"}
        finally:
            await cluster.down()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
