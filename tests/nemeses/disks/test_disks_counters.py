"""Tests parsing of a control group's I/O counters, in cgroup v1 and v2."""

import pytest

from splitbrain.nemeses.agent.disks.slow import bytes_transferred

pytestmark = pytest.mark.cluster


def test_only_reads_and_writes_of_the_device_are_counted():
    first = "8:1 Read 512\n8:1 Write 4096\n8:1 Sync 4608\n8:1 Discard 9\n8:1 Total 4617\n8:16 Read 7\nTotal 4624"
    second = "8:16 rbytes=7 wbytes=7 rios=1 wios=1\n8:1 rbytes=512 wbytes=4096 rios=1 wios=1 dbytes=9 dios=1"
    assert [bytes_transferred(text, "8:1") for text in (first, second, "")] == [4608, 4608, 0]
