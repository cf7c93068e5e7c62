"""Finds the namespace that the user named, and selects its pods by label, workload or name. Nothing is changed here."""

from __future__ import annotations

import functools
import re
import shlex
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.kubernetes.kubectl import UNTOUCHED, Kubectl, KubectlError, build_argv, run_kubectl, summarize_stderr
from splitbrain.harness.clusters.kubernetes.pods import Pod
from splitbrain.harness.core.decisions.aliases import Aliases, format_exclusions, resolve_names
from splitbrain.harness.core.errors import SetupError, StartingError, UsageError
from splitbrain.harness.core.protocols.cluster import Attach, ExcludedContainer
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.settings.urls import strip_credentials
from splitbrain.harness.core.util.formatting import format_name_list

ALLOW_LABEL = "splitbrain/allow"
NAMESPACE_NAME = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")
SHORT_KINDS = {"StatefulSet": "sts", "Deployment": "deploy", "DaemonSet": "ds", "ReplicaSet": "rs"}


class Namespace(NamedTuple):
    """A namespace that exists. `server` is the URL of its API server."""

    kubectl: Kubectl
    server: str
    uid: str
    labels: Mapping[str, str]


class PodSelection(NamedTuple):
    """The nodes n1, n2, ..., node -> its pod, and the namespace's other pods. A node's label is its pod, and its role the workload."""

    nodes: list[Node]
    pods: dict[str, Pod]
    left_out: list[ExcludedContainer]


class OtherOriginError(UsageError):
    """The context or the namespace is no longer the one that a stored run was made on."""


def check_namespace_name(name: str, option: str) -> None:
    """Raise UsageError unless Kubernetes allows this name."""
    if not NAMESPACE_NAME.fullmatch(name):
        raise UsageError(f"{option} {name!r} is not a namespace's name", UNTOUCHED, "use up to 63 lower-case letters, digits and hyphens")


@functools.cache
def find_server(context: str) -> str:
    """Return the URL of a context's API server, from the kubeconfig. Raise SetupError or UsageError if there is none."""
    done = run_kubectl(build_argv(f"--context={context}", "config", "view", "--minify", "-o", "jsonpath={.clusters[0].cluster.server}"))
    if not done.code and done.stdout.strip():
        return strip_credentials(done.stdout.strip())
    listed = run_kubectl(build_argv("config", "get-contexts", "-o", "name"))
    if listed.code:
        problem = f"the kubeconfig cannot be read: {summarize_stderr(listed.stderr)}"
        raise SetupError(problem, UNTOUCHED, "repair it, or set KUBECONFIG, until `kubectl config get-contexts` works")
    if context in (names := listed.stdout.splitlines()):
        raise SetupError(f"the context {context} names no API server", UNTOUCHED, "repair its entry in the kubeconfig")
    hint = f"available: {format_name_list(names)}" if names else "kubectl knows no context: set KUBECONFIG to your cluster's file"
    raise UsageError(f"the kubeconfig has no context {context!r}", UNTOUCHED, hint)


def open_namespace(attach: Attach) -> Namespace:
    """Return the namespace. Raise SetupError or UsageError if it cannot be read, or is not the one of a stored run."""
    check_namespace_name(attach.namespace, "--namespace")
    kubectl, server = Kubectl(attach.context, attach.namespace), find_server(attach.context)
    stored_server, stored_uid = attach.origin
    consent = f"to run it there anyway, name the place: `splitbrain run RUN_FOLDER {kubectl.format_options()}`"
    if stored_server not in ("", server):
        raise OtherOriginError(
            f"this run was made on {stored_server}, but the context {attach.context} is now {server}", UNTOUCHED, consent
        )
    try:
        metadata = kubectl.read_json("get", "namespace", attach.namespace)["metadata"]
    except KubectlError as error:
        error.left = UNTOUCHED
        if error.reason == "NotFound":
            error.seen = f"the context {attach.context} has no namespace {attach.namespace}"
            error.way_out = f"`{kubectl.format_command('get', 'namespaces', namespace='')}` lists them"
        raise
    if stored_uid not in ("", metadata["uid"]):
        problem = f"this run was made on another namespace called {attach.namespace} (UID {stored_uid}, now {metadata['uid']})"
        raise OtherOriginError(problem, UNTOUCHED, consent)
    return Namespace(kubectl, server, metadata["uid"], metadata.get("labels") or {})


def check_label(namespace: Namespace) -> None:
    """Raise SetupError unless the namespace is labelled as one that may be tested."""
    if namespace.labels.get(ALLOW_LABEL) != "true":
        kubectl, overwrite = namespace.kubectl, ["--overwrite"] if ALLOW_LABEL in namespace.labels else []
        command = kubectl.format_command("label", *overwrite, "namespace", kubectl.namespace, f"{ALLOW_LABEL}=true", namespace="")
        problem = f"the namespace {kubectl.namespace} on {namespace.server} does not have the label {ALLOW_LABEL}=true"
        raise SetupError(problem, UNTOUCHED, f"if faults may be injected there, run `{command}`")


def connect(attach: Attach) -> Kubectl:
    """Return the kubectl commands for the namespace, after the checks of `open_namespace`."""
    return open_namespace(attach).kubectl


def select_pods(kubectl: Kubectl, attach: Attach, must_run: bool = True) -> PodSelection:
    """Select the requested pods, except jobs. Raise UsageError if there are none.

    With `must_run`, raise SetupError if one is not ready or uses its node's network.
    """
    pods = _list_pods(kubectl)
    if not pods:
        hint = f"deploy the system first, or find its namespace with `{kubectl.format_command('get', 'pods', '-A', namespace='')}`"
        raise UsageError(f"the namespace {kubectl.namespace} has no pods", UNTOUCHED, hint)
    labelled = _match_labels(kubectl, attach.labels) if attach.label else {pod.name for pod in pods}
    named = _match_names(kubectl, pods, attach.services) if attach.services else {pod.name for pod in pods}
    reasons = {pod.name: _explain_exclusion(pod, pod.name in labelled, pod.name in named) for pod in pods}
    chosen = [pod for pod in pods if not reasons[pod.name]]
    if not chosen:
        hint = f"`{kubectl.format_command('get', 'pods', '--show-labels')}` lists the pods and their labels"
        raise UsageError(f"no pod is selected: {format_exclusions(reasons.items())}", UNTOUCHED, hint)
    if must_run:
        _check_usable(kubectl, chosen)
    nodes = [Node(f"n{i + 1}", i, pod.workload, pod.name, _list_host_names(pod, kubectl.namespace)) for i, pod in enumerate(chosen)]
    left_out = [ExcludedContainer(pod.name, reasons[pod.name], (pod.workload,)) for pod in pods if reasons[pod.name]]
    return PodSelection(nodes, {node.name: pod for node, pod in zip(nodes, chosen, strict=True)}, left_out)


def _list_pods(kubectl: Kubectl, *options: str) -> list[Pod]:
    """Return the pods by workload and name, with db-10 after db-9."""
    pods = map(Pod, kubectl.read_json("get", "pods", *options).get("items") or ())
    return sorted(pods, key=lambda pod: (pod.workload, len(pod.name), pod.name))


def _match_labels(kubectl: Kubectl, selectors: Sequence[str]) -> set[str]:
    """Return the names of the pods that match all selectors. The server evaluates them, so its whole syntax works."""
    selector = ",".join(selectors)
    try:
        return {pod.name for pod in _list_pods(kubectl, f"--selector={selector}")}
    except KubectlError as error:
        if error.reason != "BadRequest":
            raise
        hint = "write it as for kubectl -l, such as --label app=db or --label 'tier in (db,cache)'"
        raise UsageError(f"--label {selector!r} is not a label selector", UNTOUCHED, hint) from error


def _match_names(kubectl: Kubectl, pods: Sequence[Pod], names: Sequence[str]) -> set[str]:
    """Return the names of the pods that are named, or whose workload is: db, statefulset/db, sts/db, db-0 or pod/db-0."""
    candidates = []
    for pod in pods:
        kind, workload = pod.owner
        kinds = filter(None, (kind, SHORT_KINDS.get(kind)))
        candidates.append(Aliases(pod.name, pod.name, pod.workload, (f"pod/{pod.name}", *(f"{each}/{workload}" for each in kinds))))
    matches, missing = resolve_names(names, candidates)
    if missing or not matches:
        workloads = format_name_list(list(dict.fromkeys(pod.workload for pod in pods)))
        problem = f"the namespace {kubectl.namespace} has no workload or pod {', '.join(missing) or repr('')}"
        raise UsageError(problem, UNTOUCHED, f"available: {workloads}")
    return {each.key for each in matches}


def _explain_exclusion(pod: Pod, is_labelled: bool, is_named: bool) -> str:
    """Return why the pod is not a node, or ""."""
    if pod.status.get("phase") in ("Succeeded", "Failed"):
        return "it has finished"
    if pod.owner[0] == "Job":
        return "it belongs to a Job"
    return "excluded by --label" if not is_labelled else "" if is_named else "excluded by --service"


def _check_usable(kubectl: Kubectl, pods: Sequence[Pod]) -> None:
    """Raise SetupError if a pod uses its node's network or is not ready."""
    unusable = {pod.workload for pod in pods if pod.on_host or not pod.ready}
    others = ",".join(dict.fromkeys(pod.workload for pod in pods if pod.workload not in unusable))
    narrow = f"select only the other workloads with `--service {shlex.quote(others)}`"
    if on_host := [pod.name for pod in pods if pod.on_host]:
        problem = f"hostNetwork is set for {format_name_list(on_host)}, so a network fault there would hit the whole Kubernetes node"
        raise SetupError(problem, UNTOUCHED, narrow if others else "deploy a test copy without hostNetwork")
    if not_ready := [pod for pod in pods if not pod.ready]:
        problem = f"not ready: {format_exclusions((pod.name, pod.explain_not_ready()) for pod in not_ready)}"
        hint = f"wait, or find the cause with `{kubectl.format_command('describe', 'pod', not_ready[0].name)}`"
        error = StartingError if all(pod.is_starting for pod in not_ready) else SetupError
        raise error(problem, UNTOUCHED, f"{hint}; or {narrow}" if others else hint)


def _list_host_names(pod: Pod, namespace: str) -> tuple[str, ...]:
    """Return the names that a headless Service gives the pod, by which its peers may know it."""
    if not (subdomain := pod.spec.get("subdomain")):
        return ()
    parts = [pod.spec.get("hostname") or pod.name, subdomain, namespace, "svc", "cluster.local"]
    return tuple(".".join(parts[:count]) for count in range(2, len(parts) + 1))
