"""Tests an existing Compose project, a Redis primary with two replicas and unchanged images, attached through one user-written file.

    ./dev prove compose [plain|blocked|two-networks]

Each project is tested twice in a row, and the second run must find no leftovers of the first. `blocked` drops traffic from the host to the
containers' addresses. `two-networks` puts the services on two shared networks, one of them IPv6.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from validation import TOP, Validation, run_splitbrain

TARGET = TOP / "examples" / "shop_redis.py"
FILES = {"plain": "shop-compose.yml", "blocked": "shop-compose.yml", "two-networks": "shop-two-networks.yml"}


@contextmanager
def start_project(kind: str) -> Iterator[str]:
    """Start the Compose project, yield its name, and take it down afterwards."""
    name = f"shop{kind.replace('-', '')}"
    file = TOP / "examples" / FILES[kind]
    compose = ["docker-compose", "-p", name, "-f", str(file)]
    subprocess.run([*compose, "up", "-d", "--build"], check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        yield name
    finally:
        subprocess.run([*compose, "down", "-v", "-t", "1"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


@contextmanager
def blocked_route(name: str) -> Iterator[None]:
    """Drop this host's traffic to the project's subnet, with an nft table that is removed afterwards."""
    networks = json.loads(
        subprocess.run(["docker", "network", "inspect", f"{name}_default"], capture_output=True, text=True, check=True).stdout
    )
    subnet = networks[0]["IPAM"]["Config"][0]["Subnet"]
    table = f"table inet blocked_{name} {{ chain out {{ type filter hook output priority 0; ip daddr {subnet} drop; }}; }}"
    subprocess.run(["nft", "-f", "-"], input=table, text=True, check=True)
    try:
        yield
    finally:
        subprocess.run(["nft", "delete", "table", "inet", f"blocked_{name}"], check=True)


def describe_project(name: str) -> str:
    """Return what must be the same before and after a run: each container's id, image, networks, and running and paused state."""
    ids = subprocess.run(
        ["docker", "ps", "-aq", "--filter", f"label=com.docker.compose.project={name}"], capture_output=True, text=True
    ).stdout.split()
    inspected = json.loads(subprocess.run(["docker", "inspect", *ids], capture_output=True, text=True, check=True).stdout)
    rows = [(c["Id"], c["Image"], sorted(c["NetworkSettings"]["Networks"]), c["State"]["Running"], c["State"]["Paused"]) for c in inspected]
    return json.dumps(sorted(rows))


def run_twice(kind: str) -> dict[str, object]:
    """Make two runs on one project. Each must exercise all faults and get a verdict, and the project must be unchanged."""
    runs = []
    with start_project(kind) as name:
        before = describe_project(name)
        for _ in range(2):
            arguments = f"run {TARGET} --compose {name} --workload set --nemesis partition,pause,kill --time-limit 30 --json".split()
            if kind == "blocked":
                with blocked_route(name):
                    code, output, seconds = run_splitbrain(*arguments, timeout_s=300)
            else:
                code, output, seconds = run_splitbrain(*arguments, timeout_s=300)
            line = next((text for text in output.splitlines() if text.startswith("{")), "{}")
            results = json.loads(line)
            faults = (results.get("coverage") or {}).get("faults") or {}
            runs.append(
                {
                    "exit": code,
                    "counts": results.get("counts"),
                    "exercised": {kind: facts["exercised"] for kind, facts in faults.items()},
                    "run_s": round(seconds, 1),
                    **({} if results else {"said": output.strip()[-300:]}),
                }
            )
            print(f"    {runs[-1]}", flush=True)
        untouched = describe_project(name) == before
    decided = all(run["exit"] in (0, 1) and "phantom-element" not in (run["counts"] or {}) for run in runs)
    exercised = all(all(run["exercised"].get(kind) for kind in ("partition", "pause", "kill")) for run in runs)
    return {"passed": decided and exercised and untouched, "untouched": untouched, "runs": runs}


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    validation = Validation("compose")
    for kind in [kind for kind in FILES if kind in sys.argv[1:]] or list(FILES):
        validation.run_case(kind, lambda k=kind: run_twice(k))
    assert TARGET.is_file()
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
