"""Turns what Kubernetes does to the pods under test into events of the run, and decides who is to blame for an exit.

kubernetes       {"node", "reason", "says"}: a failed probe, a restart, a back-off, a new pod; the report shows these on its time axis
data-discarded   {"node", "says"}: the node lost its files, so later anomalies prove nothing (`harness/check/rules/discarded_data.py`)
exit-by-others   the kubelet or a controller ended the container, which is not a finding
unexpected-exit  the container ended by itself
"""

from __future__ import annotations

import signal
from collections.abc import Collection

from splitbrain.harness.clusters.kubernetes.faults.restarts import explain_data_loss, get_container_id, get_container_spec, read_back_off
from splitbrain.harness.clusters.kubernetes.pods import JsonObject, Pod
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.cluster import KubernetesReacted, RestartedUnasked
from splitbrain.harness.core.events.exits import DataDiscarded, ExitApart, ExitByOthers, UnexpectedExit
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util.node_labels import LAST_OUTPUT_MARKER

MAX_MESSAGE_CHARS = 300
STOPPED_CODES = (0, 128 + signal.SIGTERM, 128 + signal.SIGKILL)  # the usual exit codes of a container that the kubelet has stopped
NOTABLE_REASONS = ("Killing", "Preempted", "TaintManagerEviction")  # besides all warnings


class PodReactions:
    """Reports Kubernetes' reactions for one node. `has_data` says that the node belongs to the system under test.

    ended_by_us  the ids of the containers that a fault ended
    may_exit     the ids of the active faults that may make the container exit
    crashed      whether the latest exit was the service's own
    """

    def __init__(self, node: str, container: str, has_data: bool, emit: Emit) -> None:
        self._node, self._container, self._has_data, self._emit = node, container, has_data, emit
        self.ended_by_us: set[str] = set()
        self.may_exit: set[str] = set()
        self.crashed = False
        self._unasked: dict[str, int] = {}  # the id of a container that no fault has ended -> its exit code
        self._ended: set[str] = set()  # containers whose exits have been seen
        self._stopped_because: dict[str, str] = {}  # container id -> the kubelet's message
        self._reported_back_off: tuple[str, int] = ("", 0)

    def report(self, reason: str, says: str) -> None:
        """Record one reaction."""
        self._emit(KubernetesReacted(self._node, reason, mask(" ".join(says.split()))[:MAX_MESSAGE_CHARS]))

    def note_event(self, pod: Pod, event: JsonObject) -> None:
        """Record one of Kubernetes' own events about the node's pod."""
        reason, message = str(event.get("reason", "")), str(event.get("message", ""))
        message = mask(message)  # the event of a failed probe quotes its output
        if reason == "Killing" and f"{{{self._container}}}" in event["involvedObject"].get("fieldPath", ""):
            self._stopped_because[get_container_id(pod, self._container)] = message
        if (event.get("type") == "Warning" and reason != "BackOff") or reason in NOTABLE_REASONS:  # `compare` knows a back-off's length
            self.report(reason, f"{self._node}: {message}")

    def compare(self, old: Pod, new: Pod) -> list[JsonObject]:
        """Record how a pod has changed. Return the terminated states of its container that were not seen before."""
        node, container = self._node, self._container
        status, old_id, new_id = new.get_container_status(container), get_container_id(old, container), get_container_id(new, container)
        if new.terminating and not old.terminating:
            self.report("Terminating", f"the pod of {node} is being deleted")
        elif new.ready != old.ready:
            self.report(*(("Ready", f"{node} is ready") if new.ready else ("NotReady", f"{node} is not ready, and leaves its Services")))
        if (seconds := read_back_off(new, container)) and self._reported_back_off != (new_id, seconds):
            self._reported_back_off = (new_id, seconds)
            self.report("BackOff", f"the kubelet waits {seconds} s before it restarts {node} (CrashLoopBackOff)")
        self._note_exits_before(old)
        exits = [each for each in _list_exits(new, container) if each["containerID"] not in self._ended]
        self._ended.update(each["containerID"] for each in exits)
        for state in exits:
            if (ended_id := str(state["containerID"]).rpartition("/")[2]) not in self.ended_by_us and not self.may_exit:
                self._unasked[ended_id] = int(state.get("exitCode", -1))
        if old_id and new_id not in ("", old_id):
            self.report("Restarted", f"the kubelet restarted the container of {node} (restart {status.get('restartCount', 0)})")
            if old_id in self._unasked:
                self._emit(RestartedUnasked(new.name, self._unasked.pop(old_id)))
        return exits

    def _note_exits_before(self, pod: Pod) -> None:
        self._ended.update(each["containerID"] for each in _list_exits(pod, self._container))

    def note_data_loss(self, pod: Pod, deleted: bool) -> None:
        """Record that the node loses its data, if that happens when its container ends or its pod is `deleted`."""
        if self._has_data and (place := explain_data_loss(pod, self._container, deleted)):
            cause = "its pod was deleted" if deleted else "its container ended"
            says = f"Kubernetes discarded the data of {self._node} when {cause}, because it was in {place}"
            self._emit(DataDiscarded(self._node, says))

    def classify_exit(self, pod: Pod, state: JsonObject, last_output: Collection[str]) -> None:
        """Report the end of a container, unless a fault caused it. Call this once Kubernetes' events about it have had time to arrive."""
        container_id = str(state["containerID"]).rpartition("/")[2]
        self.crashed = False
        if container_id in self.ended_by_us:
            return
        self._report_exit(pod, state, container_id, last_output)
        if not pod.terminating:
            self.note_data_loss(pod, deleted=False)

    def _report_exit(self, pod: Pod, state: JsonObject, container_id: str, last_output: Collection[str]) -> None:
        code = int(state.get("exitCode", -1))
        if cause := self._explain_stop(pod, container_id, code, str(state.get("reason", ""))):
            self._emit(ExitByOthers(self._node, code, f"Kubernetes stopped {self._node}: {cause}"))
            return
        self.crashed = True
        how = f"with code {code}" + (", killed for exceeding its memory limit" if state.get("reason") == "OOMKilled" else "")
        says = f"{self._node} exited unexpectedly {how}" + "".join(
            f"; {LAST_OUTPUT_MARKER}{line[:MAX_MESSAGE_CHARS]}" for line in last_output
        )
        kind = UnexpectedExit if self._has_data else ExitApart
        self._emit(kind(self._node, code, says))

    def _explain_stop(self, pod: Pod, container_id: str, code: int, reason: str) -> str:
        """Return why Kubernetes ended the container, or "" if it ended by itself."""
        if pod.terminating or pod.status.get("reason") or reason in ("Unknown", "ContainerStatusUnknown"):
            return str(pod.status.get("message") or "its pod was deleted, evicted or lost")[:MAX_MESSAGE_CHARS]
        if container_id in self._stopped_because:
            return self._stopped_because[container_id][:MAX_MESSAGE_CHARS]
        # Kubernetes drops events when a pod has many, so their absence proves nothing.
        has_probe = {"livenessProbe", "startupProbe"} & get_container_spec(pod, self._container).keys()
        return (
            f"it exited with code {code}, as after a failed liveness probe"
            if has_probe and code in STOPPED_CODES and reason != "OOMKilled"
            else ""
        )


def _list_exits(pod: Pod, container: str) -> list[JsonObject]:
    status = pod.get_container_status(container)
    states = [(status.get(key) or {}).get("terminated") or {} for key in ("lastState", "state")]
    return list({state["containerID"]: state for state in states if state.get("containerID")}.values())
