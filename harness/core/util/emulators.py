"""Finds the program behind an emulator, which runs an image that was built for another processor.

Such a process appears as `EMULATOR [OPTIONS] PATH [ARGV0] ARGUMENTS` (https://github.com/docker/for-mac/issues/6794 and 7058).
"""

from __future__ import annotations

import posixpath
import re

PROCESSORS = "x86_64|i386|aarch64|arm|ppc64le|s390x|riscv64"
EMULATOR = re.compile(rf"rosetta|\[(?:rosetta|qemu)\]|qemu-(?:{PROCESSORS})(?:-static)?|(?:{PROCESSORS})-binfmt-P|box64|FEXInterpreter")
QEMU_OPTIONS_WITH_VALUE = ("-0", "-L", "-E", "-U", "-r", "-B", "-R", "-s", "-cpu")


def strip_emulator(argv: tuple[str, ...]) -> tuple[str, ...]:
    """Return the arguments that a process would have without emulation."""
    if not argv or not EMULATOR.fullmatch(posixpath.basename(argv[0])):
        return argv
    words = argv[1:]
    while words and words[0].startswith("-"):
        words = words[2:] if words[0] in QEMU_OPTIONS_WITH_VALUE else words[1:]
    # Some versions repeat the program: first its path, and then its own argv[0] or title.
    if len(words) > 1 and posixpath.basename(words[0]) == posixpath.basename(words[1]).removesuffix(":"):
        return words[1:]
    return words or argv
