"""Tests that a power loss drops recent data, and nothing older than ext4 would with Linux's default settings."""

import asyncio
import itertools
import mmap
import os
import signal
import time
from random import Random

import pytest

from splitbrain.harness.core.nemesis.fault import View
from splitbrain.nemeses.power import Power
from testkit.nemeses.disk_lab import lab, needs_disks

pytestmark = [pytest.mark.cluster, pytest.mark.slow, needs_disks, pytest.mark.asyncio]


async def cut_power(disk_lab, node, **params):
    outcome = await Power().inject(disk_lab.plane, node, [node], {**Power.params, **params}, View([node], {}, None, Random(1), 1.0))
    assert outcome.result == "injected", outcome.why


async def silence_writers(disk_lab):
    for writer in disk_lab.writers.values():
        os.kill(writer.process.pid, signal.SIGSTOP)
    await disk_lab.plane.settle_disks()


def append(path, data):
    with path.open("ab") as file:
        file.write(data)


async def test_old_writes_survive_and_recent_ones_do_not(tmp_path):
    async with lab(tmp_path, 1) as disk_lab:
        log, mapped, late = (disk_lab.path("n1", name) for name in ("log", "mapped", "late"))
        for path in (mapped, late):
            path.write_bytes(b"old")
        await cut_power(disk_lab, "n1", unsynced="kept")  # the disk must be followed to its next mount
        await Power().heal(disk_lab.plane, "n1")
        await silence_writers(disk_lab)
        with mapped.open("r+b") as file, mmap.mmap(file.fileno(), 0) as memory:
            memory[:] = b"new"
        start = time.monotonic()
        for second in range(41):
            append(log, b"%4999d\n" % second)
            if second == 25:
                with late.open("r+b") as file:
                    file.write(b"new")
            await asyncio.sleep(start + second + 1 - time.monotonic())
        written = log.read_bytes()
        await cut_power(disk_lab, "n1")
        assert (mapped.read_bytes(), late.read_bytes()) == (b"new", b"old")
        assert written.startswith(log.read_bytes())
        assert 1 <= log.read_bytes().count(b"\n") < 41


async def test_journal_is_committed_and_a_growing_file_ends_in_zeros_only_on_request(tmp_path):
    async with lab(tmp_path, 2) as disk_lab:
        for node, name in itertools.product(disk_lab.there, ("log", "short", "replaced")):
            disk_lab.path(node, name).write_bytes(b"a" * 99 + b"\0")
        await silence_writers(disk_lab)
        for node in disk_lab.there:
            append(disk_lab.path(node, "log"), b"b" * 5000)
        append(disk_lab.path("n1", "short"), b"b")
        disk_lab.path("n1", "folder").mkdir()
        await asyncio.sleep(7)
        disk_lab.path("n1", "replaced").write_bytes(b"a" * 200)
        append(disk_lab.path("n1", "replaced"), b"a")
        await cut_power(disk_lab, "n1")
        await cut_power(disk_lab, "n2", journal="written")
        synced = b"a" * 99 + b"\0"
        assert disk_lab.path("n1", "folder").exists()
        assert disk_lab.path("n1", "log").read_bytes() == synced.ljust(4096, b"b")
        assert disk_lab.path("n2", "log").read_bytes() == synced.ljust(4096, b"\0")
        assert b"b" not in disk_lab.path("n1", "short").read_bytes()
        assert disk_lab.path("n1", "replaced").read_bytes() in (synced, b"")
