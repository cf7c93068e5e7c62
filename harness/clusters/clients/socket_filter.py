"""Makes Linux drop and count all packets that arrive for one TCP socket.

A blocked connection must stall as on a broken link: no answer, no error, only retransmissions. SO_ATTACH_FILTER installs a BPF program
that accepts nothing, and SO_MEMINFO reports the drops. A listening socket with this filter does not answer connection requests either.

The filter affects no other traffic. Even so, current kernels allow it on a TCP socket only with CAP_NET_ADMIN.
"""

from __future__ import annotations

import contextlib
import ctypes
import socket
import struct

SO_ATTACH_FILTER, SO_DETACH_FILTER, SO_MEMINFO = 26, 27, 55  # linux/asm-generic/socket.h
MEMINFO_DROPS, MEMINFO_VARS = 8, 9  # linux/sock_diag.h: SK_MEMINFO_DROPS, SK_MEMINFO_VARS
_RETURN = 0x06  # BPF_RET | BPF_K: accept the given number of bytes of the packet
# A program of one instruction, "accept 0 bytes", and the struct sock_fprog (length, pointer) that refers to it.
_code = ctypes.create_string_buffer(struct.pack("HBBI", _RETURN, 0, 0, 0))
_PROGRAM = struct.pack("@HP", 1, ctypes.addressof(_code))


def attach_drop_filter(sock: socket.socket) -> None:
    """Drop all packets that arrive from now on. Raise OSError if Linux refuses the filter."""
    sock.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, _PROGRAM)


def detach_filter(sock: socket.socket) -> None:
    """Remove the filter, if there is one."""
    with contextlib.suppress(FileNotFoundError):
        sock.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)


def count_dropped(sock: socket.socket) -> int:
    """Return the number of packets dropped so far. Raise OSError if Linux does not count them."""
    meminfo = sock.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 4 * MEMINFO_VARS)
    return int(struct.unpack(f"{MEMINFO_VARS}I", meminfo)[MEMINFO_DROPS])


def filter_unsupported_reason() -> str:
    """Try the filter on a loopback connection. Return why it does not work on this machine, or "" if it does."""
    try:
        with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname(), 1.0) as sender:
            receiver, _ = listener.accept()
            with receiver:
                before = count_dropped(receiver)
                attach_drop_filter(receiver)
                sender.send(b"?")
                receiver.settimeout(0.02)
                with contextlib.suppress(TimeoutError):
                    receiver.recv(1)
                    return "the kernel ignores socket filters"
                return "" if count_dropped(receiver) > before else "the kernel does not count what socket filters drop"
    except OSError as error:
        return f"the kernel refuses socket filters: {error.strerror or error}"
