"""Finds and removes the leftovers of dead runs. `splitbrain heal` runs this script on an ssh host as root.

Supervisors and agents clean up when their connections end, but not if they were killed. There is no separate undo log for that case.
Instead, everything that a run leaves carries its id: its directory (/var/tmp/splitbrain-ID), its nftables table (splitbrain_ID), and the
environment of its processes (SPLITBRAIN_RUN=ID). For each id found, the script kills the service, has the fault agent undo the faults, and
removes the directory. A run whose supervisor or agent is alive is skipped, except with `all`.

A name alone proves nothing. A directory must also hold the agent, which every release copies first. A process must also belong to such a
directory, since runs on this host's own Docker Engine or local cluster set the same variable.

It needs only the standard library of Python 3.9, once `scripts.py` has packed it.

    sweep.py AGENT_ARCHIVE [all]   prints {"removed": [messages], "left": [messages], "living": [run ids]}
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time

from splitbrain.harness.core.util.procfs import all_pids, read_command, read_environment, read_stat

RUNS_FOLDER, RUN_ID = "/var/tmp", "[0-9a-f]{6}"
RUN_ENV_VAR = "SPLITBRAIN_RUN"
STARTUP_GRACE_S = 60.0  # a newer directory without a supervisor may belong to a run that is starting
EXIT_TIMEOUT_S = 5.0


def processes_by_run() -> dict[str, dict[str, list[int]]]:
    """Return run id -> {"services": pids with that id in their environment, "agents": pids of its agents and supervisors}."""
    by_run: dict[str, dict[str, list[int]]] = {}
    for pid in all_pids():
        if pid == os.getpid():
            continue
        for run, kind in _runs_of_process(pid):
            by_run.setdefault(run, {"services": [], "agents": []})[kind].append(pid)
    return by_run


def _runs_of_process(pid: int) -> list[tuple[str, str]]:
    """Return (run id, "agents" or "services") for each run that a live process belongs to."""
    try:
        run_id, words, stat = read_environment(pid).get(RUN_ENV_VAR, ""), read_command(pid), read_stat(pid)
    except OSError:
        return []
    if stat is None or not stat.is_alive:
        return []
    # Agents and supervisors (copied as keeper.py) have the run's directory in their command line.
    script_matches = [re.fullmatch(rf"{RUNS_FOLDER}/splitbrain-({RUN_ID})/(?:agent\.zip|keeper\.py)", word) for word in words]
    agents = [(match[1], "agents") for match in script_matches if match]
    return agents or ([(run_id, "services")] if _is_service_of(run_id, pid) else [])


def _is_service_of(run: str, pid: int) -> bool:
    if not re.fullmatch(RUN_ID, run):
        return False
    try:  # its working directory still shows it after the run's directory was removed
        return has_directory(run) or os.readlink(f"/proc/{pid}/cwd").startswith(f"{RUNS_FOLDER}/splitbrain-{run}/")
    except OSError:
        return False


def has_directory(run: str) -> bool:
    """Return True if the directory with this id exists, and a run has made it."""
    directory = f"{RUNS_FOLDER}/splitbrain-{run}"
    return not os.path.islink(directory) and os.path.isfile(f"{directory}/agent.zip")


def run_nft(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run nft. A host without it has no tables, so it fails without output there."""
    nft = shutil.which("nft", path=f"{os.environ.get('PATH', '')}:/usr/sbin:/sbin")
    if nft is None:
        return subprocess.CompletedProcess(arguments, 127, "", "")
    return subprocess.run([nft, *arguments], capture_output=True, text=True, timeout=10)


def runs_with_leftovers() -> set[str]:
    """Return the ids of the runs that left a directory or an nftables table."""
    named = [match[1] for name in os.listdir(RUNS_FOLDER) if (match := re.fullmatch(f"splitbrain-({RUN_ID})", name))]
    # Skip bridge tables: they belong to runs on this host's Docker Engine, whose agents this script does not see.
    table = rf"^table (?:inet|netdev) splitbrain_((?:doctor)?{RUN_ID})(?:_[a-z]+)?$"
    return {*filter(has_directory, named), *re.findall(table, run_nft("list", "tables").stdout, re.MULTILINE)}


def is_starting(run: str) -> bool:
    """Return True if the run has a new directory but no supervisor yet, and so may be starting."""
    try:
        return (
            not os.path.exists(f"{RUNS_FOLDER}/splitbrain-{run}/keeper")
            and time.time() - os.stat(f"{RUNS_FOLDER}/splitbrain-{run}").st_mtime < STARTUP_GRACE_S
        )
    except OSError:
        return False


def signal_and_wait(pids: list[int], signal_number: int) -> None:
    """Send a signal, and wait until the processes are gone."""
    for pid in pids:
        try:
            os.kill(pid, signal_number)
        except ProcessLookupError:
            pass
    deadline = time.monotonic() + EXIT_TIMEOUT_S
    while any(os.path.exists(f"/proc/{pid}") for pid in pids) and time.monotonic() < deadline:
        time.sleep(0.01)


def sweep(run: str, processes: dict[str, list[int]], archive: str) -> tuple[list[str], list[str]]:
    """Remove the leftovers of one run. Return messages about what was removed and what is left."""
    removed: list[str] = []
    left: list[str] = []
    signal_and_wait(processes["agents"], signal.SIGTERM)  # alive only with `all`; they heal before they exit
    if processes["services"]:
        signal_and_wait(processes["services"], signal.SIGKILL)
        survivors = [pid for pid in processes["services"] if _runs_of_process(pid)]
        removed += [f"process {pid} of its service" for pid in processes["services"] if pid not in survivors]
        left += [f"process {pid} could not be killed" for pid in survivors]
    result = subprocess.run([sys.executable, "-I", archive, "heal", run], capture_output=True, text=True, timeout=60)
    try:
        answer = json.loads(result.stdout)
        removed, left = removed + answer["removed"], left + answer["left"]
    except ValueError:
        left.append(f"the fault agent could not check for leftover faults: {result.stderr.strip()[-200:]}")
    firewall = f"splitbrain_{run}_ports"
    if run_nft("list", "table", "inet", firewall).returncode == 0:
        (left if run_nft("delete", "table", "inet", firewall).returncode else removed).append(f"the table {firewall}")
    # The directory goes last, when no process or fault uses it any more.
    directory = f"{RUNS_FOLDER}/splitbrain-{run}"
    if has_directory(run):
        shutil.rmtree(directory, ignore_errors=True)
        (left if os.path.exists(directory) else removed).append(f"the directory {directory}")
    return removed, left


def main(archive: str, everyone: bool) -> int:
    """Clean up, and print what was done."""
    processes = processes_by_run()
    no_processes: dict[str, list[int]] = {"services": [], "agents": []}
    removed: list[str] = []
    left: list[str] = []
    living: list[str] = []
    for run in sorted(runs_with_leftovers() | set(processes)):
        if not everyone and (processes.get(run, no_processes)["agents"] or is_starting(run)):
            living.append(run)
            continue
        gone, remaining = sweep(run, processes.get(run, no_processes), archive)
        removed += [f"run {run}: {message}" for message in gone]
        left += [f"run {run}: {message}" for message in remaining]
    print(json.dumps({"removed": removed, "left": left, "living": living}))
    return 1 if left else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], sys.argv[2:] == ["all"]))
