"""Tests the tracer on real programs: which calls it sees, where it holds a thread, and that it leaves nothing behind."""

import asyncio
import contextlib
import errno
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.harness.core.errors import LostError, SetupError
from splitbrain.harness.core.protocols.fault_backend import ClockChange
from splitbrain.nemeses.agent.points import launcher
from splitbrain.nemeses.agent.points.syscalls import MACHINE, SYSCALLS
from splitbrain.nemeses.agent.processes.procfs import read_stat
from testkit.nemeses.traced_lab import traced_lab, wait_until

pytestmark = pytest.mark.cluster

APPEND = """
fd = os.open("wal", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
for number in range(5):
    os.write(fd, b"ab")
    try:
        os.fsync(fd)
    except OSError as error:
        print(number, error.errno)
"""
FOREVER = """
fd = os.open("wal", os.O_CREAT | os.O_WRONLY)
while True:
    os.pwrite(fd, b"%d" % time.time(), 0)
    time.sleep(0.002)
"""
EVERY_CALL = """
import ctypes, mmap, socket
os.mkdir("sub")
folder, fd = os.open("sub", os.O_RDONLY), os.open("sub/a", os.O_CREAT | os.O_RDWR)
os.write(fd, b"x"), os.pwrite(fd, b"x", 1), os.writev(fd, [b"x"]), os.pwritev(fd, [b"x"], 0)
os.ftruncate(fd, 10), os.truncate("sub/a", 20)
os.fdatasync(fd), os.fsync(folder), os.fsync(os.open(".", os.O_RDONLY)), (mapped := mmap.mmap(fd, 10)).flush()
assert ctypes.CDLL(None).msync(ctypes.byref(ctypes.c_char.from_buffer(mapped)), 10, 1) == 0  # MS_ASYNC
os.rename("sub/a", os.path.abspath("sub/b")), os.rename("b", b"\\xff", src_dir_fd=folder, dst_dir_fd=folder)
os.unlink(b"\\xff", dir_fd=folder), os.rmdir("sub")
outside = os.open("../data-outside", os.O_CREAT | os.O_WRONLY)
os.write(outside, b"x"), os.fsync(outside), os.unlink("../data-outside")
one, other = socket.socketpair()
one.send(b"x"), one.sendmsg([b"x"]), os.write(one.fileno(), b"x")
if os.fork() == 0:
    os.write(os.open("child", os.O_CREAT | os.O_WRONLY), b"x")
else:
    os.wait()
"""
# Runs a command under a seccomp filter that has `action` for the call `number`.
CONFINE = """
import ctypes, os, struct, sys
number, action, flags = map(int, sys.argv[1:4])
code = ctypes.create_string_buffer(struct.pack("<" + "HBBI" * 4, 32, 0, 0, 0, 21, 0, 1, number, 6, 0, 0, action, 6, 0, 0, 0x7FFF0000))
libc = ctypes.CDLL(None)
libc.prctl(38, 1, 0, 0, 0)
fd = libc.syscall(int(sys.argv[4]), 1, flags, struct.pack("<QQ", 4, ctypes.addressof(code)))
os.set_inheritable(fd, True)
os.execv(sys.argv[5], sys.argv[5:])
"""
SYS_SECCOMP = launcher.SYS_SECCOMP[MACHINE]


@pytest.fixture
async def lab(tmp_path):
    async with traced_lab(tmp_path) as made:
        yield made


async def test_records_each_family_of_calls_inside_the_data_folder(lab):
    await lab.run(EVERY_CALL)
    assert await lab.output() == []
    calls = await lab.points.take_calls()
    assert [f"{each.call} {each.path} {each.to}".strip() for each in calls] == [
        *["write sub/a"] * 4,
        *["truncate sub/a"] * 2,
        *("fdatasync sub/a", "fsync sub/", "fsync ./", "msync sub/a"),
        *("rename sub/a sub/b", "rename sub/b sub/\ufffd", "unlink sub/\ufffd", "unlink sub/"),
        *["send"] * 3,
        "write child",
    ]
    assert calls[0].pid == lab.process.pid != calls[-1].pid


@pytest.mark.parametrize(("when", "size", "result"), [("before write wal #3", 4, None), ("after write wal #3", 6, 2)])
async def test_holds_exactly_at_the_call_and_runs_it_once(lab, when, size, result):
    await lab.arm(when)
    await lab.run(APPEND)
    hit = await lab.hit()
    assert read_stat(hit.pid).state == "t" and (lab.data / "wal").stat().st_size == size
    assert (hit.offset, hit.size, hit.result, hit.previous, hit.start) == (4, 2, result, "fsync of wal", 1)
    assert await lab.points.release("p") == ""
    assert await lab.output() == [] and (lab.data / "wal").stat().st_size == 10
    assert [each.call for each in await lab.points.take_calls()] == ["write", "fsync"] * 5


async def test_following_selects_by_the_previous_call(lab):
    await lab.arm("before fsync . following rename *.tmp to state")
    await lab.run('d = os.open(".", 0)\nopen("a.tmp", "w").close()\nos.fsync(d)\nos.rename("a.tmp", "state")\nos.fsync(d)')
    assert (await lab.hit()).says == "before fsync of ./ on n1" and os.listdir(lab.data) == ["state"]


async def test_log_line_holds_its_thread_while_others_run(lab):
    await lab.arm("after log 'step  2'")
    other = "import threading\nthreading.Thread(target=lambda: (time.sleep(0.1), open('other', 'w'))).start()\n"
    await lab.run(other + "for n in range(4):\n    os.writev(2, [b'step', b'  %d\\n' % n])\n    open(str(n), 'w')")
    assert (await lab.hit()).says == "after the log line 'step  2' on n1"
    await wait_until((lab.data / "other").exists)
    assert sorted(os.listdir(lab.data)) == ["0", "1", "other"]


async def test_one_call_fails(lab):
    await lab.arm("before sync #2")
    await lab.run(APPEND)
    await lab.hit()
    assert await lab.points.fail("p", errno.ENOSPC)
    await lab.points.release("p")
    assert await lab.output() == [f"1 {errno.ENOSPC}"] and await lab.points.has_failed("p")


@pytest.mark.parametrize("is_released", [False, True])
async def test_failed_call_is_exercised_only_if_the_program_got_the_error(lab, is_released, monkeypatch):
    await lab.plane.open()
    monkeypatch.setattr(lab.plane, "_injecting", lambda effect: contextlib.nullcontext())  # the lab's node has no disk of its own
    await lab.arm("before sync #2")
    await lab.run(APPEND + "import signal; signal.pause()")
    assert (await lab.plane.fail_call("fault", await lab.hit(), errno.EIO))["in_place"]
    if is_released:
        await lab.points.release("p")
        await wait_until(lambda: (lab.data / "wal").stat().st_size == 10)
    evidence = await lab.plane.undo("fault")
    assert evidence["exercised"] is is_released and evidence["started_again"] == ["n1"]


async def test_point_armed_while_down_catches_the_next_start(lab):
    await lab.arm("before fsync #2")
    await lab.run(APPEND)
    await lab.hit()
    await lab.kill(["n1"])
    await lab.arm("before write", "next")
    await lab.start(["n1"])
    assert (await lab.hit("next")).start == 2 and (lab.data / "wal").stat().st_size == 4


@pytest.mark.parametrize(
    ("when", "reason"),
    [
        ("before fsync *.log", "the calls seen on n1 were fsync of wal (5), write of wal (5)"),
        ("before fsync wal #6", "it matched only 5 times on one node"),
        ("after log ready", "n1 printed nothing"),
    ],
)
async def test_miss_says_what_was_seen(lab, when, reason):
    await lab.arm(when)
    await lab.run(APPEND)
    await lab.output()
    assert await lab.points.release("p") == reason


async def test_program_that_is_traced_already_runs_on_and_is_reported(lab):
    await lab.arm("before fsync")
    await lab.run(f"import ctypes\nif os.fork():\n    os._exit(os.wait()[1])\nctypes.CDLL(None).ptrace(0, 0, 0, 0)\n{APPEND}")
    assert await lab.output() == [] and (lab.data / "wal").stat().st_size == 10
    assert "could not be held: it is traced already, by python" in await lab.points.release("p")


@pytest.mark.parametrize(
    ("number", "action", "flags", "reason"),
    [(SYS_SECCOMP, 0x50000 + errno.EPERM, 0, "forbids seccomp filters"), (9999, 0x7FC00000, 8, "are traced already")],
)
async def test_refusal_by_linux_is_one_sentence(lab, number, action, flags, reason):
    with pytest.raises(SetupError, match=f"the system calls of n1 cannot be traced: .*{reason}"):
        await lab.run(APPEND, [sys.executable, "-I", "-c", CONFINE, *map(str, (number, action, flags, SYS_SECCOMP))])
    assert os.listdir(lab.data) == []


async def test_missing_program_is_reported(lab):
    lab.argv = [str(lab.folder / "launcher"), "no-such-program"]
    await lab.start(["n1"])
    assert "missing or not executable" in (await lab.output())[0] and lab.process.exit_code == 127


async def test_held_service_ends_with_the_harness(lab):
    await lab.arm("before write")
    await lab.run(FOREVER)
    await lab.hit()
    lab.points._link.close_stdin()  # what the tracer sees of a killed harness
    await lab.output()
    assert lab.process.exit_code == -signal.SIGKILL


async def test_death_of_the_tracer_kills_the_nodes_and_is_recorded(lab):
    await lab.arm("before write")
    await lab.arm("before rename", "other")
    await lab.run(FOREVER)
    status = Path(f"/proc/{(await lab.hit()).pid}/status").read_text()
    os.kill(int(status.partition("TracerPid:")[2].split()[0]), signal.SIGKILL)
    with pytest.raises(LostError):
        await lab.hit("other")
    await lab.output()
    assert lab.events == ["tracer-lost"]


@pytest.mark.slow
async def test_coexists_with_clock_and_pause(lab):
    await lab.plane.open()
    await lab.run(FOREVER)
    await wait_until((lab.data / "wal").exists)
    assert (await lab.plane.skew("clock", {"n1": ClockChange(offset_ns=10**18)}))["in_place"]
    await lab.arm("after write wal #2")
    hit = await lab.hit()
    assert int((lab.data / "wal").read_text()) > 2.5e9
    assert (await lab.plane.pause("pause", ["n1"]))["in_place"]
    healing = asyncio.create_task(lab.plane.undo("clock"))  # it must wait for the release
    assert not (await asyncio.wait({healing}, timeout=0.1))[0]
    await lab.points.release("p")
    healed = await healing
    assert healed["in_place"] and healed["exercised"], healed
    await wait_until(lambda: read_stat(hit.pid).state == "T")
    resumed = await lab.plane.undo("pause")
    assert resumed["in_place"] and resumed["exercised"], resumed
    await wait_until(lambda: int((lab.data / "wal").read_text()) < 2.5e9)


@pytest.mark.slow
@pytest.mark.parametrize("threads", ["", "import threading\nthreading.Thread(target=time.sleep, args=(60,), daemon=True).start()\n"])
async def test_pause_that_ends_while_a_thread_is_held_leaves_nothing_stopped(lab, threads):
    await lab.plane.open()
    await lab.arm("before fsync #2")
    await lab.run(threads + APPEND)
    await lab.hit()
    assert (await lab.plane.pause("pause", ["n1"]))["in_place"] and (await lab.plane.undo("pause"))["in_place"]
    await lab.points.release("p")
    assert await lab.output() == [] and (lab.data / "wal").stat().st_size == 10


def test_numbers_of_system_calls_match_the_headers():
    tables = {"x86_64": "/usr/include/x86_64-linux-gnu/asm/unistd_64.h", "aarch64": "/usr/include/asm-generic/unistd.h"}
    for machine, path in tables.items():
        if os.path.exists(path):
            lines = [line.split() for line in Path(path).read_text().replace("__NR3264_", "__NR_").splitlines()]
            numbers = {words[1]: int(words[2]) for words in lines if len(words) == 3 and words[0] == "#define" and words[2].isdigit()}
            assert {name: getattr(each, machine) for name, each in SYSCALLS.items()} == {
                name: numbers.get(f"__NR_{name}", -1) for name in SYSCALLS
            }


@pytest.mark.parametrize("machine", launcher.CODE)
def test_launcher_is_assembled_from_its_source(machine, tmp_path):
    if not (shutil.which("llvm-mc") and shutil.which("llvm-objcopy")):
        pytest.skip(f"no assembler for {machine}")
    source = Path(launcher.__file__).with_name(f"launcher_{machine}.s")
    subprocess.run(["llvm-mc", f"-triple={machine}", "-filetype=obj", source, "-o", tmp_path / "o"], check=True)
    subprocess.run(["llvm-objcopy", "-O", "binary", "-j", ".text", tmp_path / "o", tmp_path / "flat"], check=True)
    assert (tmp_path / "flat").read_bytes() == launcher.CODE[machine]
