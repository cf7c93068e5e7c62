"""The machine code of the clock stubs, assembled from stub_x86_64.s and stub_aarch64.s.

A stub is the code that `vdso.py` writes into a process to replace its clock functions: it reads the true time and skews it. The bytes are
stored here because hosts may have no assembler. A test assembles the sources and compares, so that a copying error cannot go unnoticed.
Read the sources to see what the code does.

Both stubs begin with the same data. It includes two banks (sets of parameters), so that one can be rewritten while the other is in use:

    0x00  magic     "SBCLOCK1", which identifies a stub
    0x08  live      which parameter bank is in use, 0 or 1
    0x0C  mask      one bit for each clock id that is skewed
    0x10  owner     a nonzero mark, set by whoever installs the stub
    0x18  bank 0    t0, rate, offset, slice, amplitude (see `Params` in `vdso.py`)
    0x40  bank 1    the same
"""

from __future__ import annotations

import platform
from typing import NamedTuple


class Stub(NamedTuple):
    """A stub's machine code and the offsets of its entry points. `moved` is the offset of the trampoline to the original function."""

    code: bytes
    clock_gettime: int
    gettimeofday: int
    time: int  # 0: this architecture's vDSO has no time()
    moved: int


MAGIC_OFFSET, LIVE_OFFSET, MASK_OFFSET, OWNER_OFFSET, BANK_OFFSETS = 0x00, 0x08, 0x0C, 0x10, (0x18, 0x40)

X86_64 = Stub(
    bytes.fromhex(
        "5342434c4f434b310000000021080000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
        "000000000000000000000000000000000000000000000000000000000000000000000000000000000f1f84000000000083ff1f0f87170100000fa33d8cffffff"
        "0f830a01000056e8040100005e85c075754c8d0d80ffffff4c8d05a1ffffff833d62ffffff004d0f45c848690e00ca9a3b48034e084889c8492b0149f7690848"
        "0facd0204c8d04014d0341104d8b51184d85d274104889c831d249f7f2a80174044d0341204c89c04899b900ca9a3b48f7f94885d279064801ca48ffc8488906"
        "4889560831c0c3660f1f84000000000057564883ec184885ff742931ff4889e6e84bffffff488b7c2420488b0424488907488b44240831d2b9e803000048f7f1"
        "48894708488b7424184885f6740931ffb8600000000f0531c04883c428c36690574883ec10bf050000004889e6e8fefeffff488b04244883c4105f4885ff7403"
        "488907c366662e0f1f84000000000090b8e40000000f05c3"
    ),
    clock_gettime=0x70,
    gettimeofday=0x110,
    time=0x160,
    moved=0x190,
)

AARCH64 = Stub(
    bytes.fromhex(
        "5342434c4f434b310000000021080000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
        "000000000000000000000000000000000000000000000000000000000000000000000000000000001f2003d51f2003d51f7c0071e807005449fcff102a0d40b9"
        "4a25c01a6a070036fd7bbea9fd030091e10b00f937000094e10b40f9fd7bc2a8e0030035e9faff102a0940b92b6100912c0101915f0100716b018c9a0d4099d2"
        "4d73a7f2220c40a9420c0d9b641540a9460004cbc77c059bc87c459b0781c7934700078b641541a9e700048ba50000b44608c59a66000036641140f9e700048b"
        "e40ccd9a859c0d9b6500f8b6a5000d8b840400d1241400a900008052c0035fd6fd7bbda9fd030091e00701a9200100b400008052e1830091ceffff97e20f42a9"
        "047d80d26308c49ae00b40f9020c00a9e10f40f9810000b4000080d2281580d2010000d400008052fd7bc3a8c0035fd6280e80d2010000d4c0035fd6"
    ),
    clock_gettime=0x70,
    gettimeofday=0x120,
    time=0x0,
    moved=0x170,
)


def native_stub() -> Stub | None:
    """Return the stub for this machine's architecture, or None if there is none."""
    return {"x86_64": X86_64, "amd64": X86_64, "aarch64": AARCH64, "arm64": AARCH64}.get(platform.machine().lower())
