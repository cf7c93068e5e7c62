"""Tests of when the agent writes a file out, in virtual time."""

from random import Random

import pytest

from splitbrain.nemeses.agent.disks.write_back import AgingFiles

SECOND = 10**9


@pytest.mark.parametrize("seed", range(10))
def test_file_is_written_as_long_after_its_first_change_as_linux_would_wait(seed):
    rng = Random(seed)
    files = AgingFiles(100 * SECOND, is_synced=True)
    ctimes = dict.fromkeys(range(1, 20), SECOND)
    dirty_since = {}
    for now in range(102, 400, 2):
        clock_offset = -150 if now > 200 else 0
        for inode in ctimes:
            if rng.random() < 1 / inode**2:
                moment = now - rng.uniform(0, 2)
                ctimes[inode] = int((moment + clock_offset) * SECOND)
                dirty_since.setdefault(inode, moment)
        for inode in files.list_due(ctimes, now):
            assert now - dirty_since.pop(inode) >= 30
            files.note_written(inode, ctimes[inode])
        assert all(now - moment <= 33 for moment in dirty_since.values())


def test_changes_from_before_the_agent_are_due_until_they_are_written():
    files = AgingFiles(100 * SECOND, is_synced=False)
    ctimes = {1: 50 * SECOND, 2: 101 * SECOND}
    assert files.list_due(ctimes, 102) == files.list_due(ctimes, 104) == [1]
    files.note_written(1, ctimes[1])
    assert files.list_due(ctimes, 106) == []
