"""Tests the tracer on real programs: which calls it sees, where it holds a thread, and that it leaves nothing behind."""

import asyncio
import contextlib
import errno
import os
import re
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
OTHER_CALLS = """
import ctypes
folder, fd = os.open(".", os.O_RDONLY), os.open("a", os.O_CREAT | os.O_RDWR)
open("a", "a"), open("a", "w"), open("a")
os.link("a", "b"), os.symlink("/elsewhere", "c"), os.symlink("a", "d", dir_fd=folder)
os.link(f"/proc/self/fd/{os.open('.', os.O_TMPFILE | os.O_RDWR)}", "e", dst_dir_fd=folder)
os.mkfifo("fifo"), os.makedirs("sub"), os.makedirs("sub", exist_ok=True), os.posix_fallocate(fd, 0, 10)
os.chmod("a", 0o600), os.fchown(fd, -1, -1), os.utime("a"), os.utime(fd)
ctypes.CDLL(None).sync_file_range(fd, 0, 0, 2), ctypes.CDLL(None).syncfs(fd)
"""
RING = """
import ctypes, mmap, struct
libc, parameters = ctypes.CDLL(None), ctypes.create_string_buffer(120)
if (ring := libc.syscall(425, 1, parameters)) < 0:
    raise SystemExit("no ring")
tail, array = struct.unpack_from("<I", parameters, 44)[0], struct.unpack_from("<I", parameters, 64)[0]
queue, entries = mmap.mmap(ring, array + 4), mmap.mmap(ring, 64, offset=0x10000000)
entries[:8] = struct.pack("<B3xi", {operation}, -1)
queue[tail] = 1
libc.syscall(426, ring, 1, 0, 0, None, 0)
"""
AIO = """
import ctypes, struct
libc, context, fd = ctypes.CDLL(None), ctypes.c_ulong(), os.open("a", os.O_CREAT | os.O_RDWR)
libc.syscall({setup}, 1, ctypes.byref(context))
request = ctypes.create_string_buffer(struct.pack("<16xH2xI40x", 1, fd))
libc.syscall({submit}, context, 1, struct.pack("Q", ctypes.addressof(request))), libc.syscall(9999)
"""
WRITE_ALL = """
fd, data = os.open("a", os.O_CREAT | os.O_WRONLY), bytes(range(100)) * 100
os.write(fd, bytes(100))
try:
    while data:
        print(written := {write})
        data = data[written:]
except OSError as error:
    print(error.errno)
print(os.fstat(fd).st_size)
"""
SYNC_EACH = """
first, second = (os.open("a", os.O_CREAT | os.O_WRONLY) for _ in range(2))
for fd in (first, first, second, second, None):
    try:
        print(os.fsync(fd or os.open("a", os.O_WRONLY)) or "synced")
    except OSError:
        print("failed")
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
        *("mkdir sub/", "create sub/a"),
        *["write sub/a"] * 4,
        *["truncate sub/a"] * 2,
        *("fdatasync sub/a", "fsync sub/", "fsync ./", "untraced mmap sub/a", "msync sub/a"),
        *("rename sub/a sub/b", "rename sub/b sub/\ufffd", "unlink sub/\ufffd", "unlink sub/"),
        *["send"] * 3,
        *("create child", "write child"),
    ]
    assert calls[0].pid == lab.process.pid != calls[-1].pid


async def test_records_the_other_calls_that_change_a_file_or_directory(lab):
    await lab.run(OTHER_CALLS)
    assert await lab.output() == []
    assert [re.sub(r"#\d+", "#", f"{each.call} {each.path} {each.to}").strip() for each in await lab.points.take_calls()] == [
        *("create a", "open a", "link a b", "symlink c", "symlink d", "link # e", "create fifo", "mkdir sub/", "fallocate a"),
        *["setattr a"] * 4,
        *("writeback a", "syncfs a"),
    ]


@pytest.mark.parametrize(("when", "previous"), [("write wal", "write of wal"), ("mkdir sub", "mkdir of sub/")])
async def test_following_a_main_call_passes_over_the_others(lab, when, previous):
    await lab.arm(f"before fsync following {when}")
    await lab.run('fd = os.open("wal", os.O_CREAT | os.O_WRONLY)\nos.write(fd, b"x"), os.mkdir("sub"), os.fsync(fd)')
    assert (await lab.hit()).previous == previous


@pytest.mark.parametrize(("operation", "seen"), [(0, []), (23, [("untraced", "io_uring")])], ids=["nop", "write"])
async def test_ring_is_reported_if_it_can_change_a_file(lab, operation, seen):
    await lab.run(RING.format(operation=operation))
    is_forbidden = await lab.output() == ["no ring"]
    assert [(each.call, each.path) for each in await lab.points.take_calls()] == ([] if is_forbidden else seen)


async def test_asynchronous_write_and_unknown_call_are_reported(lab):
    await lab.run(AIO.format(setup=206 if MACHINE == "x86_64" else 0, submit=getattr(SYSCALLS["io_submit"], MACHINE)))
    assert await lab.output() == []
    assert [(each.path, each.to) for each in await lab.points.take_calls()][1:] == [("Linux AIO", "a"), ("unknown call", "9999")]


@pytest.mark.slow
@pytest.mark.parametrize(("effect", "output"), [("short", ["3996", "6004", "10100"]), ("partial", ["3996", str(errno.ENOSPC), "4096"])])
@pytest.mark.parametrize("write", ["os.write(fd, data)", "os.pwritev(fd, [data[:9], data[9:]], 10100 - len(data))"])
async def test_write_is_short_at_the_first_new_block(lab, effect, output, write):
    await lab.arm("before write #2")
    await lab.run(WRITE_ALL.format(write=write))
    assert ((hit := await lab.hit()).grows, hit.short) == (True, 3996)
    assert await lab.points.fail("p", errno.ENOSPC, effect)
    await lab.points.release("p")
    assert await lab.output() == output and (bytes(100) + bytes(range(100)) * 100).startswith((lab.data / "a").read_bytes())


async def test_overwrite_cannot_be_short_and_a_synchronous_one_can_be_begun(lab):
    (lab.data / "a").write_bytes(b"a" * 10000)
    await lab.arm("before write")
    await lab.run('os.pwrite(os.open("a", os.O_WRONLY | os.O_DSYNC), b"b" * 9000, 1000)')
    assert ((hit := await lab.hit()).mode, hit.grows, hit.short) == ("sync", False, 0)
    assert await lab.points.begin_write("p") == "" and (lab.data / "a").read_bytes() == b"a" * 1000 + b"b" * 9000


async def test_dropped_data_is_reported_once_to_each_descriptor_that_was_open(lab):
    await lab.arm("before fsync")
    await lab.run(SYNC_EACH)
    await lab.hit()
    await lab.points.fail("p", errno.EIO, "dropped")
    await lab.points.release("p")
    assert await lab.output() == ["failed", "synced", "failed", "synced", "synced"]


@pytest.mark.parametrize(("when", "size", "result"), [("before write wal #3", 4, None), ("after write wal #3", 6, 2)])
async def test_holds_exactly_at_the_call_and_runs_it_once(lab, when, size, result):
    await lab.arm(when)
    await lab.run(APPEND)
    hit = await lab.hit()
    assert read_stat(hit.pid).state == "t" and (lab.data / "wal").stat().st_size == size
    assert (hit.offset, hit.size, hit.result, hit.previous, hit.start) == (4, 2, result, "fsync of wal", 1)
    assert await lab.points.release("p") == ""
    assert await lab.output() == [] and (lab.data / "wal").stat().st_size == 10
    assert [each.call for each in await lab.points.take_calls()] == ["create", *["write", "fsync"] * 5]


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


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize(
    ("when", "reason"),
    [
        ("before fsync *.log", "the calls seen on n1 were fsync of wal (5), write of wal (5), creation of wal (1)"),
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


@pytest.mark.slow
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


@pytest.mark.parametrize("machine", launcher.CODE)
def test_launcher_is_assembled_from_its_source(machine, tmp_path):
    if not (shutil.which("llvm-mc") and shutil.which("llvm-objcopy")):
        pytest.skip(f"no assembler for {machine}")
    source = Path(launcher.__file__).with_name(f"launcher_{machine}.s")
    subprocess.run(["llvm-mc", f"-triple={machine}", "-filetype=obj", source, "-o", tmp_path / "o"], check=True)
    subprocess.run(["llvm-objcopy", "-O", "binary", "-j", ".text", tmp_path / "o", tmp_path / "flat"], check=True)
    assert (tmp_path / "flat").read_bytes() == launcher.CODE[machine]
