"""Kernels: functions that numba compiles once and that later processes call without importing numba.

Importing numba and loading its own cache took half the time of a large check. So each kernel's machine code is cached as a plain object
file, linked into the process by LLVM (machine_code.py), and called through ctypes. numba is imported (compiler.py) only on a cache miss.
That takes seconds, so policy.py decides whether the caller waits; `splitbrain prepare --kernels` compiles in advance.

A kernel takes and returns only arrays, integers, booleans and tuples of them. A call flattens its arguments into a block of 64-bit slots,
and describes their types by a signature:

    argument    signature                     slots
    integer     i                             the value
    boolean     b                             0 or 1
    array       dtype:dimensions, "<i4:1"     the address, then the shape
    tuple       ( its elements )              those of its elements

For example, `total(np.zeros(5, np.int32), 2)` has the signature "<i4:1 i" and the slots [address, 5, 2]. The code for that signature
overwrites the slots with its result. A returned array takes one more slot in front, for its allocation header.

Invariant: the name of a cache file contains a hash of the function's bytecode and of every function and constant that it uses, so changed
source never runs old code.

A release ships its kernels, compiled for any CPU of one architecture. An object file needs neither the Python nor the numba that made it,
so the hash of a shipped file covers the source files instead of the bytecode. Where none fits or links, the kernel is compiled as usual.
"""

from __future__ import annotations

import ctypes
import os
import sys
import threading
from array import array
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from hashlib import blake2b
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any

import msgspec

from splitbrain.harness.compiled import policy
from splitbrain.harness.compiled.cache import SHIPPED_FOLDER, read_kernel_files, write_kernel_file, write_shipped_file
from splitbrain.harness.compiled.machine_code import MachineCode, ResultType, link_code, wrap_array
from splitbrain.harness.compiled.parallel import run_at_low_priority
from splitbrain.harness.compiled.source import KernelSource, iter_used_globals

__all__ = ["Kernel", "is_cold", "iter_used_globals", "njit"]

_compile_lock = threading.RLock()  # re-entrant, since compiling a kernel may call others


def njit(**options: Any) -> Callable[[Callable[..., Any]], Any]:
    """Return a decorator that makes a function a Kernel with these numba options. With NUMBA_DISABLE_JIT it changes nothing."""
    if policy.is_jit_disabled():
        return lambda function: function
    return lambda function: Kernel(function, options)


class Kernel(KernelSource):
    """A function that runs as machine code, which is loaded or compiled at the first call with each signature."""

    def __init__(self, function: Callable[..., Any], options: dict[str, Any]) -> None:
        super().__init__(function, options)
        self.__doc__, self.__name__, self.__module__ = function.__doc__, function.__name__, function.__module__
        self._loaded: dict[str, tuple[Any, Any]] = {}  # signature -> (entry function, result type)

    @property
    def signatures(self) -> list[str]:
        """The signatures that have been compiled or loaded in this process."""
        return list(self._loaded)

    def __call__(self, *arguments: Any) -> Any:
        """Run the kernel.

        Raise MemoryError if it cannot allocate, OverflowError or TypeError for an unsupported argument, and NotCompiled as in policy.py.
        """
        slots, copies = list[int](), list[tuple[Any, Any]]()
        signature = " ".join([_pack_argument(argument, slots, copies) for argument in arguments])
        if signature not in self._loaded:
            self.load([signature])
        entry, result_type = self._loaded[signature]
        # The result is written over the arguments and may need more slots.
        slots += [0] * (_count_slots(result_type) - len(slots))
        block = array("q", slots)  # raises OverflowError for numbers beyond 64 bits
        # numba's calling convention needs addresses for a return value and an exception. Neither is read: the result is in
        # the slots, and a non-zero status reports the failure.
        unused = ctypes.c_int64()
        if entry(ctypes.addressof(unused), ctypes.addressof(unused), block.buffer_info()[0]):  # the only possible failure in a kernel
            raise MemoryError(f"{self.__name__} could not allocate memory")
        # The kernel may have written to the contiguous copy of a strided array.
        for original, copy in copies:
            if original.flags.writeable:
                original[...] = copy
        return _unpack_result(result_type, iter(block), arguments)

    def load(self, signatures: Sequence[str]) -> None:
        """Make the kernel ready to be called with these signatures."""
        with _compile_lock:  # two threads may need it at once
            for signature in signatures:
                if signature not in self._loaded:
                    self._load_or_compile(signature)

    def ship(self, signatures: Sequence[str]) -> None:
        """Compile these signatures, and store them in the package."""
        codes = {signature: self._compile(signature) for signature in signatures}
        write_shipped_file(self._shipped_prefix(), _hash_source(self), msgspec.msgpack.encode(codes))

    def _load_or_compile(self, signature: str) -> None:
        """Link the code for a signature: from the cache, or else the shipped code, or else by compiling it."""
        name = f"{self.__module__}.{self.__name__}.{signature}"
        for read in (self.read_cache, self.read_shipped):
            if (stored := read().get(signature)) is not None:
                try:
                    self._loaded[signature] = link_code(name, stored), stored.gives
                    return
                except RuntimeError:  # a damaged file, or one that this system cannot link
                    name += " again"
        with policy.permit_compilation():
            code = run_at_low_priority(lambda: self._compile(signature)) if policy.in_background else self._compile(signature)
        # Read the cache again: another process may have added a signature meanwhile.
        write_kernel_file(self._file_prefix(), _hash_kernel(self), msgspec.msgpack.encode(self.read_cache() | {signature: code}))
        self._loaded[signature] = link_code(name, code), code.gives

    def _compile(self, signature: str) -> MachineCode:
        from splitbrain.harness.compiled.compiler import compile_kernel

        return compile_kernel(self, signature)

    def read_cache(self) -> dict[str, MachineCode]:
        """Return the cached code of this kernel by signature."""
        return _read_codes(self._file_prefix(), _hash_kernel(self))

    def read_shipped(self) -> dict[str, MachineCode]:
        """Return the code of this kernel that came with the package, by signature."""
        with suppress(OSError):  # installed without its source
            if SHIPPED_FOLDER.is_dir():
                return _read_codes(self._shipped_prefix(), _hash_source(self))
        return {}

    def _file_prefix(self) -> str:
        return f"{self.__module__}.{self.__name__}.{sys.implementation.cache_tag}"

    def _shipped_prefix(self) -> str:
        return f"{self.__module__}.{self.__name__}.{sys.platform}-{os.uname().machine}"


def _read_codes(prefix: str, digest: str) -> dict[str, MachineCode]:
    codes: dict[str, MachineCode] = {}
    # Merge in reverse order, so that the first folder wins where both have a signature.
    for content in read_kernel_files(prefix, digest)[::-1]:
        with suppress(msgspec.MsgspecError, UnicodeDecodeError):  # a damaged file is compiled again
            codes |= msgspec.msgpack.decode(content, type=dict[str, MachineCode])
    return codes


@cache
def _hash_source(kernel: Kernel) -> str:
    """Hash what shipped code depends on: its constants, and the files of its functions and of the compiler. Raise OSError."""
    functions, constants = [kernel.function], set[str]()
    for function in functions:  # which grows meanwhile
        for name, value in iter_used_globals(function.__code__, function.__globals__):
            if not isinstance(value, Kernel | FunctionType):
                constants.add(f"{function.__module__}.{_format_constant(name, value)}")
            elif (callee := value.function if isinstance(value, Kernel) else value) not in functions:
                functions.append(callee)
    files = {function.__globals__["__file__"] for function in functions} | {str(Path(__file__).with_name("compiler.py"))}
    return blake2b(repr((sorted(constants), sorted(map(_hash_file, files)))).encode(), digest_size=12).hexdigest()


@cache
def _hash_file(path: str) -> str:
    return blake2b(Path(path).read_bytes()).hexdigest()


def _format_constant(name: str, value: Any) -> str:
    """numba freezes global constants into the code. Arrays are given by content, since their repr is abbreviated."""
    return f"{name}={value.tobytes() if hasattr(value, 'tobytes') else value!r}"


@cache
def _hash_kernel(kernel: Kernel) -> str:
    """Hash all that the machine code depends on: the function and its callees, constants, options, the CPU and the LLVM binding."""
    import llvmlite
    from llvmlite import binding

    seen: set[int] = set()
    hasher = blake2b(digest_size=12)
    try:
        features = binding.get_host_cpu_features().flatten()
    except RuntimeError:  # LLVM may not know them, as on Apple silicon
        features = ""
    # The leading number is a version: changing it invalidates every cache.
    hasher.update(f"2 {llvmlite.__version__} {binding.get_host_cpu_name()} {features}".encode())
    # Walk the call graph from the kernel, and hash each function once.
    stack: list[Any] = [kernel]
    while stack:
        callee = stack.pop()
        if id(callee) in seen:
            continue
        seen.add(id(callee))
        function = callee.function if isinstance(callee, Kernel) else callee
        code = function.__code__
        options = callee.options if isinstance(callee, Kernel) else {}
        hasher.update(repr((options, function.__defaults__, code.co_names, code.co_varnames)).encode())
        # Bytecode is hashed without line numbers, so comments and moved functions do not force a new compilation.
        for code_object in (code, *(inner for inner in code.co_consts if isinstance(inner, CodeType))):
            hasher.update(
                code_object.co_code + repr([const for const in code_object.co_consts if not isinstance(const, CodeType)]).encode()
            )
        for name, value in iter_used_globals(code, function.__globals__):
            if isinstance(value, Kernel | FunctionType):
                hasher.update(name.encode())
                stack.append(value)
            else:
                hasher.update(_format_constant(name, value).encode())
    return hasher.hexdigest()


_kind_by_type: dict[type, str] = {}


def _classify_type(type_: type) -> str:
    """Return "b" (boolean), "i" (integer), "(" (tuple) or "a" (array) for an argument type. Raise TypeError for any other."""
    if type_ not in _kind_by_type:
        import numpy as np

        groups = (("b", (bool, np.bool_)), ("i", (int, np.integer)), ("(", (tuple,)), ("a", (np.ndarray,)))
        kind = next((kind for kind, types in groups if issubclass(type_, types)), "")
        if not kind:
            raise TypeError(f"a kernel cannot take {type_.__name__}")
        _kind_by_type[type_] = kind
    return _kind_by_type[type_]


def _pack_argument(argument: Any, slots: list[int], copies: list[tuple[Any, Any]]) -> str:
    """Append an argument to the slots and return its part of the signature.

    A non-contiguous array is copied, and (original, copy) is appended to `copies`.
    """
    kind = _classify_type(type(argument))
    if kind == "a":
        if not argument.flags.c_contiguous:
            copies.append((argument, argument.copy(order="C")))
            argument = copies[-1][1]
        slots += (argument.ctypes.data, *argument.shape)
        return f"{argument.dtype.str}:{argument.ndim}"
    if kind == "(":
        return f"( {' '.join([_pack_argument(element, slots, copies) for element in argument])} )"
    slots.append(int(argument))
    return kind


def _count_slots(result_type: ResultType) -> int:
    """Return the number of slots that a result of this type takes."""
    if isinstance(result_type, str):
        # An array ("dtype:dimensions") takes a slot for its allocation header, one for its address, and one per dimension.
        return 2 + int(result_type.partition(":")[2]) if ":" in result_type else 1
    return sum(map(_count_slots, result_type))


def _unpack_result(result_type: ResultType, slots: Iterator[int], arguments: tuple[Any, ...]) -> Any:
    """Read a result of this type from the slots."""
    if not isinstance(result_type, str):
        return tuple([_unpack_result(element, slots, arguments) for element in result_type])
    if ":" in result_type:
        dtype, _, dimensions = result_type.partition(":")
        owner, address = next(slots), next(slots)
        shape = tuple([next(slots) for _ in range(int(dimensions))])
        return wrap_array(dtype, owner, address, shape, arguments)
    value = next(slots)
    return {"i": value, "b": bool(value), "n": None}[result_type]


def is_cold(kernel: Any) -> bool:
    """Return whether the kernel has no compiled code yet, neither in this process nor in the cache nor in the package."""
    return isinstance(kernel, Kernel) and not kernel.signatures and not kernel.read_cache() and not kernel.read_shipped()
