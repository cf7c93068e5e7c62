"""Any running system, described by a TOML file of HTTP requests, commands or a client program (docs/reference/system-files.md).

Runs       nothing: the system is already running
Ready      the step `ready` succeeds; without one, `read` gets a declared answer, or the client program connects
Primary    the nodes on which the step `primary` succeeds; without one, those that the client program names
Options    those that the file declares; with a client program also args
Log        the containers' output

    file.py, steps.py, placeholders.py   reading the file; options.py and client_command.py read those two keys
    described.py, with_program.py        the target, with a load of steps or of a client program
    runner.py, web.py, commands.py       carrying out a step; replies.py classifies the answer
    client.py, acknowledgements.py       the operations of the load
    items.py, listing.py, item_*.py      an application's items, by id and in a list; written_keys.py recognizes the run's own
    list_proof.py                        whether a list that lacks items is complete
    sessions.py                          the login
    preflight.py, rehearsal.py           checking the file against the cluster
    housekeeping.py, key_log.py          set-up and clean-up; saved_values.py passes on what the set-up has created
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from splitbrain.harness.core.protocols.copies import DiskRequest
from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, Promise
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings import defaults
from splitbrain.targets.program import Program
from splitbrain.targets.system_file.commands import Command
from splitbrain.targets.system_file.described import REGISTER, WRITE_ONCE, DescribedSystem
from splitbrain.targets.system_file.file import SystemFile, read_system_file
from splitbrain.targets.system_file.with_program import SystemWithProgram

HTTP_RATE, COMMAND_RATE = 50.0, 12.0  # operations a second; the final reads repeat each write once for each node
COMMAND_ROLE_PAUSE_S = 1.5
DEFAULT_MODEL = "eventual-consistency"


def build_target_class(path: Path) -> type[DescribedSystem]:
    """Return the target that a file describes. Raise UsageError for a mistake in it."""
    file = read_system_file(path.absolute())
    other_ports = {f"port {port}": port for step in file.steps for port in step.ports.values()}
    members: dict[str, Any] = {
        "file": file,
        "path": file.path,
        "name": re.sub(r"[^\w.-]+", "_", path.stem),
        "title": "a running system, described by a TOML file",
        "own_options": file.options,
        "options": {**DescribedSystem.options, **file.options},
        "ports": {"client": file.port, **other_ports} if file.port else {},
        "role_pause_s": COMMAND_ROLE_PAUSE_S if file.primary and isinstance(file.primary.action, Command) else 0.0,
        "failover_s": file.failover_s,
        "majority_outage_s": file.majority_outage_s,
        "disks": DiskRequest(tuple(file.data), tuple(file.services)),
    }
    if not file.cleanup:
        members["tidy"] = Target.tidy  # the harness recognises a target that removes nothing by this default method
    if file.client is not None:
        return type("DescribedSystem", (SystemWithProgram,), members | _describe_program_load(file))
    return type("DescribedSystem", (DescribedSystem,), members | _describe_step_load(file))


def _describe_step_load(file: SystemFile) -> dict[str, Any]:
    # Only a promise about the order of operations gives compare-and-set something to break.
    tests_cas = file.cas is not None and file.consistency not in ("", DEFAULT_MODEL)
    workloads = [WRITE_ONCE] if file.has_items else [REGISTER, WRITE_ONCE] if tests_cas else [WRITE_ONCE, REGISTER]
    if file.workload and file.workload not in workloads:
        raise file.make_error(f"its steps cannot run the workload {file.workload}", f"use {' or '.join(workloads)}, or name a `client`")
    return {
        "workloads": tuple(sorted(workloads, key=lambda name: name != file.workload)),
        "workload_options": _choose_workload_options(file),
        "rate": COMMAND_RATE if file.loads_by_command else HTTP_RATE,
        "elections": file.primary is not None,
        "promises": (_build_promise(file),),
    }


def _describe_program_load(file: SystemFile) -> dict[str, Any]:
    name = file.path.name
    says = f"{name} promises {file.consistency}"
    if not file.consistency:
        says = f"{name} has no `consistency`, so its client program is held to the workload's strongest model"
    return {
        "workloads": (file.workload,) if file.workload else (),
        "rate": defaults.RATE,
        "settle_s": Program.settle_s,
        "promises": (Promise((TRANSACTIONS, OBJECTS), file.consistency, name, says),),
    }


def _choose_workload_options(file: SystemFile) -> dict[str, dict[str, Any]]:
    if file.cas:
        return {REGISTER: {"cas": True}}
    if file.reads_whole_list:  # such reads would slow the application down
        return {WRITE_ONCE: {"reads": 0.0}}
    return {}


def _build_promise(file: SystemFile) -> Promise:
    name = file.path.name
    if file.consistency:
        return Promise(OBJECTS, file.consistency, name, f"{name} promises {file.consistency}")
    says = (
        f"{name} has no `consistency`, so stale reads are allowed, but every acknowledged write must end up on every node; "
        'consistency = "linearizable" checks more'
    )
    return Promise(OBJECTS, DEFAULT_MODEL, name, says)
