"""Upgrade: nodes are restarted in another version of the system, with the same data and address.

Breaks        formats that the other version cannot read, protocols between different versions, features that are enabled before all nodes
              have them.
Kinds         rolling (node by node, the next when the last one serves) or all at once; `version` names the new one ("": the next newer); an
              older one is a downgrade, which not every system supports. On a copy, `image` names the new image instead.
Mechanism     SIGTERM; then the other version's program is started or, with Docker, a container of its image with the same volume and
              address. A copy keeps only what `docker compose up` would: not the files of the container's own file system.
Proof         each node serves again and, if it can report its version, reports the requested one. Exercised: it had been running.
Undone by     nothing: the run continues in that version. Another line may change it back.
Cannot reach  a running project's containers; versions that were not prepared before the run; targets that declare one version.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, Running, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.node_changes import IMAGE_NEED, NodeEditor, Replacement, choose_basis
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.nemeses.shared.node_by_node import PROMISED, TURN_OPTIONS, count_turn_seconds, restart_in_turn


class Upgrade(Fault):
    """Restart nodes in another version."""

    name: ClassVar[str] = "upgrade"
    effect: ClassVar[str] = "version"
    consequences: ClassVar = (Consequence.REPLACES_NODE, Consequence.ENDS_PROCESS)
    impact: ClassVar = Impact(crashes=True)
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "nodes are restarted with another version of the system, on the same data"
    options: ClassVar = {
        "version": Option("", "the new version; by default the next newer one"),
        "image": Option("", "on a copy of a Compose project: the new image"),
        "promised": PROMISED,
        "how": Option("rolling", "node by node, or all at once", ("rolling", "all")),
        "by": Option("stop", "how a node is taken down", ("stop", "kill")),
        **TURN_OPTIONS,
    }
    instant: ClassVar[bool] = True

    @staticmethod
    def in_turn(params: Mapping[str, Any]) -> bool:
        """Return True if the nodes go down one after the other."""
        return params.get("how") != "all"

    def needs(self, params: Mapping[str, Any]) -> Sequence[str]:
        """Return the image, so that a missing one is reported before the load."""
        return [IMAGE_NEED + params["image"]] if params.get("image") else []

    def nonsense(self, params: Mapping[str, Any]) -> str:
        """Return an error message if the new version is named twice, otherwise ""."""
        return "give either `version` or `image`" if params.get("image") and params.get("version") else ""

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the longest that the turns of all nodes can take."""
        return count_turn_seconds(params, view)

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose all nodes, or only some, so that different versions keep running together."""
        return rng.choice(["all", "all", "minority", "one"]), {"how": rng.choice(["rolling", "rolling", "all"])}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Change the selected nodes' version."""
        running = view.running
        if running is None:
            return Outcome("skipped", "there is no target that can be started with another version")
        if running.cluster.editor is not None:
            return await self._change_image(plane, token, targets, params, view, running.cluster.editor)
        if params.get("image"):
            return Outcome("skipped", "`image` needs a copy of a Compose project (--compose FILE); here, give `version`")
        new_versions = {node: _choose_version(running, node, params["version"]) for node in targets}
        refused = [f"{node}: {version}" for node, (version, is_possible) in new_versions.items() if not is_possible]
        nodes = [node for node, (_, is_possible) in new_versions.items() if is_possible]
        if not nodes:
            return Outcome("skipped", "; ".join(refused))
        old_versions = {node: running.cluster.runs(node).opt["version"] for node in nodes}

        async def change(node: str) -> None:
            await running.cluster.become(node, running.cluster.runs(node).at(new_versions[node][0]))

        outcome = await restart_in_turn(plane, token, [[n] for n in nodes] if params["how"] == "rolling" else [nodes], params, view, change)
        for node in nodes:
            if node in outcome.evidence["nodes"]:
                outcome.evidence["nodes"][node].update(before=old_versions[node], **await self._reported_version(running, node))
        # Verify the versions. A node that reports none ("") is not counted as wrong.
        in_wrong_version = [
            n for n, each in outcome.evidence["nodes"].items() if each["in_place"] and each.get("says") not in ("", new_versions[n][0])
        ]
        if outcome.result == "injected" and in_wrong_version:
            reported = outcome.evidence["nodes"][in_wrong_version[0]]["says"]
            return Outcome(
                "failed",
                f"{in_wrong_version[0]} reports version {reported}, not {new_versions[in_wrong_version[0]][0]}",
                {**outcome.evidence, "in_place": False},
            )
        if refused and outcome.result == "injected":
            outcome.evidence = {**outcome.evidence, "left_out": [node for node in targets if node not in nodes]}
        return outcome

    async def _change_image(
        self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View, editor: NodeEditor
    ) -> Outcome:
        """Recreate the containers of a copy from another image."""
        assert view.running is not None
        image, basis = params["image"], choose_basis(params)
        if not image:
            return Outcome("skipped", 'on a copy it needs the new image: image = "NAME:TAG"')
        nodes = [node for node in targets if not await editor.runs_image(node, image)]
        if not nodes:
            return Outcome("skipped", f"{image} is already the image of {', '.join(targets)}")
        old_versions = {}
        for node in nodes:
            await editor.inspect(node)  # a refusal must come before the first node is stopped
            old_versions[node] = (await self._reported_version(view.running, node))["says"]

        async def change(node: str) -> None:
            await editor.replace(node, Replacement(image), basis)

        groups = [[node] for node in nodes] if self.in_turn(params) else [nodes]
        outcome = await restart_in_turn(plane, token, groups, params, view, change)
        for node, report in outcome.evidence["nodes"].items():
            if not report["in_place"]:
                await editor.report_failure(node, basis)
            report.update(before=old_versions[node], **await self._reported_version(view.running, node))
        return outcome

    async def _reported_version(self, running: Running, node: str) -> dict[str, str]:
        try:
            return {"says": await call_hook(running.target.version, running.access(node))}
        except Exception as error:  # the target's hook may raise anything, and the node may be down
            return {"says": "", "no_answer": str(error) or name_error(error)}

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Do nothing, unless a restart was interrupted."""
        return Outcome("healed", evidence=await plane.undo(token))


def _choose_version(running: Running, node: str, requested: str) -> tuple[str, bool]:
    """Return (the version that this node should run, True), or (why it keeps its version, False)."""
    versions, current = list(running.target.versions), running.cluster.runs(node).opt["version"]
    if requested == current or (not requested and current == versions[-1]):
        return f"it already runs {current}" if requested else f"{current} is the newest of {', '.join(versions)}", False
    wanted = requested or versions[versions.index(current) + 1]
    if wanted not in versions:
        return f"unknown version {wanted}; available: {', '.join(versions)}", False
    return wanted, True
