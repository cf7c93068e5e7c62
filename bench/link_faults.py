"""Measures link faults from outside, with processes in the nodes' namespaces, and how fast a partition takes effect.

    ./dev bench link_faults

It needs root, and uses three nodes in network namespaces, as the local cluster does. It adds rows to the table of faults; the timings go to
bench/figures/faults_speed.jsonl.
"""

from __future__ import annotations

import asyncio
import json
import statistics
import subprocess
import sys
import time
from typing import Any

from fault_table import add_fault_row
from validation import FIGURES, TOP, describe_commit

sys.path.insert(0, str(TOP))
from splitbrain.harness.clusters.backends.agent import AgentBackend
from testkit.nemeses.lab import NET, Lab
from testkit.nemeses.link_talk import EchoServer, measure_link

N2_ADDRESS = NET + "2"
PARTITION_COUNT = 20
BOTH_WAYS, ONE_WAY = [("n1", "n2"), ("n2", "n1")], [("n1", "n2")]
HEARTBEAT_SCRIPT = """
import json, os, select, socket, sys, time
me, net = sys.argv[1], sys.argv[2]
made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
made.bind((net + me, 9300))
heard, gaps, beat = {}, {}, 0.0
print("ready", flush=True)
while True:
    now = time.monotonic()
    if now - beat > 0.001:
        beat = now
        for other in "123":
            if other != me: made.sendto(me.encode(), (net + other, 9300))
    for ready in select.select([0, made], [], [], 0.0005)[0]:
        if ready is made:
            who, now = made.recv(9).decode(), time.monotonic()
            if now - heard.get(who, now) > 0.15: gaps[who] = (heard[who], now)
            heard[who] = now
        else:
            if not os.read(0, 2): sys.exit()
            print(json.dumps(gaps), flush=True); gaps = {}
"""


def spawn(lab: Lab, node: str, program: str, *arguments: str) -> subprocess.Popen[str]:
    """Start a Python program in a node's namespace, and return its process once it has printed its first line."""
    command = ["nsenter", "--net=" + lab.netns(node), sys.executable, "-I", "-c", program, *arguments]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
    assert process.stdout is not None and process.stdout.readline()
    return process


async def measure_degraded_links(lab: Lab, plane: AgentBackend) -> None:
    """Add a row for each way of degrading a link."""
    near, far = (["nsenter", "--net=" + lab.netns(name)] for name in ("n1", "n2"))

    def udp(number: int = 300) -> dict[str, Any]:
        return measure_link(near, N2_ADDRESS, "udp", number)

    def describe_healed() -> str:
        seen = udp(100)
        clean = not (seen["copies"] or seen["broken"] or seen["overtaken"])
        return f"{seen['came']} of 100 datagrams, round trip {seen['rtt_ms']:.2f} ms" + ("" if clean else f", but {seen}")

    async def row(fault: str, pairs: list[tuple[str, str]], describe: Any, **shaping: float) -> None:
        found = await plane.shape("1", pairs, **shaping)
        assert found["in_place"], found
        measured = describe()
        figures = await plane.undo("1")
        assert figures["in_place"] and figures["exercised"], figures
        add_fault_row(fault, "local", found["mechanism"], measured, describe_healed())

    with EchoServer(far, N2_ADDRESS):
        await row(
            "delay 50 ms, both ways",
            BOTH_WAYS,
            lambda: "round trip {rtt_ms:.1f} ms ({least_ms:.1f} to {most_ms:.1f})".format(**udp(100)),
            delay_ms=50,
        )
        await row(
            "delay 50 ms, jitter 10 ms, both ways",
            BOTH_WAYS,
            lambda: "round trip {rtt_ms:.1f} ms ({least_ms:.1f} to {most_ms:.1f})".format(**udp(100)),
            delay_ms=50,
            jitter_ms=10,
        )
        await row(
            "loss 20 % in bursts",
            ONE_WAY,
            lambda: f"{100 - udp(2000)['came'] / 20:.1f} % of 2000 datagrams lost",
            loss=0.2,
            correlation=0.75,
        )
        await row("loss 20 %", ONE_WAY, lambda: f"{100 - udp(2000)['came'] / 20:.1f} % of 2000 datagrams lost", loss=0.2)
        await row("duplicate 20 %", ONE_WAY, lambda: f"{udp(1000)['copies'] / 10:.1f} % of 1000 datagrams twice", duplicate=0.2)
        await row(
            "reorder 20 %, delay 50 ms",
            ONE_WAY,
            lambda: "{overtaken} of 300 datagrams overtaken, {least_ms:.1f} to {most_ms:.1f} ms".format(**udp()),
            reorder=0.2,
            delay_ms=50,
        )
        await row(
            "corrupt 20 %",
            ONE_WAY,
            lambda: "of 1000 datagrams without checksum {came} whole, {broken} broken, the rest dropped".format(**udp(1000)),
            corrupt=0.2,
        )
        for kbit, size in ((1000, 300_000), (10_000, 3_000_000)):
            await row(
                f"rate {kbit} kbit/s",
                ONE_WAY,
                lambda size=size: f"{measure_link(near, N2_ADDRESS, 'bulk', size)['kbit']:.0f} kbit/s of TCP",
                rate_kbit=kbit,
            )
        fast = measure_link(near, N2_ADDRESS, "bulk", 200_000_000)["kbit"] / 1e6
        assert (await plane.shape("1", BOTH_WAYS, delay_ms=0.001))["in_place"]
        slow = measure_link(near, N2_ADDRESS, "bulk", 30_000_000)["kbit"] / 1e6
        await plane.undo("1")
        add_fault_row(
            "a link that is carried, not worsened", "local", "userspace", f"{slow:.2f} Gbit/s of TCP", f"{fast:.2f} Gbit/s of TCP"
        )


async def measure_reset_and_flap(lab: Lab, plane: AgentBackend) -> None:
    """Add rows for connection resets and flapping links."""
    near, far = (["nsenter", "--net=" + lab.netns(name)] for name in ("n1", "n2"))
    script = "import socket, sys, time\ns = socket.create_connection((sys.argv[1], 9100))\nprint('on', flush=True)\n"
    script += "try: s.recv(1)\nexcept OSError as error: print(time.monotonic(), type(error).__name__, flush=True)"
    with EchoServer(far, N2_ADDRESS):
        clients = [spawn(lab, "n1", script, N2_ADDRESS) for _ in range(20)]
        begin = time.monotonic()
        found = await plane.reset("1", BOTH_WAYS)
        ends = [client.stdout.readline().split() for client in clients if client.stdout]
        late = max(float(end[0]) - begin for end in ends) * 1e3
        assert {end[1] for end in ends} == {"ConnectionResetError"} and found["in_place"]
        for client in clients:
            client.wait()
        again = measure_link(near, N2_ADDRESS, "tcp", 20)["rtt_ms"]
        add_fault_row(
            "reset",
            "local",
            found["mechanism"],
            f"{len(ends)} idle connections: ECONNRESET within {late:.0f} ms",
            f"new connections, round trip {again:.2f} ms",
        )
        found = await plane.flap("1", BOTH_WAYS, down_s=0.25, up_s=0.25)
        seen = measure_link(near, N2_ADDRESS, "udp", 1500)
        figures = await plane.undo("1")
        measured = f"{100 - seen['came'] / 15:.0f} % of 1500 datagrams lost, {figures['flaps']} times up"
        measured += f", {figures['late_ms_max']:.0f} ms late at worst"
        after = measure_link(near, N2_ADDRESS, "udp", 100)
        add_fault_row("flap, period 500 ms", "local", found["mechanism"], measured, f"{after['came']} of 100 datagrams")


async def measure_partition_speed(lab: Lab, plane: AgentBackend) -> dict[str, Any]:
    """Block and heal all links of three nodes repeatedly, and return the timings.

    Heartbeats every millisecond show how long each step takes, and how far apart in time the nodes are affected.
    """
    beats = {i: spawn(lab, "n" + i, HEARTBEAT_SCRIPT, i, NET) for i in "123"}

    def read_gaps() -> list[tuple[float, float]]:
        found = []
        for each in beats.values():
            each.stdin.write("?\n")
            found += list(json.loads(each.stdout.readline()).values())
        return found

    pairs = [(f"n{a}", f"n{b}") for a in "123" for b in "123" if a != b]
    await asyncio.sleep(0.5)
    read_gaps()
    rows: dict[str, list[float]] = {name: [] for name in ("apply_ms", "heal_ms", "cut_apart_ms", "heal_apart_ms", "asked_to_silent_ms")}
    for number in range(PARTITION_COUNT):
        requested_at = time.monotonic()
        found = await plane.cut(str(number), pairs)
        assert found["in_place"], found
        await asyncio.sleep(0.1)
        figures = await plane.undo(str(number))
        assert figures["in_place"] and figures["exercised"], figures
        await asyncio.sleep(0.1)
        silent = read_gaps()
        assert len(silent) == len(pairs), silent
        last, first = [gap[0] for gap in silent], [gap[1] for gap in silent]
        rows["apply_ms"].append(found["took_ms"])
        rows["heal_ms"].append(figures["took_ms"])
        rows["cut_apart_ms"].append((max(last) - min(last)) * 1e3)
        rows["heal_apart_ms"].append((max(first) - min(first)) * 1e3)
        rows["asked_to_silent_ms"].append((max(last) - requested_at) * 1e3)
    for each in beats.values():
        each.kill()
        each.wait()
    return {name: {"median": round(statistics.median(values), 1), "max": round(max(values), 1)} for name, values in rows.items()}


async def measure() -> None:
    """Run all measurements on one set of nodes."""
    lab = Lab()
    try:
        plane = AgentBackend(lab, lambda kind, fields: None, print)
        await plane.open()
        figures = await measure_partition_speed(lab, plane)
        print(f"  3-node cut, {PARTITION_COUNT} times: {figures}", flush=True)
        with (FIGURES / "faults_speed.jsonl").open("a") as file:
            file.write(
                json.dumps({"commit": describe_commit(), "case": "3-node cut on a bridge", "cuts": PARTITION_COUNT, **figures}) + "\n"
            )
        measured = (
            "applied in {apply_ms[median]} ms (at most {apply_ms[max]}), all nodes within {cut_apart_ms[median]} ms ({cut_apart_ms[max]})"
        )
        after = "applied in {heal_ms[median]} ms (at most {heal_ms[max]}), all within {heal_apart_ms[median]} ms ({heal_apart_ms[max]})"
        add_fault_row(
            "partition, all links of 3 nodes",
            "local",
            (await plane.mechanisms())["links"].name,
            measured.format(**figures),
            after.format(**figures),
        )
        await measure_degraded_links(lab, plane)
        await measure_reset_and_flap(lab, plane)
        await plane.close()
    finally:
        lab.close()


if __name__ == "__main__":
    asyncio.run(measure())
