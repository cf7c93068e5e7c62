"""quorum_store's storage, crashed at every disk operation: no acknowledged write is lost, and no deleted value comes back."""

import asyncio
import contextlib
import random

import pytest

from splitbrain.targets.quorum_runtime import kind_hint
from splitbrain.targets.quorum_runtime.cells import Cells
from splitbrain.targets.quorum_runtime.durable import CorruptData
from splitbrain.targets.quorum_store.node import kind_lww
from splitbrain.targets.quorum_store.node.compaction import Compaction
from splitbrain.targets.quorum_store.node.compaction_forgetful import Forgetful
from splitbrain.targets.quorum_store.node.compaction_naive import Careless
from splitbrain.targets.quorum_store.node.segments import decode, encode, merge_tables
from tests.targets.faulty_disk import DiskDied, FaultyDisk

KEYS, ROUNDS = 6, 9
WRITTEN = kind_lww.write([1, "n1", 1, 1], "here")


def open_cells(disk, log=Compaction, fsync="always"):
    cells = Cells("n1", disk, {"lww": kind_lww, "hint": kind_hint}, fsync)
    cells.log = log(cells)
    cells.recover()
    return cells


def state_of(cells):
    return {f"k{i}": cells.get("lww", f"k{i}") for i in range(KEYS)}


class CrashSimulation:
    """A node that is repeatedly run until its disk dies. It tracks which states were acknowledged and which only attempted.

    `power` is the share of crashes that are power losses.
    """

    def __init__(self, seed, power, **how):
        self.rng, self.power, self.how = random.Random(seed), power, how
        self.acknowledged = {f"k{i}": kind_lww.EMPTY for i in range(KEYS)}
        self.attempted, self.epoch, self.violations = {}, 0, []

    async def run_until_crash(self, disk):
        """Recover and check the state; then write, delete and drop tombstones of several cells concurrently, with compactions between."""
        self.disk = disk
        try:
            cells = open_cells(disk, **self.how)
            if not disk.dead:
                self.check_recovered(cells)
            for number in range(ROUNDS):
                if disk.dead:
                    return
                self.attempted = {}
                changes = [self.changes(cells, f"k{i}") for i in self.rng.sample(range(KEYS), 3)]
                ends = await asyncio.gather(*changes, *([cells.log.compact()] if number % 2 else []), return_exceptions=True)
                for error in (end for end in ends if isinstance(end, BaseException)):
                    raise error
        except CorruptData as damaged:
            self.violations.append(str(damaged))
        except DiskDied:
            return

    def check_recovered(self, cells):
        held = state_of(cells)
        self.violations += [
            key for key in held if held[key] not in (self.acknowledged[key], self.attempted.get(key, self.acknowledged[key]))
        ]
        self.violations += ["epoch"] * (cells.epoch <= self.epoch)
        self.acknowledged, self.epoch = held, cells.epoch

    async def changes(self, cells, key):
        for _ in range(3):  # so that some come while a compaction is at work
            if not self.disk.dead:
                await self.change(cells, key)

    async def change(self, cells, key):
        held = cells.get("lww", key)
        if held[2] and self.rng.random() < 0.5:
            self.attempted[key] = kind_lww.EMPTY
            await cells.drop("lww", key, held)
        else:
            self.attempted[key] = kind_lww.write(cells.new_tag(held[0][0] + 1), self.rng.random(), self.rng.random() < 0.4)
            await cells.join("lww", key, self.attempted[key])
        if not self.disk.dead:
            self.acknowledged[key] = self.attempted[key]

    def disk_after_crash(self, steps=10**9):
        """Return the disk as the next start finds it."""
        return self.disk.after_power_loss(self.rng, steps) if self.rng.random() < self.power else self.disk.after_kill(steps)


async def find_failing_steps(seed, power, **how):
    """Yield the steps at which a crash, followed by another one soon after, loses or resurrects data."""
    whole = FaultyDisk()
    await CrashSimulation(seed, power, **how).run_until_crash(whole)
    assert whole.steps_done > 60
    for step in range(1, whole.steps_done + 2):
        life = CrashSimulation(seed, power, **how)
        await life.run_until_crash(FaultyDisk(step))
        await life.run_until_crash(life.disk_after_crash(life.rng.choice([life.rng.randint(1, 12), life.rng.randint(12, 60)])))
        await life.run_until_crash(life.disk_after_crash())
        if life.violations:
            yield step, life.violations


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "power"), [(1, 0.0), (2, 1.0), (3, 0.5)], ids=["kill", "power", "both"])
async def test_crash_at_any_step_loses_and_resurrects_nothing(seed, power):
    assert [found async for found in find_failing_steps(seed, power)] == []


@pytest.mark.costly
async def test_kill_during_compaction_then_power_loss_during_recovery_loses_nothing():
    for step in range(1, 30):
        for later in range(1, 30):
            disk = FaultyDisk()
            cells = open_cells(disk)
            for number in range(3):
                await cells.join("lww", f"k{number}", WRITTEN)
            disk.steps_left = step
            await cells.log.compact()
            disk = disk.after_kill(later)
            with contextlib.suppress(DiskDied):
                open_cells(disk)
            held = open_cells(disk.after_power_loss(random.Random(step * later))).states["lww"]
            assert held == {f"k{number}": WRITTEN for number in range(3)}, (step, later)


async def test_write_after_log_rotation_is_durable_before_segment_is_written():
    for seed in range(10):
        cells = open_cells(disk := FaultyDisk())
        await cells.join("lww", "k0", WRITTEN)
        cells.log._add = lambda table, log: None
        await cells.log.compact()
        await cells.join("lww", "k1", WRITTEN)
        assert open_cells(disk.after_power_loss(random.Random(seed))).states["lww"] == {"k0": WRITTEN, "k1": WRITTEN}


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("how", "power"),
    [
        ({"log": Careless}, 0.0),
        ({"log": Careless}, 1.0),
        ({"log": lambda cells: Forgetful(cells, "tombstones")}, 0.0),
        ({"fsync": "never"}, 1.0),
    ],
    ids=["careless, kill", "careless, power", "forgetful, kill", "not synced, power"],
)
async def test_each_flawed_compaction_is_detected(how, power):
    assert await anext(find_failing_steps(1, power, **how))


@pytest.mark.parametrize(
    ("log", "left"), [(Compaction, ["to n3"]), (lambda cells: Forgetful(cells, "hints"), [])], ids=["kept", "forgotten"]
)
async def test_a_hint_survives_a_restart_unless_the_merge_forgets_it(log, left):
    cells = open_cells(disk := FaultyDisk(), log)
    await cells.join("hint", "to n3", {"since": 1.0})
    await cells.log.compact()
    assert cells.keys("hint") == ["to n3"]
    assert open_cells(disk.after_kill(), log).keys("hint") == left


@pytest.mark.costly
async def test_disk_usage_does_not_grow_with_history():
    disk = FaultyDisk()
    cells = open_cells(disk)
    for round_ in range(60):
        for key in range(20):
            await cells.join("lww", f"k{key}", kind_lww.write(cells.new_tag(round_), "x" * 50))
        await cells.log.compact()
    assert len(cells.log.segments) < 8
    assert sum(len(file.content) for file in disk.files.values()) < 8 * 20 * 120
    assert state_of(open_cells(disk.after_kill())) == state_of(cells)


async def test_dropped_cell_stays_dropped_when_newer_segments_merge():
    cells = open_cells(disk := FaultyDisk())
    deleted = kind_lww.write(cells.new_tag(1), None, True)
    for key in range(KEYS * 8):
        await cells.join("lww", f"k{key}", deleted)
    await cells.log.compact()
    assert await cells.drop("lww", "k0", deleted)
    for number in range(4):
        await cells.join("lww", "k1", kind_lww.write(cells.new_tag(2 + number), number))
        await cells.log.compact()
    assert len(cells.log.segments) == 2
    assert "k0" not in open_cells(disk.after_kill()).states["lww"]


def test_deletion_marker_is_kept_until_merged_into_oldest_segment():
    older, newer = {("lww", "a"): 1, ("lww", "b"): 1}, {("lww", "a"): None}
    assert merge_tables([newer], oldest=False) == newer
    assert merge_tables([older, newer], oldest=True) == {("lww", "b"): 1}


def test_truncated_segment_is_refused():
    table = {("lww", f"k{i}"): [i] for i in range(500)}
    data = encode(table)
    assert decode(data, "s") == table
    for end in (0, 1, len(data) // 2, len(data) - 1):
        with pytest.raises(CorruptData, match="is corrupt"):
            decode(data[:end], "s")


async def test_log_size_includes_entries_from_earlier_starts():
    cells = open_cells(disk := FaultyDisk())
    await cells.join("lww", "k", kind_lww.write(cells.new_tag(1), "x" * 1000))
    for _ in range(3):
        cells = open_cells(disk := disk.after_kill())
    assert cells.log.size == len(disk.files["log"].content) > 1000


async def test_a_log_with_segments_is_not_opened_without_compaction():
    cells = open_cells(disk := FaultyDisk())
    await cells.join("lww", "k", kind_lww.write(cells.new_tag(1), 1))
    await cells.log.compact()
    with pytest.raises(CorruptData, match="written with compaction"):
        Cells("n1", disk, {"lww": kind_lww}).recover()


async def test_missing_log_is_damage_even_if_it_is_the_only_one():
    cells = open_cells(disk := FaultyDisk())
    await cells.log.compact()
    await cells.join("lww", "k", WRITTEN)
    disk.remove(cells.log.name)
    with pytest.raises(CorruptData, match="is missing, but the manifest names it"):
        open_cells(disk.after_kill())


async def test_node_without_compaction_refuses_log_of_unfinished_compaction():
    cells = open_cells(disk := FaultyDisk())
    cells.log._add = lambda table, log: None
    await cells.log.compact()
    await cells.join("lww", "k", WRITTEN)
    with pytest.raises(CorruptData, match="written with compaction"):
        Cells("n1", disk.after_kill(), {"lww": kind_lww}).recover()
