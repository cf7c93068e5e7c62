"""Checks that attached runs with faults on a busy machine give no wrong verdict, do not crash, and leave nothing behind.

    ./dev prove busy [CASE]... [--burners=24]

It makes ten runs on five Compose projects while busy loops load all cores. Two thirds of the loops compete with Splitbrain; the others run
in a container and compete with the nodes and the fault agent. The projects are tested in parallel, each project's runs one after the other.

A control must not be INVALID. A risky setting must be INVALID with its anomaly, UNKNOWN, or VALID with a list of what was not exercised.
"""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from validation import TOP, Validation, read_int_option, run_splitbrain, select_cases

from splitbrain.harness.clusters.docker.engine import LABEL, Engine, is_owner_alive
from splitbrain.harness.clusters.docker.images import BASE
from splitbrain.harness.testing.compose import ComposeProjects

MIN_LOAD, READY_S, RUN_LIMIT_S = 20, 120.0, 900.0
SPIN = "while :; do :; done"
EXIT_CODES = {True: 0, False: 1, "unknown": 2}
FORBIDDEN_ANOMALIES = {"not-recovered", "unexpected-exit"}  # no case may report these


class Case(NamedTuple):
    """One run. An invalid verdict must include one of the anomalies in `finds`, which is empty for a control."""

    project: str
    arguments: str
    finds: tuple[str, ...] = ()


PROJECTS = {  # name -> compose file, variables
    "etcd": ("bench/projects/etcd/docker-compose.yml", {}),
    "postgres": ("bench/projects/postgres/docker-compose.yml", {}),
    "redis": ("bench/projects/redis/docker-compose.yml", {}),
    "guests": ("examples/guests/compose.yaml", {"CATCH_UP": "yes"}),
    "forgetful": ("examples/guests/compose.yaml", {"CATCH_UP": "no"}),
}
GUESTS = "examples/guests/target.py --consistency eventual --time-limit 15"
ETCD = "--time-limit 20 --interval 8 --op-timeout 6"  # its login hashes a password, which takes seconds under this load
CASES = {
    "etcd-partition": Case("etcd", f"{ETCD} --nemesis partition"),
    "etcd-kill": Case("etcd", f"{ETCD} --nemesis kill"),
    "etcd-stale-reads": Case("etcd", f"{ETCD} --nemesis partition -o reads=serializable", ("stale-read", "nonlinearizable")),
    "postgres-pause": Case("postgres", "--nemesis partition,pause --time-limit 15"),
    "postgres-kill": Case("postgres", "--nemesis kill -o isolation=serializable --time-limit 15"),
    "postgres-read-committed": Case(
        "postgres", "--nemesis pause --consistency serializable --time-limit 15", ("lost-update", "G-single-item", "G2-item")
    ),
    "redis-failover": Case("redis", "--time-limit 30", ("lost-write",)),
    "guests-partition": Case("guests", f"{GUESTS} --nemesis partition"),
    "guests-kill": Case("guests", f"{GUESTS} --nemesis kill"),
    "guests-no-catch-up": Case("forgetful", f"{GUESTS} --nemesis partition", ("lost-write", "diverged")),
}


@contextlib.contextmanager
def burn_cpus(burners: int) -> Iterator[list[tuple[float, int]]]:
    """Keep the cores busy, and yield a growing list of samples (time, runnable processes)."""
    inside, samples, stop = burners // 3, [], threading.Event()

    def sample() -> None:
        while not stop.wait(1.0):
            samples.append((time.monotonic(), int(Path("/proc/loadavg").read_text().split()[3].partition("/")[0])))

    # Each group ends when its stdin closes, so it does not outlive this process, however that ends.
    script = f'for i in $(seq "$0"); do {SPIN} & pids="$pids $!"; done; trap "" INT; cat >/dev/null; kill $pids'
    container = ["docker", "run", "--rm", "-i", "--sig-proxy=false", "--network", "none", BASE]
    with contextlib.ExitStack() as stack:
        for prefix, count in (([], burners - inside), (container, inside)):
            stack.enter_context(subprocess.Popen([*prefix, "sh", "-c", script, str(count)], stdin=subprocess.PIPE))
        threading.Thread(target=sample, daemon=True).start()
        stack.callback(stop.set)
        yield samples


def list_leftovers() -> set[str]:
    """Return Splitbrain's containers, networks and volumes whose owning process has exited."""
    with contextlib.closing(Engine()) as engine:
        wanted = {"label": [f"{LABEL}=1"]}
        resources = [*engine.api.containers(all=True, filters=wanted), *engine.api.networks(filters=wanted)]
        resources += engine.api.volumes(filters=wanted)["Volumes"] or ()
    return {each.get("Name") or each["Names"][0] for each in resources if not is_owner_alive(each["Labels"])}


def list_running(project: str) -> set[str]:
    """Return the names of the project's running containers."""
    with contextlib.closing(Engine()) as engine:
        found = engine.api.containers(filters={"label": [f"com.docker.compose.project={project}"], "status": ["running"]})
    return {each["Names"][0] for each in found}


def bring_up(projects: ComposeProjects, name: str) -> str:
    """Start a project, wait until it can be tested, and return its Compose name."""
    file, variables = PROJECTS[name]
    os.environ.update(variables)
    project, deadline = projects.up(TOP / file), time.monotonic() + READY_S
    while file.startswith("bench") and run_splitbrain("look", "--compose", project)[0] and time.monotonic() < deadline:
        time.sleep(1)
    return project


def run_case(case: Case, project: str, store: str, samples: list[tuple[float, int]], old: set[str]) -> dict[str, Any]:
    """Make one run, and return its figures. `old` holds the leftovers from before this validation, which are ignored."""
    running, start = list_running(project), time.monotonic()
    words = [*shlex.split(case.arguments), "--compose", project, "--store", store, "--seed", "7", "--json", "--no-html"]
    code, output, _ = run_splitbrain("run", *words, timeout_s=RUN_LIMIT_S)
    results = json.loads(next((line for line in output.splitlines() if line.startswith("{")), "{}"))
    valid, counts = results.get("valid"), results.get("counts") or {}
    gaps = (results.get("coverage") or {}).get("not_exercised") or []
    if valid is False:
        allowed = bool(set(case.finds) & set(counts)) and not FORBIDDEN_ANOMALIES & set(counts)
    else:
        allowed = valid == "unknown" or not case.finds or bool(gaps)
    crashed = code != EXIT_CODES.get(valid) or "Traceback" in output or "the run was cut short" in output
    left = [*sorted(list_leftovers() - old), *(f"{name} is down" for name in running - list_running(project))]
    left += results.get("left_behind") or []
    load = round(statistics.fmean([count for at, count in samples if at >= start] or [0]), 1)
    return {
        "passed": allowed and not crashed and not left and load > MIN_LOAD,
        "kind": "risky" if case.finds else "control",
        "valid": valid,
        "counts": counts,
        "reason": results.get("reason", "") if valid == "unknown" else "",
        "not_exercised": gaps,
        "load": load,
        "left": left,
        **({"said": output.strip()[-600:]} if crashed else {}),
    }


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the projects are taken down
    validation, chosen, burners = Validation("busy"), select_cases(CASES), read_int_option("burners", 24)
    if run_splitbrain("prepare", "quorum_store", "--cluster", "docker")[0]:
        sys.exit("the fault agent's image could not be built; `splitbrain doctor` says why")
    old, up = list_leftovers(), {}
    (TOP / "store").mkdir(exist_ok=True)
    store = tempfile.mkdtemp(prefix="busy-", dir=TOP / "store")
    with contextlib.ExitStack() as stack:
        for name in dict.fromkeys(CASES[each].project for each in chosen):
            stack.callback((projects := ComposeProjects()).down)
            up[name] = bring_up(projects, name)

        def run_project(name: str) -> None:
            for each in chosen:
                if CASES[each].project == name:
                    validation.run_case(each, partial(run_case, CASES[each], up[name], f"{store}/{name}", samples, old))

        with burn_cpus(burners) as samples, ThreadPoolExecutor(len(up)) as pool:
            list(pool.map(run_project, up))
    print(f"the runs are in {store}")
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
