"""Which effects pods support beyond the fault agent's own, and why the others cannot be made there."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.clusters.kubernetes.faults.restarts import explain_no_replacement
from splitbrain.harness.clusters.kubernetes.pods import Pod
from splitbrain.harness.core.events.faults import Mechanism

_NO_OWN_DISK = "it needs a disk of the run's own, but a pod's volumes belong to the cluster and may be shared"
UNSUPPORTED_EFFECTS = {
    "disk:power": _NO_OWN_DISK,
    "disk:eio": _NO_OWN_DISK,
    "disk:full": _NO_OWN_DISK,
    "disk:slow": "it needs to write to the node's control groups, which the agent pod does not mount",
    "disk:damage": "damage to a persistent volume cannot be undone, and other pods may use the volume",
    "shape:hold": "it queues frames on a bridge that all nodes share, and pods have none",
    "host-restart": "it plays Docker's restart policies, and pods have none",
    "process-crash": "it plays Docker's restart policies; in a pod, use kill",
    "clock:real": "it would set the clock of the Kubernetes node, which all its pods share; remove real = true",
    "log_recycling": "it could cost a replica its log for good",
    "address": "Kubernetes chooses the addresses of pods; `delete` usually gives a new one",
    "recreation": "it takes a Compose project down, and pods have none",
    "version": "it would change the workload's image, and the user's workloads stay as they are",
    "membership": "it would change the workload's members, and the user's workloads stay as they are",
}


def list_mechanisms(pods: Sequence[Pod]) -> list[Mechanism]:
    """Return the mechanisms of killing and deleting these pods."""
    reasons = [explain_no_replacement(pod) for pod in pods]
    deletion = Mechanism("delete", works=False, why=reasons[0]) if all(reasons) else Mechanism("delete", "kubectl delete pod")
    return [Mechanism("process", "signals from the agent pod; ptrace delays the kubelet's restart"), deletion]
