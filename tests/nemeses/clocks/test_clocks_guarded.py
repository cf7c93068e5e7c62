"""Tests of the clock patch on kernels that protect processes' code.

These are proc_mem.force_override=ptrace (the default on newer kernels) and =never, and Yama's scope 3. The tests simulate Linux's rule
(fs/proc/base.c, proc_mem_foll_force): only a tracer, or nobody, may change code through /proc/PID/mem, while ptrace itself always can.
"""

import errno
import os
import re
import threading
import time
from pathlib import Path

import pytest

from splitbrain.nemeses.agent.clock import preflight, ptrace, vdso
from splitbrain.nemeses.agent.clock.observe import read_clocks
from splitbrain.nemeses.agent.clock.vdso import Params
from splitbrain.nemeses.agent.processes import tracing
from splitbrain.nemeses.agent.processes.trial_child import sleeping_child

pytestmark = pytest.mark.cluster

S = 1_000_000_000


@pytest.fixture(params=["ptrace", "never"])
def guarded(request, monkeypatch):
    """The method of each write so far: "file" or "ptrace"."""
    pwrite, poke, written = os.pwrite, ptrace.StoppedProcess.poke, []

    def guard(fd, data, at):
        file = re.fullmatch(r"/proc/(\d+)/mem", os.readlink(f"/proc/self/fd/{fd}"))
        if file is not None:
            tracer = re.search(r"TracerPid:\t(\d+)", Path(f"/proc/{file[1]}/status").read_text())[1]
            if request.param == "never" or int(tracer) != threading.get_native_id():
                raise OSError(errno.EIO, "Input/output error")
        written.append("file")
        return pwrite(fd, data, at)

    monkeypatch.setattr(os, "pwrite", guard)
    monkeypatch.setattr(ptrace.StoppedProcess, "poke", lambda self, at, data: (written.append("ptrace"), poke(self, at, data))[1])
    yield written
    assert set(written) <= {"file" if request.param == "ptrace" else "ptrace"}


def test_a_clock_is_changed_observed_and_healed_where_code_is_guarded(guarded):
    with sleeping_child() as pid:
        try:
            vdso.install_patch(pid, Params(offset=-4 * S), 5)
        except PermissionError:
            pytest.skip("ptrace of an own child is forbidden here")
        vdso.install_patch(pid, Params(offset=3 * S), 5)  # already patched, so this writes the other bank
        before, shown, after = read_clocks({pid: vdso.read_vdso(pid)})[pid]
        assert before <= shown - 3 * S <= after
        healed, plan = guarded and vdso.remove_patch(pid), vdso.plan_patch()
        assert healed and vdso.read_vdso(pid)[: plan.stub_at] == plan.pristine[: plan.stub_at]
    found = preflight.clock_mechanism()
    assert found["works"], found


def test_many_clocks_are_read_quickly_where_code_is_guarded(guarded):
    with sleeping_child() as pid:
        code = vdso.read_vdso(pid)
    start = time.monotonic()
    assert len(read_clocks(dict.fromkeys(range(20), code))) == 20
    assert time.monotonic() - start < 2


def test_vdso_that_cannot_be_written_or_run_is_omitted(monkeypatch):
    monkeypatch.setattr(vdso.VdsoMemory, "write", lambda self, at, data, stopped=None: (_ for _ in ()).throw(OSError(errno.EIO, "no")))
    assert read_clocks({1: vdso.plan_patch().pristine}) == {}
    monkeypatch.setattr(vdso, "install_patch", lambda *_: None)
    monkeypatch.setattr(vdso, "remove_patch", lambda *_: None)
    found = preflight.clock_mechanism()
    assert not found["works"] and found["why"] == "the patched clock code of a process cannot be run"


@pytest.mark.parametrize(("scope", "way_out"), [("3", "ptrace_scope below 3"), ("1", "CAP_SYS_PTRACE")])
def test_hint_matches_the_ptrace_scope(monkeypatch, tmp_path, scope, way_out):
    (tmp_path / "scope").write_text(scope + "\n")
    monkeypatch.setattr(tracing, "PTRACE_SCOPE_PATH", str(tmp_path / "scope"))
    monkeypatch.setattr(vdso, "install_patch", lambda *_: (_ for _ in ()).throw(PermissionError(1, "Operation not permitted")))
    found = preflight.clock_mechanism()
    assert not found["works"] and way_out in found["mend"], found
