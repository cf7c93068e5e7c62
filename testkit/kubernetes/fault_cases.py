"""Injects each fault into three etcd pods on the lab, and measures it with `outside.py`.

A case returns its figures, with "passed". The faults are the registered ones, on the cluster that `splitbrain fault` attaches to.
"""

import asyncio
import contextlib
import json
import secrets
import statistics
import tempfile
import time
from pathlib import Path
from random import Random

from splitbrain.harness.cli.diagnostics.manual_fault import UnknownTarget
from splitbrain.harness.clusters.kubernetes.cluster import KubernetesCluster
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.protocols.cluster import Attach, ClusterSpec
from splitbrain.harness.core.settings.registry import find
from splitbrain.nemeses.schedule.parameters import parse_parameters
from testkit.harness.stored_events import to_pair
from testkit.kubernetes.images import AGENT
from testkit.kubernetes.lab import CONTEXT
from testkit.kubernetes.outside import UDP_PORT, Observer

PODS = ("etcd-0", "etcd-1", "etcd-2")  # the nodes n1, n2 and n3
ISOLATED = {("etcd-0", "etcd-1"), ("etcd-0", "etcd-2"), ("etcd-1", "etcd-0"), ("etcd-2", "etcd-0")}
ALL_LINKS = ISOLATED | {("etcd-1", "etcd-2"), ("etcd-2", "etcd-1")}
ROUTES = ("pod", "own Service", "shared Service")


def deploy(lab, namespace):
    """Deploy etcd with a Service for each pod and one for all, which also forward the observer's UDP port."""
    lab.deploy("etcd", namespace)
    ports = [{"name": "client", "port": 2379}, {"name": "observer", "port": UDP_PORT, "protocol": "UDP"}]
    selectors = {"all": {"app": "etcd"}, **{pod: {"statefulset.kubernetes.io/pod-name": pod} for pod in PODS}}
    metadata = {name: {"name": f"to-{name}", "namespace": namespace} for name in selectors}
    specs = {name: {"selector": selector, "ports": ports, "publishNotReadyAddresses": True} for name, selector in selectors.items()}
    lab.apply(*({"apiVersion": "v1", "kind": "Service", "metadata": metadata[name], "spec": specs[name]} for name in selectors))


class Bench:
    """An attached cluster, its events, and an observer of its namespace."""

    def __init__(self, lab, cluster, events):
        self.lab, self.cluster, self.plane, self.events = lab, cluster, cluster.plane, events
        self.observer = Observer(lab.kubectl, lab.enter, cluster.spec.attach.namespace)

    async def ask(self, command, *arguments, only=None):
        answer = await asyncio.to_thread(self.observer.ask, command, *arguments, only=only)
        return answer if only is None else answer[only]

    async def refresh(self):
        """Return pod -> (UID, address, restarts), as the API has them now."""
        await asyncio.to_thread(self.observer.refresh)
        pods = self.observer.pods.items()
        return {
            name: (pod["metadata"]["uid"], pod["status"]["podIP"], pod["status"]["containerStatuses"][0]["restartCount"])
            for name, pod in pods
        }

    async def inject(self, name, nodes, **params):
        """Inject a fault, which must succeed. Return a function that heals it and returns the evidence."""
        fault, token = find("faults", name)(), secrets.token_hex(2)
        view = View([node.name for node in self.cluster.nodes], {}, None, Random(1), 1.0).of(self.cluster)
        outcome = await fault.inject(self.plane, token, nodes, parse_parameters(fault, params, "a case", failover_s=1.0), view)
        assert outcome.result == "injected", outcome

        async def heal():
            healed = await fault.heal(self.plane, token)
            assert healed.result == "healed", healed
            return healed.evidence

        return heal

    async def exchange(self, count=30, shared=True):
        """Send datagrams between all pods. Return route -> (sender, receiver) -> [(source address, seconds)] for those that arrive."""
        listed = await asyncio.to_thread(self.lab.kubectl, "-n", self.observer.namespace, "get", "services", "-o", "json")
        services = {each["metadata"]["name"]: each["spec"]["clusterIP"] for each in json.loads(listed)["items"]}
        routes = {f"pod/{pod}": self.observer.address(pod) for pod in PODS} | {f"own Service/{pod}": services[f"to-{pod}"] for pod in PODS}
        arrived = {route: {} for route in ROUTES}
        routes |= {"shared Service": services["to-all"]} if shared else {}
        answer = await self.ask("exchange", time.time() + 1.0, routes, count)
        for receiver, datagrams in answer.items():
            for sender, route, source, seconds in (each for each in datagrams if each[0] != receiver):
                arrived[route.partition("/")[0]].setdefault((sender, receiver), []).append((source, seconds))
        return arrived

    def list_events(self, kind):
        return [fields for each, fields in self.events if each == kind]


@contextlib.asynccontextmanager
async def attach(lab, namespace, image=AGENT):
    """Attach to a namespace as `splitbrain fault` does, and yield a `Bench`."""
    events, target = [], UnknownTarget({"ready_timeout": 30.0, "T": None})
    with tempfile.TemporaryDirectory() as folder:
        attached = Attach(context=CONTEXT, namespace=namespace, agent_image=image)
        places = (Path(folder, "logs"), Path(folder, "work"))
        spec = ClusterSpec(
            target, target.opt, [], secrets.token_hex(3), *places, lambda event: events.append(to_pair(event)), print, attached
        )
        cluster = KubernetesCluster(spec)
        try:
            await cluster.up()
            yield Bench(lab, cluster, events)
        finally:
            await cluster.down()


async def measure_partition(bench, blocked=frozenset(ISOLATED), **params):
    """Exactly the blocked links must carry nothing, on every route, and all must work again afterwards."""
    heal = await bench.inject("partition", ["n1"], **params)
    during, healed, after = await bench.exchange(), await heal(), await bench.exchange()
    leaked = {route: sum(len(during[route].get(link, ())) for link in blocked) for route in ROUTES}
    sources = [(bench.observer.address(link[0]), source) for link, each in after["own Service"].items() for source, _ in each]
    is_exact = all(set(during[route]) == ALL_LINKS - blocked and set(after[route]) == ALL_LINKS for route in ROUTES)
    delivered = {route: sum(len(after[route].get(link, ())) for link in blocked) for route in ROUTES}
    masqueraded = all(own != source for own, source in sources)
    return {"passed": is_exact and healed["exercised"], "during": leaked, "after": delivered, "masqueraded": masqueraded}


async def measure_one_way_partition(bench):
    return await measure_partition(bench, {link for link in ISOLATED if link[0] == "etcd-0"}, shape="one-way", direction="out")


async def measure_leak(bench):
    """Without nft, masqueraded traffic passes a partition. The partition must then not count as verified."""
    evidence = await bench.plane.cut("leaky", [("n1", "n2"), ("n2", "n1")])
    during = await bench.exchange()
    await bench.plane.undo("leaky")
    leaked = {route: len(during[route].get(("etcd-0", "etcd-1"), ())) for route in ROUTES}
    is_honest = not evidence["in_place"] and "--agent-image" in evidence["why"]
    return {"passed": is_honest and leaked["own Service"] > 0 == leaked["pod"], "during": leaked, "says": evidence.get("why", "")[:200]}


async def measure_delay(bench):
    heal = await bench.inject("delay", ["n1"], delay="100ms", jitter="0ms")
    during, healed, after = await bench.exchange(shared=False), await heal(), await bench.exchange()

    def median_ms(arrived, route, links):
        return round(statistics.median(seconds for link in links for _, seconds in arrived[route][link]) * 1e3, 1)

    slow, spared = [median_ms(during, route, ISOLATED) for route in ROUTES[:2]], median_ms(during, "pod", ALL_LINKS - ISOLATED)
    figures = {"pod_ms": slow[0], "own_service_ms": slow[1], "other_links_ms": spared, "after_ms": median_ms(after, "pod", ISOLATED)}
    return {"passed": 100 <= min(slow) <= max(slow) < 200 and max(spared, figures["after_ms"]) < 50 and healed["exercised"], **figures}


async def measure_loss(bench):
    heal = await bench.inject("loss", ["n1"], chance=0.5, correlation=0)
    during, healed, after = await bench.exchange(50), await heal(), await bench.exchange(50)
    is_honest = "the Service to-all selects several pods" in healed.get("unverified", "")  # a sender cannot degrade that route
    lost = [round(1 - sum(len(each["pod"].get(link, ())) for link in ISOLATED) / (50 * len(ISOLATED)), 2) for each in (during, after)]
    return {"passed": 0.3 < lost[0] < 0.7 and lost[1] == 0 and is_honest, "lost": lost[0], "lost_after": lost[1]}


async def measure_reset(bench):
    peers = {bench.observer.address(pod) for pod in PODS}
    before = [each for each in await bench.ask("list_connections", only="etcd-0") if each[1] in peers]
    await bench.inject("reset", ["n1"])
    left = [each for each in await bench.ask("list_connections", only="etcd-0") if each in before]
    return {"passed": bool(before) and not left, "connections": len(before), "left": len(left)}


async def measure_dns(bench):
    heal = await bench.inject("dns", ["n1"])
    during, _, after = await bench.ask("can_resolve"), await heal(), await bench.ask("can_resolve")
    return {"passed": during == {pod: pod != "etcd-0" for pod in PODS} and all(after.values()), "resolves": during}


async def _measure_stopped(bench, name, low, high, **params):
    heal = await bench.inject(name, ["n2"], **params)
    during, healed, after = (
        await bench.ask("measure_stopped", only="etcd-1"),
        await heal(),
        await bench.ask("measure_stopped", only="etcd-1"),
    )
    return {"passed": low <= during <= high and after == 0 and healed["exercised"], "stopped": round(during, 2), "stopped_after": after}


async def measure_pause(bench):
    return await _measure_stopped(bench, "pause", 1, 1)


async def measure_slow_cpu(bench):
    return await _measure_stopped(bench, "slow_cpu", 0.6, 0.97, percent=20)


async def measure_clock(bench):
    heal = await bench.inject("clock", ["n2"], shape="bump", offset="3600s")
    during, _, after = await bench.ask("read_clock_offset", 2379), await heal(), await bench.ask("read_clock_offset", 2379)
    errors = [*(offset - 3600 * (pod == "etcd-1") for pod, offset in during.items()), *after.values()]
    return {"passed": max(map(abs, errors)) <= 2, "offset_s": during, "offset_after_s": after["etcd-1"]}


async def measure_memory(bench):
    heal = await bench.inject("memory", ["n3"], headroom=256)
    during, _, after = await bench.ask("list_effects", only="etcd-2"), await heal(), await bench.ask("list_effects", only="etcd-2")
    return {"passed": "memory limit" in during and "memory limit" not in after, "during": during}


async def measure_kill(bench, name="kill", node="n2", held_s=4):
    """The container must stay down for longer than the kubelet would allow, and come back in the same pod with the same address."""
    pod, before = PODS[int(node[1]) - 1], await bench.refresh()
    heal = await bench.inject(name, [node])
    await asyncio.sleep(held_s)
    during = await bench.refresh()
    was_down, healed, after = await bench.ask("measure_stopped", 0.01, only=pod) is None, await heal(), await bench.refresh()
    is_same = during == before and after == {**before, pod: (*before[pod][:2], before[pod][2] + 1)}
    is_up = await bench.ask("measure_stopped", 0.01, only=pod) == 0
    figures = {"same_pod_and_address": is_same, "restarted_after_s": healed["nodes"][node]["restarted_after_s"]}
    return {"passed": was_down and is_same and is_up and healed["exercised"] and not bench.list_events("unexpected-exit"), **figures}


async def measure_stop(bench):
    return await measure_kill(bench, "stop", "n3")


async def measure_delete(bench):
    """The pod is replaced during a partition, which then must not count. Its new pod must get an agent, and the others keep theirs."""
    before, heal = await bench.refresh(), await bench.inject("partition", ["n1"])
    began = time.monotonic()
    await bench.inject("delete", ["n1"], grace="1s")
    took_s, escaped, after = time.monotonic() - began, await heal(), await bench.refresh()
    is_new = after["etcd-0"][0] != before["etcd-0"][0] and after == {**before, "etcd-0": after["etcd-0"]}
    again = await measure_partition(bench)
    is_reported = not escaped["exercised"] and "Replaced" in [each["reason"] for each in bench.list_events("kubernetes")]
    is_clean = not any(map(bench.list_events, ("agent-lost", "unexpected-exit", "data-discarded")))
    figures = {"new_address": after["etcd-0"][1] != before["etcd-0"][1], "replaced_after_s": round(took_s, 1), "says": escaped.get("why")}
    return {"passed": is_new and is_reported and is_clean and again["passed"], **figures}


async def measure_rolling(bench):
    """Every pod must be replaced, and never two at once."""
    before, most_down = await bench.refresh(), 0
    rolling = asyncio.ensure_future(bench.inject("rolling", ["n1", "n2", "n3"], by="delete", limit="2s"))
    while not rolling.done():
        await asyncio.to_thread(bench.observer.refresh)
        pods = [pod for pod in bench.observer.pods.values() if "deletionTimestamp" not in pod["metadata"]]
        most_down = max(most_down, len(PODS) - sum(pod["status"]["phase"] == "Running" for pod in pods))
        await asyncio.sleep(0.3)
    await rolling
    replaced = sum(new[0] != before[pod][0] for pod, new in (await bench.refresh()).items())
    return {"passed": replaced == len(PODS) and most_down == 1, "replaced": replaced, "most_down_at_once": most_down}
