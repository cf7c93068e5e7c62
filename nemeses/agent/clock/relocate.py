"""Relocates a function's first instructions, so that a jump can overwrite them and the original function can still be called.

The stub calls the original clock function for the true time, because a raw system call would make each clock read ten times slower. So the
instructions under the jump are copied to a trampoline, followed by a jump back to the first instruction that was left intact. This is the
technique of Microsoft's Detours (Hunt and Brubacher, 1999).

The invariant is that calling the trampoline does exactly what calling the unpatched function did. Only whole instructions are moved, and an
operand that is relative to the instruction's address is adjusted. On x86_64, where a jump takes five bytes:

    original                   patched          trampoline
    +0  push rbp               +0  jmp stub     push rbp
    +1  mov rbp, rsp                            mov rbp, rsp
    +4  push r14                                push r14
    +6  ...                    +6  ...          jmp +6

The decoder knows only the instructions that compilers begin functions with. For any other it returns None, and the stub makes the system
call instead.
"""

from __future__ import annotations

import platform
import struct

IS_ARM = platform.machine() in ("aarch64", "arm64")
JUMP_SIZE = 5  # size in bytes of an x86_64 jump


def encode_jump(source: int, target: int) -> bytes:
    """Return the machine code of a jump from offset `source` to offset `target`."""
    if IS_ARM:
        # The `b` instruction holds a 26-bit distance, counted in 4-byte instructions from its own address.
        return struct.pack("<I", 0x14000000 | ((target - source) >> 2 & 0x3FFFFFF))
    # `jmp rel32` counts from the end of the instruction.
    return b"\xe9" + struct.pack("<i", target - (source + JUMP_SIZE))


def build_trampoline(code: bytes, start: int, target: int) -> bytes | None:
    """Return the trampoline for the function at offset `start`, built to run at offset `target`, or None if it cannot be built."""
    return _build_arm_trampoline(code, start, target) if IS_ARM else build_x86_trampoline(code, start, target)


def build_x86_trampoline(code: bytes, start: int, target: int) -> bytes | None:
    """Return the x86_64 trampoline, or None if one of the instructions that overlap the first five bytes is unknown."""
    position, copied = start, b""
    # Copy whole instructions until they cover all bytes that the jump will overwrite. The next instruction is at
    # `position` in the original, and goes to `target + len(copied)` in the trampoline.
    while position - start < JUMP_SIZE:
        length = _instruction_length(code[position : position + 16])
        if length == 0:
            return None
        instruction = code[position : position + length]
        if _is_rip_relative(instruction):
            # The last four bytes are a displacement from the instruction's own address. Adjust it by how far the instruction
            # moves, so that it still points to the same place.
            (displacement,) = struct.unpack_from("<i", instruction, length - 4)
            instruction = instruction[:-4] + struct.pack("<i", displacement + position - (target + len(copied)))
        copied += instruction
        position += length
    # End with a jump back to the first instruction that was not copied.
    return copied + b"\xe9" + struct.pack("<i", position - (target + len(copied) + JUMP_SIZE))


def _instruction_length(code: bytes) -> int:
    """Return the length of the first x86_64 instruction, or 0 if it is not one that compilers begin functions with."""
    if code[:4] == b"\xf3\x0f\x1e\xfa":  # endbr64
        return 4
    prefix = 1 if 0x40 <= code[0] <= 0x4F else 0  # an optional REX prefix
    opcode, modrm = code[prefix], code[prefix + 1]
    # The ModRM byte: its top two bits are the addressing mode, and its low three bits the register.
    mode, register = modrm >> 6, modrm & 7
    if 0x50 <= opcode <= 0x57:  # push
        return prefix + 1
    # `8 * prefix` is the mask of the REX.W bit if there is a REX prefix, and 0 otherwise.
    if 0xB8 <= opcode <= 0xBF and not code[0] & 8 * prefix:  # mov r32, imm32 (with REX.W the immediate would have 8 bytes)
        return prefix + 5
    # Register operands only: add, sub, xor, cmp, movsxd, test, mov, and arithmetic with an 8-bit (0x83) or 32-bit (0x81)
    # immediate. The default, -prefix, makes the result 0 for any other opcode.
    if mode == 3:
        return prefix + {0x01: 2, 0x29: 2, 0x31: 2, 0x39: 2, 0x63: 2, 0x85: 2, 0x89: 2, 0x8B: 2, 0x83: 3, 0x81: 6}.get(opcode, -prefix)
    if opcode == 0x8D:  # lea
        if mode == 0 and register == 5:  # [rip + 32-bit displacement]
            return prefix + 6
        if mode == 1:  # [register + 8-bit displacement]; register 4 means that a SIB byte follows
            return prefix + (4 if register == 4 else 3)
    return 0


def _is_rip_relative(instruction: bytes) -> bool:
    """Return True for `lea` with mode 0, the only RIP-relative instruction that the decoder accepts."""
    prefix = 1 if 0x40 <= instruction[0] <= 0x4F else 0
    return instruction[prefix] == 0x8D and instruction[prefix + 1] >> 6 == 0


def _build_arm_trampoline(code: bytes, start: int, target: int) -> bytes | None:
    """Return the aarch64 trampoline, which moves a single instruction, or None if that instruction depends on its own address."""
    (word,) = struct.unpack_from("<I", code, start)
    is_pc_relative = (
        word & 0x1F000000 == 0x10000000  # adr, adrp
        or word & 0x7C000000 == 0x14000000  # b, bl
        or word & 0xFE000000 == 0x54000000  # b.cond
        or word & 0x7E000000 in (0x34000000, 0x36000000)  # cbz, tbz
        or word & 0x3B000000 == 0x18000000  # ldr literal
    )
    return None if is_pc_relative else struct.pack("<I", word) + encode_jump(target + 4, start + 4)
