"""Tests of disk faults on real writer processes: lost data, errors, slowness, and recovery afterwards."""

import asyncio
import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.protocols.site import Node
from splitbrain.nemeses.agent.disks import loops, volumes
from splitbrain.nemeses.agent.disks.shutdown import shut_down
from splitbrain.nemeses.agent.disks.slow import MAX_PROBE_S, DiskThrottler
from splitbrain.nemeses.bit_flip import BitFlip
from splitbrain.nemeses.chunks import Chunks
from splitbrain.nemeses.disk_eio import DiskEio
from splitbrain.nemeses.disk_full import DiskFull
from splitbrain.nemeses.disk_slow import DiskSlow
from splitbrain.nemeses.power import Power
from splitbrain.nemeses.shared.damage import fixed_minority
from splitbrain.nemeses.truncate import Truncate
from testkit.nemeses.disk_lab import AGENT, DiskLab, lab, needs_disks, until

pytestmark = [pytest.mark.cluster, pytest.mark.timing, needs_disks, pytest.mark.asyncio]


def view(disk_lab, seed=1):
    async def no_primaries():
        return ()

    return View([node.name for node in disk_lab.nodes], {}, no_primaries, Random(seed), 1.0)


async def inject_fault(disk_lab, fault, targets, token="1", **params):
    """Inject a fault with its defaults and these parameters."""
    return await fault.inject(disk_lab.plane, token, targets, {**fault.params, **params}, view(disk_lab))


@pytest.mark.slow
async def test_power_loss_keeps_what_was_synced_and_loses_the_rest(tmp_path):
    async with lab(tmp_path) as disk_lab:
        saved = {node: writer.done() for node, writer in disk_lab.writers.items()}
        await disk_lab.plane.settle_disks()
        await until(lambda: all(writer.done() > saved[node] + 100 for node, writer in disk_lab.writers.items()), 10)
        outcome = await inject_fault(disk_lab, Power(), ["n1", "n2"])
        assert outcome.result == "injected", outcome.why
        done = {node: writer.done() for node, writer in disk_lab.writers.items()}
        assert not any(writer.errors() for writer in disk_lab.writers.values())  # no node saw an error before it was killed
        for report in outcome.evidence["nodes"].values():
            assert report["returned"] == 0 and report["replayed"] and report["lost"]["bytes_lost"] > 0
        assert (await disk_lab.plane.traces()) == ["n1 is killed", "n2 is killed"]
        healed = await Power().heal(disk_lab.plane, "1")
        assert healed.result == "healed" and healed.evidence["exercised"]
        for node, writer in disk_lab.writers.items():
            (kept,) = [words for words in writer.said() if words[0] == "kept"]
            synced, lazy = int(kept[1]), int(kept[2])
            assert done[node] <= synced <= done[node] + 1
            assert saved[node] <= lazy < done[node] - 50
        assert (await disk_lab.plane.traces()) == []


@pytest.mark.slow
@pytest.mark.parametrize(("journal", "kept"), [("written", True), ("lost", False)])
async def test_unsynced_rename_survives_only_if_the_journal_is_written(tmp_path, journal, kept):
    async with lab(tmp_path, 1) as disk_lab:
        os.kill((await disk_lab.status("n1")).pids[0], signal.SIGSTOP)  # its syncs would write the journal
        old, new = disk_lab.path("n1", "old"), disk_lab.path("n1", "new")
        old.write_text("whole")
        await disk_lab.plane.settle_disks()
        old.rename(new)
        await inject_fault(disk_lab, Power(), ["n1"], journal=journal)
        await Power().heal(disk_lab.plane, "1")
        assert new.exists() is kept and old.exists() is not kept


@pytest.mark.slow
async def test_power_loss_leaves_out_a_node_that_is_down(tmp_path):
    async with lab(tmp_path) as disk_lab:
        await disk_lab.plane.kill("k", ["n1"])
        outcome = await inject_fault(disk_lab, Power(), ["n1"])
        assert outcome.result == "skipped" and "already down" in outcome.why
        outcome = await inject_fault(disk_lab, Power(), ["n1", "n2"], "2")
        assert outcome.result == "injected" and outcome.evidence["left_out"] == ["n1"]
        assert (await disk_lab.plane.heal())["healed"]
        assert all(writer.process.poll() is None for writer in disk_lab.writers.values())


@pytest.mark.slow
async def test_power_loss_fails_and_is_undone_if_a_node_dies_during_it(tmp_path, monkeypatch):
    async with lab(tmp_path) as disk_lab:
        inject, emitted = disk_lab.plane.inject, []

        async def after_a_death(*args):
            disk_lab.writers["n1"].process.kill()
            disk_lab.writers["n1"].process.wait()
            return await inject(*args)

        monkeypatch.setattr(disk_lab.plane, "inject", after_a_death)
        monkeypatch.setattr(disk_lab.plane, "emit", lambda event: emitted.append((event.tag, event.nodes)))
        outcome = await inject_fault(disk_lab, Power(), ["n1", "n2"])
        assert outcome.result == "failed" and "n1 has no process to pause" in outcome.why
        assert emitted == [("may-exit", ["n1", "n2"]), ("may-exit-no-more", ["n1", "n2"])]  # what failed is undone at once
        monkeypatch.undo()
        assert (await disk_lab.plane.heal())["healed"]


@pytest.mark.slow
async def test_full_disk_gives_enospc_until_healed(tmp_path):
    async with lab(tmp_path) as disk_lab:
        outcome = await inject_fault(disk_lab, DiskFull(), ["n1"])
        assert outcome.result == "injected", outcome.why
        assert outcome.evidence["nodes"]["n1"]["free_bytes"] <= 8192
        await until(lambda: disk_lab.writers["n1"].errors() == {"ENOSPC"}, 10)
        assert not disk_lab.writers["n2"].errors()
        done = disk_lab.writers["n1"].done()
        healed = await DiskFull().heal(disk_lab.plane, "1")
        assert healed.result == "healed" and healed.evidence["exercised"], healed.evidence
        await until(lambda: disk_lab.writers["n1"].done() > done + 10, 5)
        assert (await disk_lab.plane.traces()) == []


@pytest.mark.slow
async def test_full_disk_is_not_exercised_if_space_remains(tmp_path):
    async with lab(tmp_path, 1) as disk_lab:
        await inject_fault(disk_lab, DiskFull(), ["n1"], left_bytes=1 << 26)
        healed = await DiskFull().heal(disk_lab.plane, "1")
        assert not healed.evidence["exercised"]


@pytest.mark.slow
async def test_failed_disk_gives_eio_until_remounted(tmp_path):
    async with lab(tmp_path) as disk_lab:
        outcome = await inject_fault(disk_lab, DiskEio(), ["n1"])
        assert outcome.result == "injected", outcome.why
        await until(lambda: disk_lab.writers["n1"].errors() & {"EIO"}, 5)
        assert not disk_lab.writers["n2"].errors()
        assert (await disk_lab.plane.traces()) == ["the disk of n1 has failed"]
        healed = await DiskEio().heal(disk_lab.plane, "1")
        assert healed.result == "healed" and healed.evidence["exercised"]
        await until(lambda: disk_lab.writers["n1"].done() > 10, 5)
        assert not disk_lab.writers["n1"].errors()
        kinds = [kind for kind, _ in disk_lab.events]
        assert kinds.count("may-exit") == kinds.count("may-exit-no-more") == 1


@pytest.mark.slow
async def test_busy_disk_keeps_its_node_down_until_released(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.clusters.backends.disks.BUSY_TIMEOUT_S", 0.1)
    async with lab(tmp_path) as disk_lab:
        argv = disk_lab.inside(["unshare", "--mount", "--propagation", "private", "sleep", "600"])  # with a copy of every mount
        copy = await asyncio.create_subprocess_exec(*argv)
        await until(lambda: Path(f"/proc/{copy.pid}/cmdline").read_bytes().startswith(b"sleep"), 5)
        try:
            outcome = await inject_fault(disk_lab, Power(), ["n1"])
            assert outcome.result == "failed" and f"process {copy.pid} (sleep 600) still uses" in outcome.why, outcome.why
            healed = await disk_lab.plane.heal()
        finally:
            copy.kill()
            await copy.wait()
        assert "the disk of n1 has failed" in healed["ours"] and not healed["healed"]
        assert len(disk_lab.ended) == 0 and disk_lab.writers["n1"].process.poll() is not None  # not restarted, since it would fail at once
        assert (await disk_lab.plane.heal())["healed"]
        await until(lambda: disk_lab.writers["n1"].done() > 10, 5)


@pytest.mark.slow
async def test_a_slow_disk_is_measured_by_the_node_itself(tmp_path):
    async with lab(tmp_path) as disk_lab:
        outcome = await inject_fault(disk_lab, DiskSlow(), ["n1"], kib_per_s=0, ops_per_s=8)
        if outcome.result != "injected" and "cgroup" in outcome.why:
            pytest.skip(outcome.why)
        assert outcome.result == "injected", outcome.why
        report = outcome.evidence["nodes"]["n1"]
        assert report["write_ms"] > 4 * report["before_ms"]
        done, other = disk_lab.writers["n1"].done(), disk_lab.writers["n2"].done()
        await until(lambda: disk_lab.writers["n1"].done() > done + 4, 10)
        slow = disk_lab.writers["n1"].took_ms(done)
        assert disk_lab.writers["n2"].done() - other > 3 * len(slow)
        healed = await DiskSlow().heal(disk_lab.plane, "1")
        assert healed.result == "healed" and healed.evidence["exercised"]
        done = disk_lab.writers["n1"].done()
        await until(lambda: disk_lab.writers["n1"].done() > done + 20, 5)
        assert sum(disk_lab.writers["n1"].took_ms(done + 1)) / 19 < sum(slow) / len(slow) / 3


@pytest.mark.slow
async def test_probe_of_a_congested_disk_ends_before_the_watchdog_acts(monkeypatch):
    throttle = object.__new__(DiskThrottler)
    throttle.bytes_per_s, throttle.per_s = 100, 5
    monkeypatch.setattr(DiskThrottler, "_time_synced_writes", lambda *_: signal.pause())
    assert throttle.measure() == (MAX_PROBE_S, MAX_PROBE_S)


@pytest.mark.slow
async def test_a_flipped_bit_is_read_back_and_replays_exactly(tmp_path):
    async with lab(tmp_path, 3, ["n3"]) as disk_lab:
        await disk_lab.kill(["n3"])
        before = disk_lab.path("n3", "synced").read_bytes()
        outcome = await inject_fault(disk_lab, BitFlip(), ["n3"], files="synced", count=3)
        assert outcome.result == "injected", outcome.why
        after = disk_lab.path("n3", "synced").read_bytes()
        acts = outcome.evidence["replay"]["exact"]["n3"]
        differ = {(offset, bit) for offset, (a, b) in enumerate(zip(before, after)) for bit in range(8) if (a ^ b) >> bit & 1}
        assert differ == {(act[2], act[3]) for act in acts} and len(differ) == 3
        await inject_fault(disk_lab, BitFlip(), ["n3"], "2", exact={"n3": acts})
        assert disk_lab.path("n3", "synced").read_bytes() == before


@pytest.mark.slow
async def test_damage_kills_the_node_first_and_spares_a_majority(tmp_path):
    async with lab(tmp_path, 3, ["n2", "n3"]) as disk_lab:
        outcome = await inject_fault(disk_lab, BitFlip(), ["n3"])
        assert outcome.result == "injected", outcome.why
        assert "n3 is killed" in await disk_lab.plane.traces()
        healed = await BitFlip().heal(disk_lab.plane, "1")
        assert healed.result == "healed" and healed.evidence["exercised"]
        with pytest.raises(Unsupported, match="minority"):
            await inject_fault(disk_lab, Truncate(), ["n2"], "2")
        assert (await inject_fault(disk_lab, Truncate(), ["n2"], "2", majority_too=True)).result == "injected"
        assert (await Truncate().heal(disk_lab.plane, "2")).result == "healed"


@pytest.mark.slow
async def test_truncate_shortens_a_file_and_chunks_copies_within_one(tmp_path):
    async with lab(tmp_path, 3, ["n3"]) as disk_lab:
        await until(lambda: disk_lab.writers["n3"].done() > 120, 10)
        await disk_lab.kill(["n3"])
        size = disk_lab.path("n3", "lazy").stat().st_size
        outcome = await inject_fault(disk_lab, Truncate(), ["n3"], files="lazy", bytes=500)
        (act,) = outcome.evidence["replay"]["exact"]["n3"]
        assert disk_lab.path("n3", "lazy").stat().st_size == size - act[2] and 1 <= act[2] <= 500
        outcome = await inject_fault(disk_lab, Chunks(), ["n3"], "2", files="synced", chunk_kib=1)
        ((_, path, source, target, length),) = outcome.evidence["replay"]["exact"]["n3"]
        now = disk_lab.path("n3", path).read_bytes()
        assert length == 1024 and now[source : source + length] == now[target : target + length]


@pytest.mark.slow
async def test_restored_chunk_has_its_earlier_content(tmp_path):
    async with lab(tmp_path, 3, ["n3"]) as disk_lab:
        place = disk_lab.path("n3", "state")
        place.write_bytes(b"a" * 8192)
        outcome_of = inject_fault(disk_lab, Chunks(), ["n3"], files="state", how="restore", age=0.5, service="alive", chunk_kib=4)
        task = asyncio.ensure_future(outcome_of)
        await asyncio.sleep(0.25)
        place.write_bytes(b"b" * 8192)
        outcome = await task
        assert outcome.result == "injected", outcome.why
        ((_, _, offset, length),) = outcome.evidence["replay"]["exact"]["n3"]
        expected = bytearray(b"b" * 8192)
        expected[offset : offset + length] = b"a" * length
        assert place.read_bytes() == bytes(expected)


@pytest.mark.slow
async def test_in_the_helix_layout_no_chunk_is_damaged_twice(tmp_path):
    async with lab(tmp_path, 3) as disk_lab:
        await disk_lab.kill(["n1", "n2", "n3"])
        for node in ("n1", "n2", "n3"):
            disk_lab.path(node, "table").write_bytes(bytes(64 * 1024))
        outcome = await inject_fault(disk_lab, BitFlip(), ["n1", "n2", "n3"], files="table", layout="helix", chunk_kib=1, count=60)
        assert outcome.result == "injected", outcome.why
        chunks = [{act[2] // 1024 for act in acts} for acts in outcome.evidence["replay"]["exact"].values()]
        assert all(chunks) and sum(map(len, chunks)) == len(set.union(*chunks))
        with pytest.raises(Unsupported):
            await inject_fault(disk_lab, BitFlip(), ["n1"], "2")


@pytest.mark.slow
async def test_pattern_that_matches_no_file_is_reported(tmp_path):
    async with lab(tmp_path, 3, ["n3"]) as disk_lab:
        outcome = await inject_fault(disk_lab, BitFlip(), ["n3"], files="*.wal")
        assert outcome.result == "failed" and "no file matches *.wal" in outcome.why
        assert disk_lab.writers["n3"].process.poll() is None


@pytest.mark.slow
async def test_agent_death_frees_space_and_failed_disk_is_still_remounted(tmp_path):
    async with lab(tmp_path) as disk_lab:
        await inject_fault(disk_lab, DiskFull(), ["n1"])
        await inject_fault(disk_lab, DiskEio(), ["n2"], "2")
        await until(lambda: disk_lab.writers["n1"].errors() == {"ENOSPC"}, 10)
        os.kill(disk_lab.plane.agent_pids[0], signal.SIGKILL)
        done = disk_lab.writers["n1"].done()
        await until(lambda: disk_lab.writers["n1"].done() > done + 10, 10)
        assert "the disk of n2 has failed" in await disk_lab.plane.traces()
        healed = await disk_lab.plane.heal()
        assert healed["healed"], healed
        await until(lambda: disk_lab.writers["n2"].done() > 10, 5)


@pytest.mark.slow
async def test_disk_is_full_again_after_power_loss(tmp_path):
    async with lab(tmp_path, 1) as disk_lab:
        await inject_fault(disk_lab, DiskFull(), ["n1"])
        outcome = await inject_fault(disk_lab, Power(), ["n1"], "2")
        assert outcome.result == "injected", outcome.why
        await Power().heal(disk_lab.plane, "2")
        await until(lambda: disk_lab.writers["n1"].errors() == {"ENOSPC"}, 10)  # it is full again
        await DiskFull().heal(disk_lab.plane, "1")
        await until(lambda: disk_lab.writers["n1"].done() > 10, 5)


async def test_foreign_disk_is_never_shut_down(tmp_path):
    place = {"root": "", "data": str(tmp_path), "disk": str(tmp_path), "device": "/dev/loop0", "pids": []}
    report = shut_down("nobody", {"n1": place}, "lost", seen=False)
    assert not report["n1"]["in_place"] and "so it is not touched" in report["n1"]["why"]
    (tmp_path / "still").write_text("writable")


async def test_only_the_named_runs_volumes_are_removed(tmp_path):
    disk_lab = DiskLab(tmp_path / "a", 1)
    try:
        assert volumes.remove_volumes("another") == ([], [])
        assert disk_lab.left() and all(loops.belongs_to(disk_lab.run_id, device) for device in disk_lab.devices.values())
        for fd in disk_lab.held:
            os.close(fd)
        disk_lab.held = []
        argv = disk_lab.inside([sys.executable, "-I", str(AGENT), "volume", "drop", disk_lab.run_id])
        done = await asyncio.to_thread(subprocess.run, argv, capture_output=True, check=True)
        assert len(json.loads(done.stdout)["removed"]) == 1
    finally:
        disk_lab.close()


async def test_missing_loop_permission_gives_a_hint_and_leaves_nothing(tmp_path):
    plan = {"run": "poor", "nodes": {"n1": {"image": f"{tmp_path}/x.img", "mount": ""}}, "autoclear": True}
    read_end, write_end = os.pipe()
    child = os.fork()
    if child == 0:
        os.setgid(65534)
        os.setuid(65534)
        os.write(write_end, json.dumps(volumes.create_volumes(plan)).encode())
        os._exit(0)
    answer = json.loads(os.read(read_end, 65536))
    await asyncio.to_thread(os.waitpid, child, 0)
    assert not answer["works"] and "loop" in answer["why"] and "root" in answer["mend"], answer
    assert list(tmp_path.iterdir()) == []


async def test_random_damage_always_selects_the_same_minority():
    names = [Node(f"n{i}", i).name for i in range(1, 6)]
    assert fixed_minority(names) == ["n4", "n5"] and fixed_minority(["n1", "n2"]) == []
    draws = [fault.draw(Random(seed), names, 1.0)[0] for fault in (BitFlip(), Truncate(), Chunks()) for seed in range(5)]
    assert all(target == ["n4", "n5"] for target in draws)
