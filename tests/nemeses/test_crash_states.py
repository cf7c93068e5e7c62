"""Tests of the states that a power loss leaves, on a real ext4 and against a model of what each byte may be."""

import mmap
import os
import signal
from random import Random

import pytest

from splitbrain.harness.clusters.volumes import NO_AUTO_FLUSH
from splitbrain.harness.core.protocols.fault import View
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
        unsynced.restore_part(folder, {"file": unsynced.CachedFile(len(content), {0: content})}, "reordered", str(seed))
        assert (tmp_path / "file").read_bytes()[:512] == content[:512]
    os.close(folder)


async def test_without_cachestat_whole_files_are_saved(tmp_path, monkeypatch):
    monkeypatch.setattr(unsynced, "SYS_CACHESTAT", -1)
    content = Random(1).randbytes(unsynced.CHUNK + 5)
    (tmp_path / "file").write_bytes(content)
    folder = os.open(tmp_path, os.O_RDONLY)
    saved = unsynced.save_unsynced(folder)
    assert b"".join(saved["file"].chunks.values()) == content
    assert unsynced.restore_part(folder, saved, "torn", "1")["file_count"] == 0
    os.close(folder)
