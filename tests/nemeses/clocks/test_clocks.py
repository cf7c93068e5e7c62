"""Tests of the clock patch on live processes (formulas, busy threads, children, exact restoration) and of the stubs' machine code."""

import os
import random
import shutil
import signal
import struct
import subprocess
import sys
import time

import pytest

from splitbrain.nemeses.agent.clock import clocks, relocate, stubs, vdso
from splitbrain.nemeses.agent.clock.clocks import Change, combine
from splitbrain.nemeses.agent.clock.observe import read_clocks
from splitbrain.nemeses.agent.clock.ptrace import StoppedProcess
from splitbrain.nemeses.agent.clock.vdso import Params
from testkit.nemeses.lab import AGENT, Lab, bare_agent, needs_lab, until

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

S = 1_000_000_000
TOLERANCE_NS = 2_000_000  # maximum gap between a busy process's readings of its two clocks (median of several)


def skew(lab, name="n1"):
    return sorted(lab.ask(name)["skew"] for _ in range(5))[2]


@pytest.fixture(scope="module")
def lab():
    made = Lab(spin=True)  # every node has two threads that read the clock all the time
    yield made
    made.close()


@pytest.fixture
def ask(lab):
    with bare_agent(lab.agent_argv()) as asking:
        asking("open", run=lab.run_id, links=False)
        yield asking


def inject_skew(ask, lab, token, **change):
    found = ask("skew", token=token, clocks={"n1": change}, nodes=lab.places())
    assert found["in_place"], found
    return found["nodes"]["n1"]


@pytest.mark.slow
@needs_lab
def test_bump_works_with_busy_threads_and_is_undone_exactly(lab, ask):
    pid = lab.services["n1"].pid
    own = vdso.read_vdso(pid)[: vdso.plan_patch().stub_at]
    mono = lab.ask("n1")["mono"]
    for offset in (3600 * S, -3600 * S, 1_500_000_000):
        shown = inject_skew(ask, lab, "1", offset_ns=offset)
        assert abs(skew(lab) - offset) < TOLERANCE_NS and abs(shown["offset_ns"] - offset) < TOLERANCE_NS
        assert clocks.is_patched(pid)
        assert ask("undo", token="1")["in_place"]
        assert abs(skew(lab)) < TOLERANCE_NS and not clocks.is_patched(pid)
        assert vdso.read_vdso(pid)[: vdso.plan_patch().stub_at] == own  # bytes as they were
    assert 0 < lab.ask("n1")["mono"] - mono < 30  # the monotonic clock never moved


@pytest.mark.slow
@needs_lab
def test_drift_runs_at_its_rate_and_strobe_shows_both_times(lab, ask):
    inject_skew(ask, lab, "1", rate=1.5)
    first = lab.ask("n1")  # skew and monotonic time come from one reply, so they match under any load
    time.sleep(0.3)
    then = lab.ask("n1")
    assert abs((then["skew"] - first["skew"]) / S - 0.5 * (then["mono"] - first["mono"])) < 0.02
    ask("undo", token="1")
    inject_skew(ask, lab, "2", strobe_ns=S, strobe_period_ns=S // 5)
    seen = {round(lab.ask("n1")["skew"] / S) for _ in range(60) if not time.sleep(0.007)}
    assert seen == {0, 1}
    assert ask("undo", token="2")["exercised"]


@pytest.mark.slow
@needs_lab
def test_overlapping_clock_faults_add_up_and_end_separately(lab, ask):
    inject_skew(ask, lab, "1", offset_ns=2 * S)
    inject_skew(ask, lab, "2", offset_ns=3 * S)
    assert abs(skew(lab) - 5 * S) < TOLERANCE_NS
    ask("undo", token="1")
    assert abs(skew(lab) - 3 * S) < TOLERANCE_NS
    ask("undo", token="2")
    assert abs(skew(lab)) < TOLERANCE_NS


@pytest.mark.slow
@needs_lab
def test_children_and_stopped_processes_are_patched_and_restored(lab, ask):
    places = lab.places()
    ask("pause", token="0", nodes={"n1": places["n1"]})
    inject_skew(ask, lab, "1", offset_ns=7 * S)  # of a process that is stopped
    time.sleep(0.05)
    with open(f"/proc/{lab.services['n1'].pid}/stat") as file:
        assert file.read().rpartition(")")[2].split()[0] == "T"  # and stays so
    ask("undo", token="0")
    assert abs(skew(lab) - 7 * S) < TOLERANCE_NS
    lab.ask("n1", "fork")
    later = subprocess.Popen(["nsenter", "--net=" + lab.netns("n1"), "sleep", "30"])  # starts during the fault, through exec
    try:
        until(lambda: clocks.is_patched(later.pid), 1)
        figures = ask("undo", token="1")
        assert figures["in_place"] and figures["nodes"]["n1"]["patched"] >= 3, figures
        assert not clocks.is_patched(later.pid)
    finally:
        later.kill()
        later.wait()
    assert ask("traces") == {"traces": []}


@pytest.mark.slow
@needs_lab
def test_repeated_patching_does_not_crash_busy_threads(lab):
    pid = lab.services["n2"].pid
    start = time.monotonic()
    toggles = 0
    while time.monotonic() - start < (1.5 if toggles > 50 else 15):  # a busy machine makes fewer in a second
        vdso.install_patch(pid, Params(offset=S), 99)
        vdso.remove_patch(pid)
        toggles += 1
    assert lab.services["n2"].poll() is None and toggles > 50
    assert abs(skew(lab, "n2")) < TOLERANCE_NS


@pytest.mark.slow
@needs_lab
def test_signal_during_patching_is_not_lost(lab):
    program = "import signal, sys, time\nn = [0]\nsignal.signal(10, lambda *_: n.__setitem__(0, n[0] + 1))\nprint(flush=True)\n"
    program += "while True:\n    line = sys.stdin.readline()\n    print(n[0], flush=True)\n"
    process = subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
    process.stdout.readline()
    caught = 0
    for number in range(200):
        os.kill(process.pid, signal.SIGUSR1)
        vdso.install_patch(process.pid, Params(offset=S), 99) if number % 2 else vdso.remove_patch(process.pid)
        process.stdin.write("?\n")
        caught = int(process.stdout.readline())
        assert caught == number + 1
    process.kill()
    process.wait()


def test_running_a_copy_of_the_vdso_shows_the_skewed_time():
    pid = os.fork()
    if pid == 0:
        time.sleep(30)
        os._exit(0)
    try:
        params = Params(t0=time.time_ns() - S, rate=1 << 31, offset=-4 * S)
        vdso.install_patch(pid, params, 5)
        assert vdso.read_params(pid) == params and vdso.active_patch_owner(pid) == 5
        before, shown, after = read_clocks({pid: vdso.read_vdso(pid)})[pid]
        assert params.skewed_time(before) <= shown <= params.skewed_time(after)
        assert vdso.remove_patch(pid) and not vdso.remove_patch(pid)
        before, shown, after = read_clocks({pid: vdso.read_vdso(pid)})[pid]
        assert before <= shown <= after
    except PermissionError:
        pytest.skip("ptrace of an own child is forbidden here")
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


@pytest.mark.parametrize("listed_once_more", [False, True])
def test_process_that_exits_during_patching_raises_process_lookup_error(monkeypatch, listed_once_more):
    pid = os.fork()
    if pid == 0:
        time.sleep(30)
        os._exit(0)
    with vdso.VdsoMemory(pid) as memory:
        os.kill(pid, signal.SIGKILL)
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)  # it has exited but has not been reaped
        if listed_once_more:
            os.waitpid(pid, 0)
            monkeypatch.setattr(StoppedProcess, "_list_threads", lambda self: [pid])
        with pytest.raises(ProcessLookupError, match=f"process {pid} has exited"):
            memory.write(0, b"12345678")
        if not listed_once_more:
            os.waitpid(pid, 0)


def test_changes_add_up_without_a_jump():
    rng = random.Random(1)
    for _ in range(300):
        changes = [Change(rng.randrange(10**9), rng.randrange(-(10**10), 10**10), rng.randrange(-(2**31), 2**32), 0, 0) for _ in range(3)]
        now = 10**9 + rng.randrange(10**10)
        later = now + rng.randrange(10**11)
        apart = sum(Params(c.since, c.rate, c.offset).skewed_time(later) - later for c in changes)
        assert abs(combine(changes, now).skewed_time(later) - later - apart) <= 6  # each part is rounded down once


def assemble_stub(name, tmp_path):
    """Assemble a stub's source with whichever assembler is installed, and return its bytes."""
    source, obj, flat = AGENT / "clock" / f"stub_{name}.s", tmp_path / "stub.o", tmp_path / "stub.bin"
    if name == "x86_64" and shutil.which("as") and shutil.which("objcopy") and os.uname().machine == "x86_64":
        steps = [["as", source, "-o", obj], ["objcopy", "-O", "binary", "-j", ".text", obj, flat]]
    elif shutil.which("llvm-mc") and shutil.which("llvm-objcopy"):
        llvm = {"x86_64": "x86-64", "aarch64": "aarch64"}[name]
        steps = [
            ["llvm-mc", f"-arch={llvm}", "-filetype=obj", source, "-o", obj],
            ["llvm-objcopy", "-O", "binary", "-j", ".text", obj, flat],
        ]
    else:
        pytest.skip(f"no assembler for {name} here (as and objcopy, or llvm-mc and llvm-objcopy)")
    for step in steps:
        subprocess.run(step, check=True)
    return flat.read_bytes()


@pytest.mark.parametrize("name", ["x86_64", "aarch64"])
def test_stub_bytes_match_their_assembly_sources(name, tmp_path):
    assert assemble_stub(name, tmp_path) == getattr(stubs, name.upper()).code


@pytest.mark.slow
@pytest.mark.parametrize("name", ["x86_64", "aarch64"])
def test_the_stubs_compute_their_formula(name):
    unicorn = pytest.importorskip("unicorn", reason="the emulator unicorn is not installed")
    stub, rng = getattr(stubs, name.upper()), random.Random(7)
    machine = StubEmulator(unicorn, name, stub)
    for number in range(400):
        true = rng.randrange(10**9, 4 * 10**18)
        wave = rng.choice([0, 0, rng.randrange(10**6, 10**10)])
        params = Params(
            true - rng.randrange(10**15),
            rng.randrange(-(2**32), 2**33),
            rng.randrange(-(10**14), 10**14),
            wave,
            rng.randrange(-(10**10), 10**10),
        )
        machine.load(params, bank=number % 2)
        shown = params.skewed_time(true)
        for clock_id in (0, 5, 11):
            assert machine.clock_gettime(clock_id, true) == divmod(shown, S), (params, true)
        for clock_id in (1, 4, 7, 40):
            assert machine.clock_gettime(clock_id, true) == divmod(true, S)  # never touched
        if shown >= 0:
            assert machine.gettimeofday(true) == (shown // S, shown % S // 1000)
            assert machine.time(true) in (shown // S, None)


class StubEmulator:
    """A stub in an emulator, whose `original` part is a system call that writes the true time."""

    BASE, STACK, DATA, END = 0x10000, 0x40000, 0x50000, 0x60000

    def __init__(self, unicorn, name, stub):
        self.stub, self.arm, self.true = stub, name == "aarch64", 0
        if self.arm:
            from unicorn import arm64_const as regs

            self.cpu = unicorn.Uc(unicorn.UC_ARCH_ARM64, unicorn.UC_MODE_ARM)
            self.args = (regs.UC_ARM64_REG_X0, regs.UC_ARM64_REG_X1)
            self.sp, self.link = regs.UC_ARM64_REG_SP, regs.UC_ARM64_REG_X30
            self.cpu.hook_add(unicorn.UC_HOOK_INTR, self.syscall)
        else:
            from unicorn import x86_const as regs

            self.cpu = unicorn.Uc(unicorn.UC_ARCH_X86, unicorn.UC_MODE_64)
            self.args = (regs.UC_X86_REG_RDI, regs.UC_X86_REG_RSI)
            self.sp, self.result = regs.UC_X86_REG_RSP, regs.UC_X86_REG_RAX
            self.cpu.hook_add(unicorn.UC_HOOK_INSN, self.syscall, None, 1, 0, regs.UC_X86_INS_SYSCALL)
        self.result = self.args[0] if self.arm else self.result
        self.cpu.mem_map(self.BASE, 0x60000)
        self.cpu.mem_write(self.BASE, stub.code)

    def syscall(self, cpu, *_):
        cpu.mem_write(cpu.reg_read(self.args[1]), struct.pack("<qq", *divmod(self.true, S)))
        cpu.reg_write(self.result, 0)

    def load(self, params, bank):
        self.cpu.mem_write(self.BASE + stubs.BANK_OFFSETS[bank], struct.pack(vdso.BANK_FORMAT, *params))
        self.cpu.mem_write(self.BASE + stubs.BANK_OFFSETS[1 - bank], os.urandom(40))
        self.cpu.mem_write(self.BASE + stubs.LIVE_OFFSET, struct.pack("<I", bank))

    def call(self, entry, first, second, true):
        self.true = true
        self.cpu.reg_write(self.args[0], first)
        self.cpu.reg_write(self.args[1], second)
        self.cpu.reg_write(self.sp, self.STACK - (0 if self.arm else 8))
        if self.arm:
            self.cpu.reg_write(self.link, self.END)
        else:
            self.cpu.mem_write(self.STACK - 8, struct.pack("<Q", self.END))
        self.cpu.emu_start(self.BASE + entry, self.END)
        return self.cpu.reg_read(self.result)

    def clock_gettime(self, clock_id, true):
        assert self.call(self.stub.clock_gettime, clock_id, self.DATA, true) == 0
        return struct.unpack("<qq", self.cpu.mem_read(self.DATA, 16))

    def gettimeofday(self, true):
        self.call(self.stub.gettimeofday, self.DATA, 0, true)
        return struct.unpack("<qq", self.cpu.mem_read(self.DATA, 16))

    def time(self, true):
        return self.call(self.stub.time, self.DATA, 0, true) if self.stub.time else None


def test_an_unknown_prologue_is_not_moved():
    assert relocate.build_x86_trampoline(bytes.fromhex("554889e54156") + bytes(16), 0, 256)[:5] == bytes.fromhex("554889e541")[:4] + b"\x41"
    assert relocate.build_x86_trampoline(bytes.fromhex("0f0b90909090") + bytes(16), 0, 256) is None
    lea = bytes.fromhex("488d0510000000") + bytes(16)  # lea rax, [rip+16]: from 256 the same address is 16 - 256 away
    assert struct.unpack_from("<i", relocate.build_x86_trampoline(lea, 0, 256), 3)[0] == 16 - 256
