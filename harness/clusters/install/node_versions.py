"""Tracks what each node runs: the run's target, until a fault changes its version or makes it rejoin as a new member.

To a cluster, an upgrade and a new member are the same: from its next start the node runs another target instance, with or without its old
data. The other version's programs or images must be prepared beforehand, since nothing is fetched or built during a run.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, cast

from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.site import Site
from splitbrain.harness.core.protocols.target import Target


class NodeVersions:
    """Maps each node to the target instance that it runs."""

    def __init__(self, target: Target) -> None:
        self.first = target  # the run's own target, with which all nodes start
        self._changed_targets: dict[str, Target] = {}

    def of(self, node: str) -> Target:
        """Return the target that the node runs now, or will run after its next start."""
        return self._changed_targets.get(node, self.first)

    def set(self, node: str, target: Target) -> None:
        """Make the node run this target from its next start on."""
        self._changed_targets[node] = target


class VersionSite:
    """A cluster's site with the programs and files of another version."""

    def __init__(self, site: Site, program: Callable[[str], str], file: Callable[[str], str]) -> None:
        self._site = site
        self.program, self.file = program, file

    def __getattr__(self, name: str) -> Any:
        return getattr(self._site, name)


def site_for_version(site: Site, program: Callable[[str], str], file: Callable[[str], str] | None = None) -> Site:
    """Return the site for a service of another version. Without `file`, its files are where the first version's are."""
    return cast("Site", VersionSite(site, program, file or site.file))


def version_mechanisms(target: Target, attached: bool, how: str, ready: Callable[[Target], bool]) -> Sequence[Mechanism]:
    """Return whether versions and membership can be changed on this cluster.

    `ready(other)` tells whether the other version's programs or image exist, and `how` describes the mechanism.
    """
    why_attached = "attached containers are not managed by the run, so they cannot be replaced; test a copy instead: --compose FILE"
    versions = [version for version in target.versions if version != target.opt.get("version")]
    missing = [version for version in versions if not attached and not ready(target.at(version))]
    if attached or not versions:
        version = Mechanism("version", works=False, why=why_attached if attached else f"{target.name} declares no other version")
    elif len(missing) == len(versions):
        fix = f"splitbrain prepare {target.name} -o version={missing[0]}"
        version = Mechanism("version", works=False, why=f"version {missing[0]} is not prepared", mend=fix)
    else:
        version = Mechanism("version", how)
    if attached or target.membership() is None:
        why = why_attached if attached else f"{target.name} does not define how members join and leave"
        return [version, Mechanism("membership", works=False, why=why)]
    return [version, Mechanism("membership", "the target's membership calls; the node's data is removed")]
