"""Generates the table of faults by cluster, from the effects that each kind of cluster rules out on any machine."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from splitbrain.harness.clusters.backends import relay_degradation
from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.kubernetes.cluster import KubernetesCluster
from splitbrain.harness.clusters.kubernetes.faults.unsupported import UNSUPPORTED_EFFECTS
from splitbrain.harness.clusters.local.cluster import LocalCluster
from splitbrain.harness.clusters.ssh.cluster import SshCluster
from splitbrain.harness.clusters.url.backend import MECHANISMS as URL_MECHANISMS
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.points import FAILED_CALL_EFFECT
from splitbrain.harness.run.preflight.fault_notices import EFFECTS_NEEDING_OWN_NODES
from splitbrain.nemeses.delete import Delete
from tools.reference_markdown import format_table


def _find_lacking_effects(cluster: type[ClusterDefaults]) -> set[str]:
    """Return the effects that a cluster lacks because it has no pods to delete, or cannot trace system calls."""
    lacking = set()
    if cluster is not KubernetesCluster:
        lacking.add(Delete.effect)
    if not cluster.traces_calls:
        lacking.add(FAILED_CALL_EFFECT)
    return lacking


def _list_columns(effects: set[str]) -> dict[str, set[str]]:
    """Return each kind of cluster with those of the effects that it supports."""
    in_docker = effects - _find_lacking_effects(DockerCluster)
    return {
        "a copy, or `--cluster docker`": in_docker,
        "running containers": in_docker - EFFECTS_NEEDING_OWN_NODES,
        "local": effects - _find_lacking_effects(LocalCluster) - set(LocalCluster.lacks),
        "SSH": effects - _find_lacking_effects(SshCluster) - set(SshCluster.lacks),
        "Kubernetes": effects - _find_lacking_effects(KubernetesCluster) - set(UNSUPPORTED_EFFECTS),
        "URL": set(URL_MECHANISMS),
    }


def format_faults_by_cluster(effects: Mapping[str, str]) -> Iterator[str]:
    """Yield the blocks of the section, given each fault's effect. Faults that the same clusters support share a row."""
    columns = _list_columns(set(effects.values()))
    rows: dict[tuple[str, ...], list[str]] = {}
    for name, effect in effects.items():
        cells = tuple("yes" if effect in supported else "no" for supported in columns.values())
        rows.setdefault(cells, []).append(f"[`{name}`](#{name})")
    relays = relay_degradation.mechanisms("relays")
    not_relayed = [f"`{name}`" for name, effect in effects.items() if effect in relays and not relays[effect].works]
    yield "## Faults by cluster"
    yield format_table(("faults", *columns), ((", ".join(rows[cells]), *cells) for cells in sorted(rows, reverse=True)))
    yield (
        "A machine or a target may rule out more. By URL, faults affect only the run's own connections. "
        f"Behind [relays](#relays), the local cluster also lacks {', '.join(not_relayed)}."
    )
