"""Skews the wall clock of one running process by patching its vDSO, and removes the patch again.

Idea. Programs in any language read the time through the vDSO, a small library that Linux maps into every process (see vdso(7)). The mapping
is private, so writing to it affects that process alone, and needs no preloaded library, restart or special image. We write a stub
(`stubs.py`) into unused space at the end of the vDSO, and overwrite the start of clock_gettime, gettimeofday and time with jumps to it. The
stub gets the true time from the original clock_gettime, through a trampoline (`relocate.py`), and applies the Params. Chaos Mesh's
TimeChaos also skews a process by rewriting its vDSO through ptrace.

Invariants:
- The jumps are written or removed only while all threads are stopped (`ptrace.py`) and none is partway through the affected bytes.
- The stub has two banks of parameters. An update fills the idle bank and then switches to it, so it need not stop any thread.
- The unpatched vDSO of every process equals the agent's own, because they run on the same Linux kernel. So any agent can remove a patch
  without stored state.

Example. After `install_patch(pid, Params(offset=5 * 10**9), 1)`, a call at the true time 100 s goes like this:

    clock_gettime -> jump -> stub -> trampoline -> rest of the original function, which returns 100 s
                             stub adds the offset and returns 105 s

The patch does not reach raw system calls, Linux timers, file timestamps or 32-bit processes. A child inherits it through fork and loses it
through exec.
"""

from __future__ import annotations

import contextlib
import errno
import os
import struct
from functools import lru_cache
from typing import NamedTuple

from ..errors import Refused
from .ptrace import StoppedProcess
from .relocate import build_trampoline, encode_jump
from .stubs import BANK_OFFSETS, LIVE_OFFSET, MAGIC_OFFSET, OWNER_OFFSET, native_stub

SYSINFO_EHDR = 33  # the auxiliary vector's key for the vDSO's address
MAX_PATCH_ATTEMPTS = 200
BANK_FORMAT = "<qqqqq"  # struct format of Params


class Params(NamedTuple):
    """The parameters of a skewed clock. Times are in nanoseconds.

    The process sees `true + (true - t0) * rate / 2^32 + offset`. A strobe adds `amplitude` during every odd interval of length `slice`; a
    `slice` of 0 means no strobe.
    """

    t0: int = 0
    rate: int = 0
    offset: int = 0
    slice: int = 0
    amplitude: int = 0

    def skewed_time(self, true_time: int) -> int:
        """Return the time that the process sees at this true time. The stub's machine code is tested against this definition."""
        strobe = self.amplitude if self.slice and (true_time // self.slice) % 2 else 0
        return true_time + (((true_time - self.t0) * self.rate) >> 32) + self.offset + strobe


class Hook(NamedTuple):
    """The patch of one function's entry: its offset (`at`), its original bytes (`own`), and the jump that replaces them."""

    at: int
    own: bytes
    jump: bytes


class PatchPlan(NamedTuple):
    """This machine's unpatched vDSO (`pristine`) and the plan for patching it.

    `clock_gettime` and `stub_at` are offsets into the vDSO, and `code` is the stub to write there.
    """

    pristine: bytes
    clock_gettime: int
    stub_at: int
    code: bytes
    hooks: tuple[Hook, ...]
    moved: bool  # True if the stub calls the original function; False if it makes the slower system call


class Unpatchable(Refused):
    """The clock of a process, or of every process on this machine, cannot be patched. The message says why."""


def vdso_address(pid: object) -> int:
    """Return the address of a process's vDSO. It comes from the auxiliary vector, which is faster to read than /proc/PID/maps."""
    with open(f"/proc/{pid}/auxv", "rb") as file:
        vector = file.read()
    # The vector is an array of (key, value) pairs, each of two 64-bit words.
    for index in range(0, len(vector) - 15, 16):
        key, value = struct.unpack_from("<QQ", vector, index)
        if key == SYSINFO_EHDR:
            return int(value)
    raise Unpatchable(f"process {pid} has no recognized vDSO (a 32-bit program?)")


@lru_cache(maxsize=1)
def plan_patch() -> PatchPlan:
    """Read the agent's own vDSO and plan the patch. Raise Unpatchable if this machine's vDSO cannot be patched."""
    stub = native_stub()
    if stub is None:
        raise Unpatchable(f"there is no clock stub for {os.uname().machine}")
    # Our own vDSO serves as the unpatched image of every process. Find its functions, and room for the stub.
    start, end = _own_vdso_range()
    with open("/proc/self/mem", "rb", buffering=0) as memory:
        pristine = os.pread(memory.fileno(), end - start, start)
    symbol_offsets, loaded_end = _parse_elf(pristine)
    stub_offset = _find_free_space(pristine, loaded_end, len(stub.code) + 64)  # 64 more bytes for the trampoline
    stub_entries = [("clock_gettime", stub.clock_gettime), ("gettimeofday", stub.gettimeofday)] + (
        [("time", stub.time)] if stub.time else []
    )
    # The symbols are named __vdso_* on x86_64 and __kernel_* on aarch64.
    entries = {name: symbol_offsets.get("__vdso_" + name, symbol_offsets.get("__kernel_" + name)) for name, _ in stub_entries}
    if not entries["clock_gettime"]:
        raise Unpatchable("the vDSO has no clock_gettime")
    # For each function that this vDSO has, plan a jump from its entry to the stub's matching entry point, and keep the
    # bytes that the jump will overwrite.
    hooks = []
    for name, stub_entry in stub_entries:
        entry_offset = entries[name]
        if entry_offset:
            code = encode_jump(entry_offset, stub_offset + stub_entry)
            hooks.append(Hook(entry_offset, pristine[entry_offset : entry_offset + len(code)], code))
    clock_gettime_at = entries["clock_gettime"]
    # Only clock_gettime needs a trampoline, because the stub's other entry points call it. The trampoline replaces the
    # system call at the end of the stub.
    trampoline = build_trampoline(pristine, clock_gettime_at, stub_offset + stub.moved)
    code = stub.code[: stub.moved] + trampoline if trampoline else stub.code
    return PatchPlan(pristine, clock_gettime_at, stub_offset, code, tuple(hooks), bool(trampoline))


def _own_vdso_range() -> tuple[int, int]:
    """Return the start and end address of the agent's own vDSO."""
    with open("/proc/self/maps") as file:
        for line in file:
            if line.rstrip().endswith("[vdso]"):
                start, end = line.split()[0].split("-")
                return int(start, 16), int(end, 16)
    raise Unpatchable("this kernel gives processes no vDSO")


def _parse_elf(pristine: bytes) -> tuple[dict[str, int], int]:
    """Parse the vDSO as a 64-bit ELF file. Return its dynamic symbols (name -> offset) and the end of its loaded segment."""
    (headers,) = struct.unpack_from("<Q", pristine, 32)  # e_phoff: where the program headers begin
    header_size, count = struct.unpack_from("<HH", pristine, 54)  # e_phentsize, e_phnum
    # The program headers locate the loaded segment and the dynamic section.
    bias, loaded_end, dynamic = 0, 0, (0, 0)
    for index in range(count):
        kind, _, offset, address, _, length = struct.unpack_from("<IIQQQQ", pristine, headers + index * header_size)
        if kind == 1:  # PT_LOAD; subtracting `bias` converts an address to a file offset
            bias, loaded_end = address - offset, offset + length
        elif kind == 2:  # PT_DYNAMIC
            dynamic = (offset, length)
    # The dynamic section, given as (offset, length), is an array of 16-byte (tag, value) pairs.
    dynamic_tags = dict(struct.unpack_from("<QQ", pristine, position) for position in range(dynamic[0], sum(dynamic), 16))
    symbol_table, string_table = dynamic_tags[6] - bias, dynamic_tags[5] - bias  # DT_SYMTAB, DT_STRTAB
    symbol_offsets = {}
    # Each symbol takes 24 bytes, and the first is a null entry. The table ends where the string table begins.
    for position in range(symbol_table + 24, string_table, 24):
        # st_name is the offset of the symbol's NUL-terminated name in the string table, and st_value is its address.
        name_offset, _, _, _, value = struct.unpack_from("<IBBHQ", pristine, position)
        start = string_table + name_offset
        symbol_offsets[pristine[start : pristine.index(b"\0", start)].decode()] = value - bias
    return symbol_offsets, loaded_end


def _find_free_space(pristine: bytes, loaded_end: int, size: int) -> int:
    """Return an aligned offset that is followed by `size` unused bytes, for the stub.

    Prefer the zeros at the end of the image. Otherwise overwrite what follows the loaded segment: section headers, which nothing reads.
    """
    # `(x + 63) & ~63` rounds up to a multiple of 64, and likewise for 16.
    for offset in ((len(pristine.rstrip(b"\0")) + 63) & ~63, (loaded_end + 15) & ~15):
        if len(pristine) - offset >= size:
            return offset
    raise Unpatchable(f"the vDSO has no {size} free bytes")


class VdsoMemory:
    """A context manager for reading and writing a process's vDSO."""

    def __init__(self, pid: int) -> None:
        self.pid, self.base = pid, vdso_address(pid)
        self._fd = os.open(f"/proc/{pid}/mem", os.O_RDWR | os.O_CLOEXEC)

    def __enter__(self) -> VdsoMemory:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._fd)

    def read(self, at: int, size: int) -> bytes:
        """Return `size` bytes from offset `at` of the vDSO. Raise ProcessLookupError if the process has exited."""
        data = os.pread(self._fd, size, self.base + at)
        if len(data) != size:
            raise ProcessLookupError(errno.ESRCH, f"process {self.pid} has exited")
        return data

    def write(self, at: int, data: bytes, stopped: StoppedProcess | None = None) -> None:
        """Write `data` at offset `at` of the vDSO, through ptrace if Linux forbids writing to /proc/PID/mem.

        Pass `stopped` if the caller has already stopped the process.
        """
        if self._write_via_proc(at, data):
            return
        with contextlib.nullcontext(stopped) if stopped is not None else StoppedProcess(self.pid) as process:
            # Some kernels allow this write only to a process's tracer.
            if not process.call_as_tracer(lambda: self._write_via_proc(at, data)):
                process.poke(self.base + at, data)

    def _write_via_proc(self, at: int, data: bytes) -> bool:
        """Try to write through /proc/PID/mem. Return False if that is not permitted or the write is incomplete."""
        try:
            return os.pwrite(self._fd, data, self.base + at) == len(data)
        except OSError as error:
            if error.errno not in (errno.EIO, errno.EPERM, errno.EACCES):
                raise
            return False


def install_patch(pid: int, params: Params, owner: int) -> None:
    """Patch the process's wall clock with `params`, or update its existing patch. Raise OSError or Unpatchable on failure.

    `owner` is a nonzero number that is stored in the stub to mark who installed it. A patch with another mark is replaced as a whole.
    """
    plan = plan_patch()
    with VdsoMemory(pid) as memory:
        # The ELF header is never patched, so a different one means a vDSO to which our offsets do not apply.
        if memory.read(0, 64) != plan.pristine[:64]:
            raise Unpatchable(f"the vDSO of process {pid} differs from the fault agent's (a 32-bit program?)")
        if _is_hooked(memory, plan) and read_owner(memory, plan) == owner:
            # Already patched: fill the idle bank and only then switch to it, so that the live bank is never half written.
            live_bank = struct.unpack("<I", memory.read(plan.stub_at + LIVE_OFFSET, 4))[0]
            memory.write(plan.stub_at + BANK_OFFSETS[1 - live_bank], struct.pack(BANK_FORMAT, *params))
            memory.write(plan.stub_at + LIVE_OFFSET, struct.pack("<I", 1 - live_bank))
            return
        # A new patch: fill in the owner and bank 0, which is the live bank of a fresh stub.
        code = bytearray(plan.code)
        struct.pack_into("<Q", code, OWNER_OFFSET, owner)
        struct.pack_into(BANK_FORMAT, code, BANK_OFFSETS[0], *params)
        writes = [(hook.at, hook.jump) for hook in plan.hooks]
        # Write the stub before the jumps, so that no jump leads to missing code if the agent dies in between.
        _write_while_stopped(memory, plan, [(plan.stub_at, bytes(code)), *writes])


def remove_patch(pid: int) -> bool:
    """Restore the original entry bytes of the clock functions, and return True if they were patched.

    The stub stays in memory, so that a thread that is inside it can finish. Nothing jumps to it any more.
    """
    plan = plan_patch()
    with VdsoMemory(pid) as memory:
        if all(memory.read(hook.at, len(hook.own)) == hook.own for hook in plan.hooks):
            return False
        _write_while_stopped(memory, plan, [(hook.at, hook.own) for hook in plan.hooks])
    return True


def _write_while_stopped(memory: VdsoMemory, plan: PatchPlan, writes: list[tuple[int, bytes]]) -> None:
    """Perform the writes while all threads are stopped and none is partway through a function's entry bytes."""
    for _ in range(MAX_PATCH_ATTEMPTS):
        with StoppedProcess(memory.pid) as stopped:
            thread_offsets = [counter - memory.base for counter in stopped.program_counters()]
            # A thread exactly at an entry is safe: it will execute either version from its first byte. A thread further in
            # would resume in the middle of an instruction, so let the process run and try again.
            if not any(hook.at < offset < hook.at + len(hook.jump) for offset in thread_offsets for hook in plan.hooks):
                for write_offset, data in writes:
                    memory.write(write_offset, data, stopped)
                return
    raise Unpatchable(f"a thread of process {memory.pid} never left the first bytes of a clock function")


def _is_hooked(memory: VdsoMemory, plan: PatchPlan) -> bool:
    """Return True if every clock function begins with our jump to the stub."""
    return all(memory.read(hook.at, len(hook.jump)) == hook.jump for hook in plan.hooks)


def read_owner(memory: VdsoMemory, plan: PatchPlan) -> int:
    """Return the owner mark in the stub of this vDSO, or 0 if there is no stub."""
    head = memory.read(plan.stub_at, OWNER_OFFSET + 8)
    return (
        int(struct.unpack_from("<Q", head, OWNER_OFFSET)[0])
        if head[MAGIC_OFFSET : MAGIC_OFFSET + 8] == plan.code[MAGIC_OFFSET : MAGIC_OFFSET + 8]
        else 0
    )


def active_patch_owner(pid: int) -> int:
    """Return the owner mark of the process's active patch, or 0 if its clock is not patched."""
    plan = plan_patch()
    with VdsoMemory(pid) as memory:
        return read_owner(memory, plan) if _is_hooked(memory, plan) else 0


def read_params(pid: int) -> Params | None:
    """Return the parameters of the process's active patch, or None if its clock is not patched."""
    plan = plan_patch()
    with VdsoMemory(pid) as memory:
        if not _is_hooked(memory, plan):
            return None
        live_bank = struct.unpack("<I", memory.read(plan.stub_at + LIVE_OFFSET, 4))[0]
        return Params(*struct.unpack(BANK_FORMAT, memory.read(plan.stub_at + BANK_OFFSETS[live_bank], 40)))


def read_vdso(pid: int) -> bytes:
    """Return the current content of the process's vDSO."""
    with VdsoMemory(pid) as memory:
        return memory.read(0, len(plan_patch().pristine))
