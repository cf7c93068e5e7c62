"""The checks that come before anything is created in a cluster: the namespace's label, the permissions, and a dry run of the agent pod.

No option overrides the label. Whoever owns a namespace decides whether it may be tested, not whoever types the command.
"""

from __future__ import annotations

import contextlib
import functools
import json
import os
import time
from collections.abc import Iterable, Mapping

import msgspec

from splitbrain.harness.clusters.kubernetes.faults.agent_pod import DEFAULT_IMAGE, build_manifest
from splitbrain.harness.clusters.kubernetes.kubectl import DEFAULT_AGENT_NAMESPACE, REQUEST_TIMEOUT_S, UNTOUCHED, Kubectl, KubectlError
from splitbrain.harness.clusters.kubernetes.pods import Pod
from splitbrain.harness.clusters.kubernetes.record import NamespaceLock, RunRecord
from splitbrain.harness.clusters.kubernetes.rights import PRIVILEGED, build_agent_namespace, find_missing_rights
from splitbrain.harness.clusters.kubernetes.selection import Namespace, check_label, check_namespace_name, open_namespace
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.cluster import Attach, Say
from splitbrain.harness.core.util.deadlines import Deadline

IMAGE_VARIABLE = "SPLITBRAIN_AGENT_IMAGE"
RETRY_INTERVAL_S = 0.2


def choose_agent_image(attach: Attach) -> str:
    """Return the image of the agent pods: the option's, else the environment's, else the default."""
    return attach.agent_image or os.environ.get(IMAGE_VARIABLE) or DEFAULT_IMAGE


def choose_agent_namespace(attach: Attach) -> str:
    """Return the namespace of the agent pods. Raise UsageError if it is invalid or the tested one."""
    name = attach.agent_namespace or DEFAULT_AGENT_NAMESPACE
    check_namespace_name(name, "--agent-namespace")
    if name == attach.namespace:
        raise UsageError(
            f"the agent pods cannot run in the tested namespace {name}", UNTOUCHED, f"add --agent-namespace {name[:56]}-agents"
        )
    return name


def check_access(attach: Attach) -> Namespace:
    """Return the namespace if a run may use it. Raise SetupError or UsageError if it lacks the label, or the user a permission."""
    agent_namespace, namespace = choose_agent_namespace(attach), open_namespace(attach)
    check_label(namespace)
    check_rights(attach.context, attach.namespace, agent_namespace)
    return namespace


@functools.cache  # a run is checked before its system is detected, and again when it attaches
def check_rights(context: str, namespace: str, agent_namespace: str) -> None:
    """Raise SetupError if the user lacks a permission that a run needs."""
    kubectl = Kubectl(context, namespace)
    if missing := find_missing_rights(kubectl, agent_namespace):
        raise SetupError(f"the context {context} may not {format_exclusions(missing)}", UNTOUCHED, kubectl.suggest_rbac(agent_namespace))


def admit(
    kubectl: Kubectl, attach: Attach, run_id: str, pods: Iterable[Pod], wrote: Mapping[str, str] | None = None, say: Say = lambda line: None
) -> RunRecord:
    """Apply all guards, then record the run and lock the namespace. If this raises SetupError or UsageError, nothing is left."""
    namespace, agent_namespace = check_access(attach), choose_agent_namespace(attach)
    manifest = json.dumps(build_manifest(run_id, next(iter(pods)).machine, choose_agent_image(attach))).encode()
    try:
        if not _try_agent_pod(kubectl, agent_namespace, manifest):
            _create_agent_namespace(kubectl, agent_namespace, manifest)
            say(f"created the namespace {agent_namespace} for agent pods; it stays, empty, for later runs")
        pinned = msgspec.structs.replace(attach, origin=(namespace.server, namespace.uid))
        return RunRecord(pinned, run_id, wrote or {}, NamespaceLock(kubectl, agent_namespace))
    except KubectlError as error:
        error.left = UNTOUCHED
        error.way_out = kubectl.suggest_rbac(agent_namespace) if error.way_out == kubectl.suggest_rbac() else error.way_out
        raise


def _try_agent_pod(kubectl: Kubectl, agent_namespace: str, manifest: bytes) -> bool:
    """Ask the server whether it would admit the agent pod. Return False if the namespace is missing; raise SetupError for a refusal."""
    deadline = Deadline(REQUEST_TIMEOUT_S)
    while True:
        try:
            kubectl.run("create", "--dry-run=server", "--validate=false", "-f", "-", namespace=agent_namespace, input=manifest)
        except KubectlError as error:
            if error.reason == "NotFound":
                return False
            if 'serviceaccount "default" not found' in error.detail and deadline.left():  # a new namespace gets it within a moment
                time.sleep(RETRY_INTERVAL_S)
                continue
            if error.reason in ("Unauthorized", "Unreachable"):
                raise
            raise _explain_refusal(kubectl, agent_namespace, error.detail) from error
        return True


def _explain_refusal(kubectl: Kubectl, agent_namespace: str, detail: str) -> SetupError:
    if "violates PodSecurity" in detail:
        labels = (f"{name}={value}" for name, value in PRIVILEGED.items())
        command = kubectl.format_command("label", "--overwrite", "namespace", agent_namespace, *labels, namespace="")
        problem = f"Pod Security in the namespace {agent_namespace} refuses the agent pod, which is root on its node"
        return SetupError(problem, UNTOUCHED, f"if that namespace is only Splitbrain's, run `{command}`")
    hint = "name a namespace that admits pods with hostPID and added capabilities: --agent-namespace NAME"
    return SetupError(f"the cluster refuses the agent pod in the namespace {agent_namespace}: {detail}", UNTOUCHED, hint)


def _create_agent_namespace(kubectl: Kubectl, name: str, manifest: bytes) -> None:
    """Create the namespace, and remove it again if it does not admit the agent pod."""
    try:
        kubectl.run("create", "--validate=false", "-f", "-", input=json.dumps(build_agent_namespace(name)).encode())
    except KubectlError as error:
        if error.reason != "AlreadyExists":
            raise
        _try_agent_pod(kubectl, name, manifest)
        return
    try:
        _try_agent_pod(kubectl, name, manifest)
    except SetupError:
        with contextlib.suppress(KubectlError):
            kubectl.run("delete", "namespace", name)
        raise
