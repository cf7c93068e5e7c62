"""Tests etcd, Redis with Sentinel and PostgreSQL on the Kubernetes lab with no code and no target named, three runs each.

    ./dev prove kubernetes [CASE ...] [--again]

The verdict must be the expected one, each kind of fault must have been exercised, the namespace must be as before, and no password from a
Secret may appear in the output or the run.
"""

from __future__ import annotations

import base64
import contextlib
import json
import re
import sys
import tempfile
from functools import partial
from pathlib import Path
from typing import Any

from validation import TOP, Validation, run_splitbrain, select_cases

sys.path.insert(0, str(TOP))
from testkit.kubernetes.images import AGENT
from testkit.kubernetes.lab import CONTEXT, Lab, use_lab
from testkit.kubernetes.machines import wait_until
from testkit.kubernetes.programs import LabError

KINDS = {  # name -> (system, the anomaly that must be found or "" for a valid run, options)
    "etcd-stale": ("etcd", "stale", ["-o", "reads=serializable", "--nemesis", "partition", "--time-limit", "20"]),
    "etcd-control": ("etcd", "", ["--nemesis", "partition", "--time-limit", "20"]),
    "redis": ("redis", "lost", ["--time-limit", "25"]),
    "postgres": ("postgres", "", ["--time-limit", "25"]),
}
CASES = {f"{kind}-{seed}": (*settings, seed) for kind, settings in KINDS.items() for seed in (1, 2, 3)}


def is_client_call(line: str) -> bool:
    op = json.loads(line)
    return op.get("type") == "invoke" and isinstance(op["process"], int)


def run_case(lab: Lab, system: str, anomaly: str, options: list[str], seed: int) -> dict[str, Any]:
    """Make one run, and return its figures."""
    namespace = lab.deploy(system)
    before = lab.describe_namespace(namespace)
    secrets = json.loads(lab.kubectl("-n", namespace, "get", "secrets", "-o", "json"))["items"]
    passwords = [base64.b64decode(text) for each in secrets for key, text in each["data"].items() if "password" in key.lower()]
    with tempfile.TemporaryDirectory() as store:
        where = ["--context", CONTEXT, "--namespace", namespace, "--agent-image", AGENT, "--store", store]
        code, output, seconds = run_splitbrain("run", *where, *options, "--seed", str(seed), "--quiet", env=lab.environment)
        texts = [output.encode(), *(path.read_bytes() for path in Path(store).rglob("*") if path.is_file())]
        run = Path(store, "latest")
        results = json.loads((run / "results.json").read_text()) if (run / "results.json").is_file() else {}
        operations = sum(map(is_client_call, (run / "history.jsonl").read_text().splitlines())) if results else 0
    verdict = re.search(r"^(?:INVALID|VALID|UNKNOWN) +(.*)", output, re.MULTILINE)
    summary = verdict[1] if verdict else output.strip()[-400:]
    with contextlib.suppress(LabError):
        wait_until(lambda: lab.describe_namespace(namespace) == before, "the namespace to be as before", 30)
    as_before, secret_seen = lab.describe_namespace(namespace) == before, any(each in text for each in passwords for text in texts)
    is_expected = code == 1 and anomaly in summary if anomaly else code == 0
    faults = {name: [each.get("asked"), each.get("exercised")] for name, each in results.get("coverage", {}).get("faults", {}).items()}
    faults = {name: counts for name, counts in faults.items() if counts[0]}  # a short run does not reach all episodes
    return {
        "passed": is_expected and bool(faults) and all(exercised for _, exercised in faults.values()) and as_before and not secret_seen,
        "exit": code,
        "summary": summary,
        "operations": operations,
        "faults_asked_and_exercised": faults,
        "command_to_verdict_s": round(seconds, 1),
        "as_before": as_before,
        "secret_seen": secret_seen,
    }


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    validation, names = Validation("kubernetes"), select_cases(CASES)
    with use_lab() as lab:
        for name in names:
            validation.run_case(name, partial(run_case, lab, *CASES[name]))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
