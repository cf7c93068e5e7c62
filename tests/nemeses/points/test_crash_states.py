"""Tests of the states that a power loss leaves, on a real ext4 and against a model of what each byte may be."""

import ctypes
import mmap
import os
import signal
from random import Random

import pytest

from splitbrain.harness.clusters.install.volumes import NO_AUTO_FLUSH
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.nemeses.agent.disks import unsynced
from splitbrain.nemeses.power import Power
from testkit.nemeses.crash_model import check_state, write_randomly
from testkit.nemeses.disk_lab import lab, needs_disks

pytestmark = [pytest.mark.cluster, pytest.mark.slow, needs_disks, pytest.mark.asyncio]


async def prepare(disk_lab):
    """Stop the lab's own writer, whose syncs would commit the journal, and sync what it wrote."""
    os.kill((await disk_lab.status("n1")).pids[0], signal.SIGSTOP)
    await disk_lab.plane.settle_disks()


async def cut_power(disk_lab, **params):
    view = View(["n1"], {}, None, Random(1), 1.0)
    outcome = await Power().inject(disk_lab.plane, "1", ["n1"], {**Power.params, **params}, view)
    assert outcome.result == "injected", outcome.why
    await Power().heal(disk_lab.plane, "1")
    return outcome.evidence


@pytest.mark.parametrize("state", ["torn", "reordered", "metadata"])
async def test_every_byte_is_one_that_the_model_allows(tmp_path, state):
    async with lab(tmp_path, 1, needs=Power().needs({"unsynced": state})) as disk_lab:
        folder, remnants = disk_lab.path("n1", "files"), {}
        folder.mkdir()
        for seed in range(1, 6):
            await prepare(disk_lab)
            files = write_randomly(folder, Random(seed))
            evidence = await cut_power(disk_lab, unsynced=state, seed=seed)
            assert evidence["nodes"]["n1"]["state"]["partial"]
            assert check_state(folder, files, remnants) == []


async def test_every_named_state_is_one_that_the_model_allows(tmp_path):
    async with lab(tmp_path, 1) as disk_lab:
        folder, remnants = disk_lab.path("n1", "files"), {}
        folder.mkdir()
        parts = ["only:m-1", "without:m-1", "without-file:0", "before:m-2", "start:m-1", "most:m-1", "end:m-1", "ends:m-1"]
        for seed, params in enumerate([*({"unsynced": "reordered", "part": part} for part in parts), {"unsynced": "kept"}]):
            await prepare(disk_lab)
            files = write_randomly(folder, Random(seed))
            await cut_power(disk_lab, **params)
            assert check_state(folder, files, remnants) == []
        assert all((folder / name).read_bytes() == versions[-1] for name, versions in files.items())


async def test_named_states_are_those_that_ext4_leaves_when_it_writes_back_the_same_pages(tmp_path):
    """Linux may write any dirty page first, and sync_file_range(2) makes it do so. A plain power cut then shows the real state."""
    writes = [["table", 4096, 8192], ["log", 8192, 12288], ["head", 0, 4096]]  # an overwrite, an append, and an overwrite
    written_back = {
        "only:-1": [writes[2]],
        "without:-1": writes[:2],
        "without:-2": [writes[0], writes[2]],
        "without:-3": writes[1:],
        "before:-2": writes[:1],
        "start:-2": [writes[0], ["log", 8192, 4096]],
        "cut:-2": [writes[0], ["log", 8192, 4096], writes[2]],
        "most:-2": [writes[0], ["log", 8192, 8192]],
    }
    async with lab(tmp_path, 1) as disk_lab:

        async def crash(ranges, **params):
            for name, size in (("table", 16384), ("log", 8192), ("head", 4096)):
                disk_lab.path("n1", name).write_bytes(b"a" * size)
            await prepare(disk_lab)
            for name, offset, size in writes:
                with disk_lab.path("n1", name).open("r+b", buffering=0) as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)  # a large folio would be written back as a whole
                    for at in range(offset, offset + size, 4096):
                        os.pwrite(file.fileno(), b"b" * 4096, at)
            for name, offset, size in ranges:
                with disk_lab.path("n1", name).open("rb") as file:
                    assert ctypes.CDLL(None).sync_file_range(file.fileno(), ctypes.c_int64(offset), ctypes.c_int64(size), 7) == 0
            state = (await cut_power(disk_lab, **params))["nodes"]["n1"]["state"]
            assert state["file_system"] == "ext4 with its default options"
            return [disk_lab.path("n1", name).read_bytes() for name, _, _ in writes]

        states = [await crash([], unsynced="reordered", part=part, writes={"n1": writes}) for part in written_back]
        assert states == [await crash(ranges, journal="written") for ranges in written_back.values()]
        assert len(set(map(tuple, states))) == len(states)


async def test_overwrite_survives_although_an_earlier_rename_does_not(tmp_path):
    async with lab(tmp_path, 1) as disk_lab:
        disk_lab.path("n1", "old").write_text("aaa")
        await prepare(disk_lab)
        with disk_lab.path("n1", "old").rename(disk_lab.path("n1", "new")).open("r+") as file:
            file.write("b")
        await cut_power(disk_lab, unsynced="data")
        assert disk_lab.path("n1", "old").read_text() == "baa" and not disk_lab.path("n1", "new").exists()


async def test_dropped_pages_reach_the_disk_only_if_they_are_written_again(tmp_path):
    async with lab(tmp_path, 1) as disk_lab:
        (path := disk_lab.path("n1", "file")).write_bytes(b"a" * 8192)
        await prepare(disk_lab)
        with path.open("r+b", buffering=0) as file:
            os.pwrite(file.fileno(), b"b" * 12288, 4096)
            assert await disk_lab.plane._disks.drop("0", "n1", "file") == {"dropped_bytes": 12288}
            os.pwrite(file.fileno(), b"b" * 4096, 12288)
            os.fsync(file.fileno())
        await cut_power(disk_lab)
        assert path.read_bytes() == b"a" * 8192 + bytes(4096) + b"b" * 4096


async def test_model_rejects_lost_synced_data_and_foreign_bytes(tmp_path):
    for found in (b"a" * 512, b"a" * 512 + bytes(512), b"a" * 1023 + b"b", b"b" * 1025):
        (tmp_path / "file").write_bytes(found)
        assert check_state(tmp_path, {"file": [b"a" * 1024, b"b" * 1024]}, {})


async def test_append_is_torn_at_a_block_and_overwrite_at_a_sector(tmp_path):
    async with lab(tmp_path, 1) as disk_lab:
        log, table, seen = disk_lab.path("n1", "log"), disk_lab.path("n1", "table"), []
        for seed in (0, None):  # first a drawn seed, then the recorded one
            log.write_bytes(b"a" * 4096)
            table.write_bytes(b"a" * 4096)
            await prepare(disk_lab)
            with log.open("ab") as file:
                file.write(b"b" * 10_000)
            with table.open("r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
                memory[:] = b"b" * 4096
            evidence = await cut_power(disk_lab, unsynced="torn", seed=seen[0][0] if seed is None else seed)
            seen.append((evidence["replay"]["seed"], log.read_bytes(), table.read_bytes()))
        assert seen[0] == seen[1]
        assert log.read_bytes() in (b"a" * 4096 + b"b" * 4096, b"a" * 4096 + b"b" * 8192)
        assert table.read_bytes() in [(b"b" * 512 * kept).ljust(4096, b"a") for kept in range(1, 8)]
        says = evidence["nodes"]["n1"]["state"]["says"]
        assert says.startswith("torn write: log kept") and "table kept" in says and says.endswith("ext4 with its default options")


async def test_file_that_was_emptied_and_is_still_open_can_be_torn(tmp_path):
    async with lab(tmp_path, 1) as disk_lab:
        (log := disk_lab.path("n1", "log")).write_text("old")
        await prepare(disk_lab)
        with log.open("wb", buffering=0) as file:
            file.write(b"b" * 8192)
            view = View(["n1"], {}, None, Random(1), 1.0)
            await Power().inject(disk_lab.plane, "1", ["n1"], {**Power.params, "unsynced": "torn"}, view)
        await Power().heal(disk_lab.plane, "1")
        assert log.read_bytes() == b"b" * 4096


async def test_gap_in_an_append_names_the_mount_option_that_allows_it(tmp_path):
    async with lab(tmp_path, 1) as disk_lab:
        await prepare(disk_lab)
        disk_lab.path("n1", "log").write_bytes(b"b" * 8192)
        state = (await cut_power(disk_lab, unsynced="reordered"))["nodes"]["n1"]["state"]
        assert disk_lab.path("n1", "log").read_bytes() == bytes(4096) + b"b" * 4096
        assert state["file_system"] == "ext4 mounted with data=writeback"


async def test_rename_survives_without_its_data(tmp_path):
    async with lab(tmp_path, 1, needs=[NO_AUTO_FLUSH]) as disk_lab:
        for _ in range(2):  # the option outlasts a remount
            disk_lab.path("n1", "state").write_text("old")
            await prepare(disk_lab)
            disk_lab.path("n1", "state.tmp").write_text("new")
            disk_lab.path("n1", "state.tmp").rename(disk_lab.path("n1", "state"))
            state = (await cut_power(disk_lab, unsynced="metadata"))["nodes"]["n1"]["state"]
            assert disk_lab.path("n1", "state").read_text() == "" and not disk_lab.path("n1", "state.tmp").exists()
            assert state["says"].endswith("state kept 0 of 3 unsynced bytes; possible on ext4 mounted with noauto_da_alloc")


async def test_gap_never_begins_inside_a_sector(tmp_path):
    content, folder = Random(1).randbytes(4 * 4096), os.open(tmp_path, os.O_RDONLY)
    for seed in range(30):
        (tmp_path / "file").write_bytes(content[:100])
        unsynced.restore_part(folder, {"file": unsynced.CachedFile(len(content), {0: content})}, "reordered", unsynced.Choice(str(seed)))
        assert (tmp_path / "file").read_bytes()[:512] == content[:512]
    os.close(folder)


async def test_without_cachestat_whole_files_are_saved(tmp_path, monkeypatch):
    monkeypatch.setattr(unsynced, "SYS_CACHESTAT", -1)
    content = Random(1).randbytes(unsynced.CHUNK + 5)
    (tmp_path / "file").write_bytes(content)
    folder = os.open(tmp_path, os.O_RDONLY)
    saved = unsynced.save_unsynced(folder)
    assert b"".join(saved["file"].chunks.values()) == content
    assert unsynced.restore_part(folder, saved, "torn", unsynced.Choice("1"))["file_count"] == 0
    os.close(folder)
