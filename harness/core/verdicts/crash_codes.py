"""The exit codes that tell how a service died. A process has the negated number of the signal, and a container 128 more than the number."""

from __future__ import annotations

SIGKILL_CODES = (-9, 137)
ABORT_CODES = (-6, 134)
TRAP_SIGNALS = (4, 7, 8, 11)  # Linux's SIGILL, SIGBUS, SIGFPE and SIGSEGV
TRAP_CODES = tuple(code for number in TRAP_SIGNALS for code in (-number, 128 + number))
