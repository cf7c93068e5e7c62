"""Tests of the clock patch on kernels that protect processes' code.

These are proc_mem.force_override=ptrace (the default on newer kernels) and =never, and Yama's scope 3. The tests simulate Linux's rule
(fs/proc/base.c, proc_mem_foll_force): only a tracer, or nobody, may change code through /proc/PID/mem, while ptrace itself always can.
"""

import errno
import os
import re
import time
from pathlib import Path

import pytest

from splitbrain.nemeses.agent.clock import ptrace, trial, vdso
from splitbrain.nemeses.agent.clock.observe import observe
from splitbrain.nemeses.agent.clock.vdso import Params
from splitbrain.nemeses.agent.processes.own_child import child

pytestmark = pytest.mark.cluster

S = 1_000_000_000


@pytest.fixture(params=["ptrace", "never"])
def guarded(request, monkeypatch):
    """The method of each write so far: "file" or "ptrace"."""
    pwrite, poke, written = os.pwrite, ptrace.Stopped.poke, []

    def guard(fd, data, at):
        file = re.fullmatch(r"/proc/(\d+)/mem", os.readlink(f"/proc/self/fd/{fd}"))
        if file is not None:
            tracer = re.search(r"TracerPid:\t(\d+)", Path(f"/proc/{file[1]}/status").read_text())[1]
            if request.param == "never" or int(tracer) != os.getpid():
                raise OSError(errno.EIO, "Input/output error")
        written.append("file")
        return pwrite(fd, data, at)

    monkeypatch.setattr(os, "pwrite", guard)
    monkeypatch.setattr(ptrace.Stopped, "poke", lambda self, at, data: (written.append("ptrace"), poke(self, at, data))[1])
    yield written
    assert set(written) <= {"file" if request.param == "ptrace" else "ptrace"}


def test_a_clock_is_changed_observed_and_healed_where_code_is_guarded(guarded):
    with child() as pid:
        try:
            vdso.apply(pid, Params(offset=-4 * S), 5)
        except PermissionError:
            pytest.skip("ptrace of an own child is forbidden here")
        vdso.apply(pid, Params(offset=3 * S), 5)  # already patched, so this writes the other bank
        before, shown, after = observe({pid: vdso.read_whole(pid)})[pid]
        assert before <= shown - 3 * S <= after
        healed, plan = guarded and vdso.remove(pid), vdso.image()
        assert healed and vdso.read_whole(pid)[: plan.stub_at] == plan.pristine[: plan.stub_at]
    found = trial.clock_mechanism()
    assert found["works"], found


def test_many_clocks_are_observed_in_one_go_where_code_is_guarded(guarded):
    with child() as pid:
        code = vdso.read_whole(pid)
    start = time.monotonic()
    assert len(observe(dict.fromkeys(range(20), code))) == 20
    assert time.monotonic() - start < 2


def test_a_code_that_cannot_be_written_or_run_is_left_out(monkeypatch):
    monkeypatch.setattr(vdso.Memory, "write", lambda self, at, data, stopped=None: (_ for _ in ()).throw(OSError(errno.EIO, "no")))
    assert observe({1: vdso.image().pristine}) == {}
    monkeypatch.setattr(vdso, "apply", lambda *_: None)
    monkeypatch.setattr(vdso, "remove", lambda *_: None)
    found = trial.clock_mechanism()
    assert not found["works"] and found["why"] == "the changed clock code of a process cannot be run"


@pytest.mark.parametrize(("scope", "way_out"), [("3", "ptrace_scope below 3"), ("1", "CAP_SYS_PTRACE")])
def test_the_way_out_is_the_one_that_helps(monkeypatch, tmp_path, scope, way_out):
    (tmp_path / "scope").write_text(scope + "\n")
    monkeypatch.setattr(trial, "YAMA", str(tmp_path / "scope"))
    monkeypatch.setattr(vdso, "apply", lambda *_: (_ for _ in ()).throw(PermissionError(1, "Operation not permitted")))
    found = trial.clock_mechanism()
    assert not found["works"] and way_out in found["mend"], found
