"""Runs at the start of each Python process on the imitated Mac, and takes away what macOS does not have or allow.

Only Splitbrain sees `sys.platform == "darwin"`: libraries would look for their macOS binaries.
"""

import errno
import functools
import importlib
import json
import mmap
import os
import resource
import sys
import types

LINUX_FUNCTIONS = {"prctl", "setns", "unshare", "umount2", "epoll_create1", "memfd_create", "sched_getaffinity", "malloc_trim"}
MAX_SOCKET_PATH = 103
MAX_LISTED_FDS = 512
MAP_NORESERVE = 0x4000
_is_fork = False


def _is_called_by_splitbrain():
    names = sys._getframe(2).f_globals
    return (getattr(names.get("__spec__"), "name", None) or "").startswith("splitbrain")


class _System(types.ModuleType):
    @property
    def platform(self):
        return "darwin" if _is_called_by_splitbrain() else "linux"


def _remove_names():
    with open(os.path.join(os.path.dirname(__file__), "linux_names.json")) as file:
        names = json.load(file)
    for module in sorted(names, key=lambda name: name != "select"):  # others choose their implementation by what `select` has
        for name in names[module]:
            vars(importlib.import_module(module)).pop(name, None)


def _audit(event, arguments):
    if event == "ctypes.dlsym" and arguments[1] in LINUX_FUNCTIONS:
        raise AttributeError(f"dlsym: {arguments[1]}: symbol not found")
    if event == "ctypes.dlopen" and str(arguments[0]).startswith("libc.so"):
        raise OSError(f"dlopen({arguments[0]}): no such file")
    if event in ("socket.bind", "socket.connect") and isinstance(arguments[1], str | bytes):
        path = os.fsencode(arguments[1])
        if len(path) > MAX_SOCKET_PATH or path.startswith(b"\0"):
            raise OSError(errno.ENAMETOOLONG, "AF_UNIX path too long, or abstract")
    if event == "socket.getaddrinfo" and _is_fork:  # macOS's system libraries may crash in a fork
        os.abort()


class _Map(mmap.mmap):
    def __new__(cls, *arguments, **named):
        if named.get("flags", 0) & MAP_NORESERVE:  # another flag on macOS
            raise OSError(errno.EINVAL, "Invalid argument")
        return super().__new__(cls, *arguments, **named)


def _list_folder(path=".", list_really=os.listdir):
    """List a folder. macOS has /dev/fd, which on Linux is a link into /proc."""
    if path != "/dev/fd":
        return list_really(path)
    return [str(fd) for fd in range(MAX_LISTED_FDS) if os.path.exists(fd)]


def _imitate():
    os.listdir = functools.partial(_list_folder)  # like a built-in function, it does not bind as a method
    _remove_names()
    mmap.mmap = _Map
    sys.__class__ = _System
    sys.addaudithook(_audit)
    os.register_at_fork(after_in_child=lambda: globals().update(_is_fork=True))
    if "IMITATED_MACOS" not in os.environ:  # the first process; its children inherit what it sets
        os.environ["IMITATED_MACOS"] = "1"
        resource.setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))


_imitate()
