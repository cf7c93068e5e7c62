"""Removes the agent pods of dead runs, for `splitbrain heal`.

Faults need no such help: they end with their agents. And a pod that is deleted first undoes whatever killed agents have left behind
(`node/init.py`), so deleting it is all there is to do.
"""

from __future__ import annotations

import time
from datetime import datetime

from splitbrain.harness.clusters.kubernetes.faults.agent_pod import CONTAINER, NAMESPACE_LABEL, RUN_LABEL, START_TIMEOUT_S
from splitbrain.harness.clusters.kubernetes.kubectl import Kubectl, KubectlError
from splitbrain.harness.clusters.kubernetes.pods import Pod
from splitbrain.harness.core.protocols.cluster import Say

DELETE_TIMEOUT_S, UNUSED_EXIT_CODE = 40.0, 3
# A pod is in use while its keeper runs, and before its programs have been unpacked.
IN_USE = (
    "import glob, os, sys\n"
    "def is_keeper(folder):\n"
    "    try:\n"
    "        same = os.readlink(folder + '/ns/mnt') == os.readlink('/proc/self/ns/mnt')\n"
    "        return same and open(folder + '/cmdline').read().endswith('node\\0keeper\\0')\n"
    "    except OSError:\n"
    "        return False\n"
    f"sys.exit(0 if not os.path.exists('/splitbrain/code') or any(map(is_keeper, glob.glob('/proc/[0-9]*'))) else {UNUSED_EXIT_CODE})"
)


def heal_leftovers(kubectl: Kubectl, agent_namespace: str, everyone: bool, say: Say, only: str = "") -> tuple[int, int]:
    """Delete the agent pods of dead runs on the user's namespace (with `everyone`: of all runs). Return the counts (removed, failed).

    `only` restricts this to one run id.
    """
    listed = kubectl.read_json("get", "pods", "-l", f"{RUN_LABEL},{NAMESPACE_LABEL}={kubectl.namespace}", namespace=agent_namespace)
    removed = failed = 0
    for pod in map(Pod, listed.get("items") or ()):
        if only and pod.labels[RUN_LABEL] != only:
            continue
        description = f"the agent pod {agent_namespace}/{pod.name} of run {pod.labels[RUN_LABEL]}"
        if not everyone and _is_in_use(kubectl, agent_namespace, pod):
            say(f"kept {description}, which is still running; --all ends its faults too")
            continue
        try:
            kubectl.run("delete", "pod", pod.name, "--ignore-not-found", namespace=agent_namespace, timeout_s=DELETE_TIMEOUT_S)
        except KubectlError as error:
            say(f"could not remove {description}: {error.seen}")
            failed += 1
        else:
            say(f"removed {description}")
            removed += 1
    return removed, failed


def _is_in_use(kubectl: Kubectl, namespace: str, pod: Pod) -> bool:
    if pod.terminating or pod.status.get("phase") in ("Succeeded", "Failed"):
        return False
    if not pod.is_running(CONTAINER):  # its run may be waiting for the image
        return time.time() - datetime.fromisoformat(pod.raw["metadata"]["creationTimestamp"]).timestamp() < START_TIMEOUT_S
    return (
        kubectl.attempt("exec", pod.name, "-c", CONTAINER, "--", "python3", "-I", "-c", IN_USE, namespace=namespace).code
        != UNUSED_EXIT_CODE
    )
