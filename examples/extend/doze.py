"""A user-defined fault: pauses nodes for a moment, repeatedly.

splitbrain run quorum_store --nemesis examples/extend/doze.py --time-limit 20
"""

import splitbrain as sb


class Doze:
    """`effect` is what the cluster must support (`splitbrain doctor` lists the effects)."""

    name, effect, title = "doze", "pause", "a node is paused"
    consequences = (sb.Consequence.ISOLATES_NODE,)
    impact = sb.Impact(state="paused", disconnects=True)

    def draw(self, rng, nodes, failover_s):  # random nodes and params, used if no schedule specifies them
        return rng.choice(["one", "primary-or-one"]), {}

    async def inject(self, plane, token, targets, params, view):
        return await sb.proved(plane, token, await plane.pause(token, targets))  # undone at once if it cannot be verified

    async def heal(self, plane, token):
        return await sb.undone(plane, token)
