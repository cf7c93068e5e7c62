"""Compiled functions: machine code that numba made once is loaded by LLVM, without numba, and called with the addresses of arrays.

Why it exists  importing numba and loading its cache took half the time of a large check. Calling the code needs neither: if its kernels are
               compiled, a process never imports numba (compiling.py does, at the first use of a kernel). Compiling at first use (without
               `splitbrain prepare --kernels`) takes seconds, and is announced.
Relies on      kernels that take and return only arrays, integers, booleans and tuples of them. The cache key is a hash of the function's
               source and everything it calls, so changed source never uses old code.
"""

from __future__ import annotations

import ctypes
import os
import sys
import threading
from array import array
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache
from hashlib import blake2b
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any

import msgspec

from splitbrain.harness.compiled.machine_code import Code, Gives, array_at, linked
from splitbrain.harness.compiled.source import Source, callees

__all__ = ["Kernel", "announce", "callees", "is_cold", "njit"]


def _folders() -> list[Path]:
    """The folders of compiled code: beside this file, and in the user's cache."""
    own, base = Path(__file__).parent / "__pycache__" / "kernels", os.environ.get("XDG_CACHE_HOME")
    try:
        return [own, Path(base or "~/.cache").expanduser() / "splitbrain" / "kernels"]
    except RuntimeError:  # a user without a home
        return [own]


def _writable(folder: Path) -> bool:
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError:
        return False
    return os.access(folder, os.W_OK)


FOLDERS = _folders()
_making = threading.RLock()  # compiling a kernel may call others
KEPT = next(filter(_writable, FOLDERS), None)  # the folder for newly compiled code
if KEPT is None:
    raise RuntimeError("no folder for compiled code is writable")


def njit(**options: Any) -> Callable[[Callable[..., Any]], Any]:
    """A function as a kernel; options: numba's. If numba's compiler is disabled, the function itself."""
    if os.environ.get("NUMBA_DISABLE_JIT", "0") not in ("", "0"):
        return lambda function: function
    return lambda function: Kernel(function, options)


class Kernel(Source):
    """A function that runs compiled; `signatures`: the kinds of arguments for which it has been compiled or loaded in this process."""

    def __init__(self, function: Callable[..., Any], options: dict[str, Any]) -> None:
        super().__init__(function, options)
        self.__doc__, self.__name__, self.__module__ = function.__doc__, function.__name__, function.__module__
        self._ready: dict[str, tuple[Any, Any]] = {}
        self._kept: dict[str, Code] | None = None

    @property
    def signatures(self) -> list[str]:
        """One string per kind."""
        return list(self._ready)

    def __call__(self, *arguments: Any) -> Any:
        """Raises: MemoryError; OverflowError, TypeError for an unsupported argument."""
        slots, copies = list[int](), list[tuple[Any, Any]]()
        signature = " ".join([_describe(argument, slots, copies) for argument in arguments])
        if signature not in self._ready:
            with _making:  # two threads may need it at once
                if signature not in self._ready:
                    self._made(signature)
        entry, gives = self._ready[signature]
        slots += [0] * (_width(gives) - len(slots))
        block = array("q", slots)  # raises OverflowError for numbers beyond 64 bits
        nothing = ctypes.c_int64()
        if entry(ctypes.addressof(nothing), ctypes.addressof(nothing), block.buffer_info()[0]):  # the only possible failure in a kernel
            raise MemoryError(f"{self.__name__} could not allocate memory")
        for gappy, copy in copies:
            if gappy.flags.writeable:
                gappy[...] = copy
        return _result(gives, iter(block), arguments)

    def _made(self, signature: str) -> None:
        """Make the callable function and its kind of result ready, from the cache or compiled now."""
        kept, name = self.kept(), f"{self.__module__}.{self.__name__}.{signature}"
        if signature in kept:
            try:
                self._ready[signature] = linked(name, kept[signature]), kept[signature].gives
                return
            except RuntimeError:  # a damaged file
                name += " again"
        from splitbrain.harness.compiled.compiling import compiled

        kept[signature] = compiled(self, signature)
        self._keep(kept)
        self._ready[signature] = linked(name, kept[signature]), kept[signature].gives

    def kept(self) -> dict[str, Code]:
        """The cached code of this kernel, by kind of arguments."""
        if self._kept is None:
            kept: dict[str, Code] = {}
            for folder in FOLDERS[::-1]:
                with suppress(OSError, msgspec.MsgspecError):  # missing or damaged files are compiled again
                    kept |= msgspec.msgpack.decode((folder / self._file()).read_bytes(), type=dict[str, Code])
            self._kept = kept
        return self._kept

    def _keep(self, kept: dict[str, Code]) -> None:
        assert KEPT is not None
        path, new = KEPT / self._file(), KEPT / f"{self._file()}.{os.getpid()}"
        try:
            new.write_bytes(msgspec.msgpack.encode(kept))
            os.replace(new, path)
            for old in KEPT.glob(f"{self._name()}.*.kernel"):  # from older source
                if old != path:
                    old.unlink(missing_ok=True)
        except OSError:  # a full disk: it is compiled again next time
            new.unlink(missing_ok=True)

    def _name(self) -> str:
        return f"{self.__module__}.{self.__name__}.{sys.implementation.cache_tag}"

    def _file(self) -> str:
        return f"{self._name()}.{_digest(self)}.kernel"


@cache
def _digest(kernel: Kernel) -> str:
    """A hash of everything the machine code depends on: the source of the function and of those it calls, constants, options, processor,
    LLVM."""
    import llvmlite
    from llvmlite import binding

    seen: set[int] = set()
    hashed = blake2b(digest_size=12)
    hashed.update(f"2 {llvmlite.__version__} {binding.get_host_cpu_name()} {binding.get_host_cpu_features().flatten()}".encode())
    waiting: list[Any] = [kernel]
    while waiting:
        one = waiting.pop()
        if id(one) in seen:
            continue
        seen.add(id(one))
        function = one.function if isinstance(one, Kernel) else one
        code = function.__code__
        options = one.options if isinstance(one, Kernel) else {}
        hashed.update(repr((options, function.__defaults__, code.co_names, code.co_varnames)).encode())
        for part in (code, *(inner for inner in code.co_consts if isinstance(inner, CodeType))):
            hashed.update(part.co_code + repr([const for const in part.co_consts if not isinstance(const, CodeType)]).encode())
        for name, value in callees(code, function.__globals__):
            if isinstance(value, Kernel | FunctionType):
                hashed.update(name.encode())
                waiting.append(value)
            else:
                hashed.update(f"{name}={value.tobytes() if hasattr(value, 'tobytes') else value!r}".encode())
    return hashed.hexdigest()


_kinds: dict[type, str] = {}


def _kind(type_: type) -> str:
    """The kind of an argument of this type. Raises: TypeError."""
    if type_ not in _kinds:
        import numpy as np

        groups = (("b", (bool, np.bool_)), ("i", (int, np.integer)), ("(", (tuple,)), ("a", (np.ndarray,)))
        kind = next((kind for kind, types in groups if issubclass(type_, types)), "")
        if not kind:
            raise TypeError(f"a kernel cannot take {type_.__name__}")
        _kinds[type_] = kind
    return _kinds[type_]


def _describe(argument: Any, slots: list[int], copies: list[tuple[Any, Any]]) -> str:
    """The kind of an argument; its numbers and addresses are added to the slots. A non-contiguous array is copied; `copies` keeps the
    copy."""
    kind = _kind(type(argument))
    if kind == "a":
        if not argument.flags.c_contiguous:
            copies.append((argument, argument.copy(order="C")))
            argument = copies[-1][1]
        slots += (argument.ctypes.data, *argument.shape)
        return f"{argument.dtype.str}:{argument.ndim}"
    if kind == "(":
        return f"( {' '.join([_describe(one, slots, copies) for one in argument])} )"
    slots.append(int(argument))
    return kind


def _width(gives: Gives) -> int:
    """The number of slots for a result."""
    if isinstance(gives, str):
        return 2 + int(gives.partition(":")[2]) if ":" in gives else 1
    return sum(map(_width, gives))


def _result(gives: Gives, slots: Iterator[int], arguments: tuple[Any, ...]) -> Any:
    """The result in the slots."""
    if not isinstance(gives, str):
        return tuple([_result(one, slots, arguments) for one in gives])
    if ":" in gives:
        dtype, _, dimensions = gives.partition(":")
        owner, address = next(slots), next(slots)
        shape = tuple([next(slots) for _ in range(int(dimensions))])
        return array_at(dtype, owner, address, shape, arguments)
    value = next(slots)
    return {"i": value, "b": bool(value), "n": None}[gives]


def is_cold(kernel: Any) -> bool:
    """True if the kernel has not been compiled yet, neither in this process nor in the cache."""
    return isinstance(kernel, Kernel) and not kernel.kept()


def announce(kernel: Any, what: str) -> bool:
    """If kernels must be compiled first (this is the last of them), say so in one line on stderr; True if so."""
    cold = is_cold(kernel)
    if cold:
        print(f"compiling code for {what}, only once; `splitbrain prepare --kernels` does it beforehand", file=sys.stderr, flush=True)
    return cold
