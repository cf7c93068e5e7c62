"""Collects the facts by which targets recognise their systems in pods: processes, listening ports, environment and files.

The API shows neither processes nor an image's own entry point and variables, so one read-only shell script runs in each container. Its
environment is the container's, with Secrets and ConfigMaps already resolved. For an image without a shell, `declared.py` derives the same
facts from the pod's spec.
"""

from __future__ import annotations

import posixpath
import re
import secrets
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

import msgspec

from splitbrain.harness.clusters.attached.data_folders import derive_data_folders
from splitbrain.harness.clusters.attached.facts import add_named_files
from splitbrain.harness.clusters.attached.restart_risks import explain_failing_start
from splitbrain.harness.clusters.attached.sockets import parse_listening_ports, trace_calls
from splitbrain.harness.clusters.kubernetes.declared import DataReader, expand_command, read_mounted_file, resolve_environment
from splitbrain.harness.clusters.kubernetes.faults.restarts import SCRATCH_PATH, explain_no_restart, list_writable_mounts
from splitbrain.harness.clusters.kubernetes.kubectl import Kubectl
from splitbrain.harness.clusters.kubernetes.pods import JsonObject, Pod
from splitbrain.harness.clusters.kubernetes.secret_values import describe_secrets
from splitbrain.harness.clusters.kubernetes.selection import PodSelection
from splitbrain.harness.clusters.survey.detection import can_detect
from splitbrain.harness.core.decisions.target_loading import list_usable_targets, load_target_class
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.secrets.secret_search import Settings, register_settings

MAX_PARALLEL_COMMANDS = 8
# $1 separates the sections: environment, sockets, then one for each process. $2 is set if other containers' processes are visible too.
# Their open files come last. The script's own process is left out, and it runs in the same cgroup as the container's.
INSPECT_SCRIPT = """cat /proc/$$/environ || exit
echo "$1"; cat /proc/net/tcp /proc/net/tcp6
descriptors=; own=$(cat /proc/$$/cgroup)
for p in /proc/? /proc/?? /proc/??? /proc/???? /proc/????? /proc/?????? /proc/???????; do
  case ${p#/proc/} in *[!0-9]*|$$) continue;; esac
  [ -z "$2" ] || [ "$(cat $p/cgroup)" = "$own" ] || continue
  echo "$1"; cat $p/cmdline
  descriptors="$descriptors $p/fd/"
done
echo "$1 files"; ls -ln $descriptors
exit 0"""
WRITABLE_DESCRIPTOR = re.compile(r"^l.w.*? (?![12] )\d+ -> (/.*)$", re.MULTILINE)  # in the output of `ls`; not stdout or stderr
OWN_FILE_SYSTEM = "its container's own file system, which Kubernetes discards at each restart"
SERVICE_VARIABLE = re.compile(r"\w+_(SERVICE_(HOST|PORT\w*)|PORT_\d+_(TCP|UDP|SCTP)\w*)=.*|\w+_PORT=(tcp|udp|sctp)://.*")


class PodFacts(NamedTuple):
    """A pod's main `container`, the facts about it, and the text of the pod's /proc/net/tcp and tcp6 ("" if it is unknown)."""

    container: str
    facts: Container
    sockets: str


def inspect_pods(kubectl: Kubectl, selection: PodSelection, target: Target | type[Target] | None = None) -> dict[str, PodFacts]:
    """Return node -> the facts about its pod, and mask the pods' secrets from now on.

    `target` is asked before the registered targets which container is the main one.
    """
    reader = DataReader(kubectl)
    with ThreadPoolExecutor(MAX_PARALLEL_COMMANDS) as pool:
        pending = {
            node: {spec["name"]: pool.submit(_inspect_container, kubectl, pod, spec, reader) for spec in pod.containers}
            for node, pod in selection.pods.items()
        }
    register_settings(settings for containers in pending.values() for each in containers.values() for settings in each.result()[2])
    inspected = {}
    for node, pod in selection.pods.items():
        containers = {name: each.result()[0] for name, each in pending[node].items()}
        sockets = max((each.result()[1] for each in pending[node].values()), key=len)
        main, is_system = _choose_main(containers, target)
        facts = containers.pop(main)
        ports, risk = parse_listening_ports(sockets) if sockets else facts.ports, _explain_restart_risk(pod, main, facts, is_system)
        facts = msgspec.structs.replace(facts, ports=ports, sidecars=tuple(containers.values()), no_restart=risk)
        inspected[node] = PodFacts(main, facts, sockets)
    return inspected


def find_calls(inspected: Mapping[str, PodFacts]) -> dict[str, set[str]]:
    """Return node -> the nodes that it connects to. A connection through a Service shows only in the table of the pod that it reaches."""
    return trace_calls({node: each.sockets for node, each in inspected.items()}, map_addresses(inspected))


def map_addresses(inspected: Mapping[str, PodFacts]) -> dict[str, str]:
    """Return address -> its node."""
    return {address: node for node, each in inspected.items() for address in each.facts.networks.values()}


def _choose_main(containers: Mapping[str, Container], target: Target | type[Target] | None) -> tuple[str, bool]:
    """Return the container with a known system's server, else with any part of one, else the first; and whether it has a server."""
    targets = [*([target] if target is not None else []), *map(load_target_class, list_usable_targets())]
    found = [(name, each.recognise(container)) for each in filter(can_detect, targets) for name, container in containers.items()]
    instances = [(name, instance.serves) for name, instance in found if instance is not None]
    return max(instances, key=lambda each: each[1], default=(next(iter(containers)), False))


def _inspect_container(kubectl: Kubectl, pod: Pod, spec: JsonObject, reader: DataReader) -> tuple[Container, str, list[Settings]]:
    """Return the facts about one container, its socket tables, and its description for the search for secrets."""
    name = spec["name"]
    sections, opened = _run_script(kubectl, pod, name) if pod.is_running(name) else ([], [])
    declared_ports = tuple(each["containerPort"] for each in spec.get("ports") or () if each.get("protocol", "TCP") == "TCP")
    if sections:
        env, sockets, read = _parse_environment(sections[0], spec), sections[1], partial(_read_file, kubectl, pod, name)
        processes = tuple(filter(None, map(_parse_argv, sections[2:])))
    else:
        env, sockets, read = resolve_environment(pod, spec, reader), "", partial(read_mounted_file, pod, spec, reader)
        processes = (expand_command(spec, env),)
    facts = Container(
        name=pod.name,
        service=pod.workload,
        image=str(spec.get("image", "")),
        command=expand_command(spec, env),
        processes=processes,
        ports=parse_listening_ports(sockets) if sections else declared_ports,
        env=env,
        networks={f"pod{index or ''}": address for index, address in enumerate(pod.addresses)},
        volumes=tuple(each["mountPath"] for each in spec.get("volumeMounts") or ()),
        state="running" if pod.is_running(name) else pod.explain_not_ready(),
        health="healthy" if pod.ready else "unhealthy",
        logs=kubectl.format_command("logs", pod.name, *(["-c", name] if len(pod.containers) > 1 else [])),
        started=pod.started,
        mounts=_list_mounts(spec),
        health_watcher="a liveness probe" if spec.get("livenessProbe") else "",
    )
    facts = msgspec.structs.replace(facts, data_folders=derive_data_folders(facts, opened))
    facts = add_named_files(facts, read)
    return facts, sockets, list(describe_secrets(kubectl, reader, pod, spec, facts))


def _list_mounts(spec: JsonObject) -> dict[str, str]:
    """Return `Container.mounts`. What belongs to the pod outlives a container, even in memory, whereas an image's VOLUME does not."""
    kept = ["/dev/shm", *(posixpath.normpath(each["mountPath"]) for each in spec.get("volumeMounts") or ())]
    return {"/": OWN_FILE_SYSTEM} | dict.fromkeys(kept, "")


def _run_script(kubectl: Kubectl, pod: Pod, container: str) -> tuple[list[str], list[str]]:
    """Return the sections of the script's output, and the files open for writing. Both are empty if the container cannot run it.

    Raise KubectlError if the API refuses.
    """
    separator, is_shared = secrets.token_hex(8), pod.spec.get("shareProcessNamespace") or pod.spec.get("hostPID")
    words = ("exec", pod.name, "-c", container, "--", "sh", "-c", INSPECT_SCRIPT, "sh", separator, "shared" if is_shared else "")
    done = kubectl.attempt(*words)
    if done.code and (error := kubectl.explain_failure(words, done)).reason in ("Forbidden", "Unauthorized", "Unreachable"):
        raise error
    output, _, descriptors = done.stdout.partition(f"{separator} files\n")
    sections = output.split(f"{separator}\n")
    if done.code or len(sections) <= 2:
        return [], []
    return sections, WRITABLE_DESCRIPTOR.findall(descriptors)


def _parse_environment(text: str, spec: JsonObject) -> dict[str, str]:
    """Parse /proc/PID/environ, without the variables that the kubelet adds for each Service, such as REDIS_PORT=tcp://10.0.0.1:6379."""
    declared = {each["name"] for each in spec.get("env") or ()}
    pairs = [(entry, *entry.split("=", 1)) for entry in text.split("\0") if "=" in entry]
    return {name: value for entry, name, value in pairs if name in declared or not SERVICE_VARIABLE.fullmatch(entry)}


def _parse_argv(cmdline: str) -> tuple[str, ...]:
    """Return a process's arguments, or the words of the title that it has set."""
    words = cmdline.rstrip("\0").split("\0")
    return tuple(words if len(words) > 1 else words[0].split())


def _read_file(kubectl: Kubectl, pod: Pod, container: str, path: str, max_bytes: int) -> str | None:
    done = kubectl.attempt("exec", pod.name, "-c", container, "--", "head", "-c", str(max_bytes + 1), path)
    return done.stdout if not done.code and len(done.stdout.encode()) <= max_bytes else None


def _explain_restart_risk(pod: Pod, container: str, facts: Container, holds_data: bool) -> str:
    """Return why the container would not come back after a kill, or only without its data; "" if nothing suggests that."""
    if why := explain_no_restart(pod, container):
        return why
    if all(SCRATCH_PATH.fullmatch(path) for path, _ in list_writable_mounts(pod, container)):
        return f"{pod.name} has no volume for its data, and Kubernetes discards a container's files at each restart" if holds_data else ""
    return explain_failing_start(pod.name, {"Args": facts.command})
