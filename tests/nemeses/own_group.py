"""Gives a node its own control group, as a container has, and reads its limits in the same format for cgroup v1 and v2."""

import contextlib
import os
from pathlib import Path

import pytest

from splitbrain.nemeses.agent.limits import cgroups
from splitbrain.nemeses.agent.processes.process import node_processes


class OwnGroup:
    """A node's own control group: one folder in version 2, or two in version 1."""

    def __init__(self, lab, node="n1"):
        self.folders, self.version = {}, 0
        for controller in ("cpu", "memory"):
            tree = cgroups.find_hierarchy(controller)
            if tree is None:
                pytest.skip("needs writable control groups")
            self.version = tree.version
            self.folders[controller] = folder = Path(tree.mount) / f"overlap_{os.getpid()}"
            folder.mkdir(exist_ok=True)
            for process in node_processes([lab.services[node].pid], lab.netns(node)):
                (folder / "cgroup.procs").write_text(str(process.pid))

    @property
    def cpu(self):
        """[quota, period] in microseconds; -1 is no quota."""
        if self.version == 2:
            quota, period = (self.folders["cpu"] / "cpu.max").read_text().split()
            return [-1 if quota == "max" else int(quota), int(period)]
        return [int((self.folders["cpu"] / file).read_text()) for file in ("cpu.cfs_quota_us", "cpu.cfs_period_us")]

    @cpu.setter
    def cpu(self, value):
        quota, period = value
        if self.version == 2:
            (self.folders["cpu"] / "cpu.max").write_text(f"{quota} {period}")
        else:
            (self.folders["cpu"] / "cpu.cfs_period_us").write_text(str(period))
            (self.folders["cpu"] / "cpu.cfs_quota_us").write_text(str(quota))

    @property
    def memory(self):
        """The memory limit and the swap limit in bytes. A very large number means no limit."""
        files = {1: ("memory.limit_in_bytes", "memory.memsw.limit_in_bytes"), 2: ("memory.max", "memory.swap.max")}[self.version]
        texts = [(self.folders["memory"] / file).read_text().strip() for file in files if (self.folders["memory"] / file).exists()]
        return [1 << 62 if text == "max" else int(text) for text in texts]

    def close(self):
        for folder in {*self.folders.values()}:
            for pid in (folder / "cgroup.procs").read_text().split():
                with contextlib.suppress(ProcessLookupError):
                    (folder.parent / "cgroup.procs").write_text(pid)
            folder.rmdir()
