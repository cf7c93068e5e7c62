"""Variants of the lab in which each node acts as an ssh host with its own agent, but without ssh."""

import sys

from splitbrain.harness.clusters.backends.fleet import AgentFleet
from splitbrain.harness.clusters.backends.fleet_links import PEER_NETWORK
from testkit.nemeses.lab import AGENT, NET, Lab

WITHOUT_PROGRAMS = "import shutil, runpy, sys; shutil.which = lambda *a, **k: None; sys.argv.pop(0)"
WITHOUT_PROGRAMS += "; runpy.run_path(sys.argv[0], run_name='__main__')"


FAKE_NETEM_AGENT = """
import re, sys
sys.path.insert(0, sys.argv.pop(1))
from splitbrain.nemeses.agent.quality import netem, netem_fallback, netem_preflight
from splitbrain.nemeses.agent.serve import main
tc, show = netem._run_tc, netem._list_qdiscs
def other(line):
    head, found, words = line.partition(" netem ")
    rate = re.search("rate ([^ ]+)", words)
    return line if not found else head + (f" tbf rate {rate[1]} burst 3000 latency 1s" if rate else " pfifo limit 1000")
def as_kernels_do(lines):
    queues = [number for number, line in enumerate(lines) if " netem " in line]
    for count, number in enumerate(queues[1:], 2):
        if any(" duplicate " in lines[each] for each in queues[:count]):
            tc([other(line) for line in lines[:number]])
            raise OSError(f"tc: Error: netem: cannot mix duplicating netems with other netems in tree. Command failed -:{number + 1}")
    tc([other(line) for line in lines])
netem._run_tc = as_kernels_do
netem._list_qdiscs = lambda port: [{**each, "kind": "netem" if each["kind"] in ("tbf", "pfifo") else each["kind"]} for each in show(port)]
netem_preflight.TRIAL_QUALITIES = ()
netem_fallback.MIN_NETEM_RATE_KBIT = 0  # a rate is all that the stand-in can show
sys.exit(main(sys.argv[1:]))
"""


class Hosts(Lab):
    """A lab with an agent in each node's namespace, which that agent treats as the whole machine."""

    def argv(self, node):
        return ["nsenter", "--net=" + self.netns(node), sys.executable, "-I", "-u", str(AGENT)]

    def agent_link(self):
        self.fleet = AgentFleet([node.name for node in self.nodes], self.argv, lambda node: ("192.0.2.9", "5", f"{NET}{node[1:]}", "22"))
        return self.fleet

    async def place(self, node):
        place = await super().place(node)
        return place._replace(netns="", addresses=[(PEER_NETWORK, NET + node[1:]), (node, f"fd77::{node[1:]}")], bridges={})


class HostsWithoutTools(Hosts):
    """Hosts on which neither nft nor tc can be found."""

    def argv(self, node):
        return ["nsenter", "--net=" + self.netns(node), sys.executable, "-I", "-u", "-c", WITHOUT_PROGRAMS, str(AGENT)]


class HostsWithFakeNetem(Hosts):
    """Hosts that appear to have netem. Another qdisc stands in for it, which can only limit the rate."""

    def argv(self, node):
        return ["nsenter", "--net=" + self.netns(node), sys.executable, "-I", "-u", "-c", FAKE_NETEM_AGENT, str(AGENT.parents[1])]


class LabWithFakeNetem(Lab):
    """The ordinary bridge lab, with the same stand-in for netem."""

    def agent_argv(self, python=sys.executable):
        return [*super().agent_argv(python)[:2], python, "-I", "-u", "-c", FAKE_NETEM_AGENT, str(AGENT.parents[1])]
