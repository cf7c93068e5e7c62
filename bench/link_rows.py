"""Measures faults on the link between two nodes, with a process in each. The Docker and ssh measurements share it."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Sequence
from typing import Any

from fault_table import add_fault_row
from validation import TOP

sys.path.insert(0, str(TOP))

from testkit.nemeses.link_talk import measure_link

BOTH_WAYS, ONE_WAY = [("n1", "n2"), ("n2", "n1")], [("n1", "n2")]
Formatter = Callable[[dict[str, Any]], str]


class LinkRows:
    """Measures the link from n1 to n2's address, and adds rows to the table of faults.

    `near` is the command prefix that enters n1's network namespace. All faults use the fault id "1".
    """

    def __init__(self, cluster: str, plane: Any, near: Sequence[str], address: str) -> None:
        self.cluster, self.plane, self.near, self.address = cluster, plane, near, address

    async def send_traffic(self, what: str, number: int) -> dict[str, Any]:
        """Send `number` UDP round trips (`what` is "udp") or bytes of TCP ("bulk"), and return the statistics."""
        return dict(await asyncio.to_thread(measure_link, self.near, self.address, what, number))

    async def describe_link(self) -> str:
        """Measure the link as it is now, and describe it in a sentence."""
        seen = await self.send_traffic("udp", 100)
        return f"{seen['came']} of 100 datagrams, round trip {seen['rtt_ms']:.2f} ms"

    async def undo_fault(self) -> dict[str, Any]:
        """Undo the current fault, and return its figures."""
        figures = dict(await self.plane.undo("1"))
        assert figures["in_place"] and figures["exercised"], figures
        return figures

    async def measure_fault(self, fault: str, found: Any, number: int, words: Formatter) -> None:
        """Measure the verified fault `found` with `number` datagrams, undo it, measure again, and add a row."""
        assert found["in_place"], found
        measured = words(await self.send_traffic("udp", number))
        figures = await self.undo_fault()
        measured += f", {figures['flaps']} times up" if "flaps" in figures else ""
        add_fault_row(fault, self.cluster, found["mechanism"], measured, await self.describe_link())

    async def measure_degraded_links(self) -> None:
        """Add a row for each way of degrading a link."""
        shape = self.plane.shape
        trip = "round trip {rtt_ms:.1f} ms ({least_ms:.1f} to {most_ms:.1f})"
        await self.measure_fault("delay 50 ms, both ways", await shape("1", BOTH_WAYS, delay_ms=50), 100, lambda s: trip.format(**s))
        lost = "{:.1f} % of 2000 datagrams lost"
        await self.measure_fault("loss 20 %", await shape("1", ONE_WAY, loss=0.2), 2000, lambda s: lost.format(100 - s["came"] / 20))
        twice = "{:.1f} % of 1000 datagrams twice"
        await self.measure_fault("duplicate 20 %", await shape("1", ONE_WAY, duplicate=0.2), 1000, lambda s: twice.format(s["copies"] / 10))
        overtaken = "{overtaken} of 300 datagrams overtaken, {least_ms:.1f} to {most_ms:.1f} ms"
        late = await shape("1", ONE_WAY, reorder=0.2, delay_ms=50)
        await self.measure_fault("reorder 20 %, delay 50 ms", late, 300, lambda s: overtaken.format(**s))
        broken = "of 1000 datagrams without checksum {came} whole, {broken} broken, the rest dropped"
        await self.measure_fault("corrupt 20 %", await shape("1", ONE_WAY, corrupt=0.2), 1000, lambda s: broken.format(**s))
        for kbit, size in ((1000, 300_000), (10_000, 3_000_000)):
            found = await shape("1", ONE_WAY, rate_kbit=kbit)
            assert found["in_place"], found
            got = await self.send_traffic("bulk", size)
            await self.undo_fault()
            add_fault_row(
                f"rate {kbit} kbit/s", self.cluster, found["mechanism"], f"{got['kbit']:.0f} kbit/s of TCP", await self.describe_link()
            )
        flap_loss = "{:.0f} % of 1500 datagrams lost"
        flapping = await self.plane.flap("1", BOTH_WAYS, down_s=0.25, up_s=0.25)
        await self.measure_fault("flap, period 500 ms", flapping, 1500, lambda s: flap_loss.format(100 - s["came"] / 15))
