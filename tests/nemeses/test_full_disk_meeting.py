"""What counts as evidence that a server has met its full disk."""

import asyncio
from types import SimpleNamespace

import pytest

from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.cluster import Status
from splitbrain.harness.core.protocols.full_disk import FullDiskActions
from splitbrain.harness.core.protocols.site import Access
from splitbrain.nemeses.shared import meeting_full_disk
from splitbrain.nemeses.shared.meeting_full_disk import FullDiskMeeting

NO_SPACE = 'PANIC: could not write to file "pg_wal/xlogtemp.31": No space left on device'


def meet(logs, logged="", error=None, complaint="", is_running=True, pid=7):
    """Return the evidence on a server that behaves in this way once its disk is full."""
    log = logs / "n1" / "service.log"
    log.parent.mkdir()
    log.write_text(f"00:00:01.000 {NO_SPACE}\n")  # long ago
    disk = SimpleNamespace(is_full=False)

    async def press(access):
        if disk.is_full and error is not None:
            raise error
        return complaint if disk.is_full else ""

    async def status(node):
        return Status(is_running, [pid if disk.is_full else 7])

    async def play():
        target = SimpleNamespace(full_disk_actions=lambda: FullDiskActions(press))
        meeting = FullDiskMeeting(Running(target, SimpleNamespace(status=status), lambda _: Access(None, None, {}, 1.0)), ["n1"], logs)
        assert await meeting.rehearse() == ""
        disk.is_full = True
        with log.open("a") as file:
            file.write(f"00:00:09.000 {logged}\n")
        assert bool(await meeting.await_evidence()) is not bool(meeting.met)
        return meeting.met.get("n1", "")

    return asyncio.run(play())


@pytest.mark.parametrize(
    ("behaviour", "evidence"),
    [
        ({"logged": NO_SPACE}, "xlogtemp"),
        ({"logged": "InnoDB: preallocating 3145728 bytes for file ./t.ibd failed with error 28"}, "preallocating"),
        ({"logged": "Error: drive:/data2, srcVolume: .minio.sys/tmp - error drive path full (*errors.errorString)"}, "/data2"),
        ({"error": Indefinite("Disk full (./ibtmp1)")}, "Disk full"),
        ({"complaint": "the snapshot has failed"}, "the snapshot has failed"),
        ({"is_running": False}, "it exited"),
        ({"pid": 8}, "it exited"),
    ],
)
def test_a_report_or_an_exit_is_evidence(tmp_path, behaviour, evidence):
    assert evidence in meet(tmp_path, **behaviour)


def test_other_errors_and_earlier_lines_are_not(tmp_path, monkeypatch):
    monkeypatch.setattr(meeting_full_disk, "PRESS_LIMIT_S", 0.3)
    assert meet(tmp_path, logged="slow request", error=Indefinite("leader changed")) == ""


def test_a_bug_in_the_target_is_raised(tmp_path, monkeypatch):
    monkeypatch.setattr(meeting_full_disk, "PRESS_LIMIT_S", 0.3)
    with pytest.raises(KeyError):
        meet(tmp_path, error=KeyError("typo"))
