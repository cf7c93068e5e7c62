"""Links cached object files into this process with LLVM, and supplies the memory functions that they call.

Code compiled by numba allocates through numba's runtime (NRT), which is only there if numba is imported. `_RUNTIME` reimplements the few
NRT functions that kernels use, in LLVM IR on top of malloc. It must match numba's layout of an allocation header (MemInfo), six 64-bit
fields:

    offset  0            8            16                 24            32     40
            references   destructor   destructor's data  data address  size   allocator

An array's data follows its header in the same block, and its destructor field is 0. A list's data is a separate block, so that it can grow.
That is marked by a 1 in the destructor field (`%apart` in the IR); no destructor is ever called.

Invariant: whoever drops the last reference frees the allocation. For example, a kernel that returns `np.empty(n)` leaves it with one
reference. `wrap_array` makes a numpy array of that memory without copying, and drops the reference when the array is garbage-collected.

In `_RUNTIME`, `@put` and `@get` write and read the header field at an offset, and `@head` initializes a header with one reference.
`NRT_MemInfo_alloc_aligned` reserves 64 bytes for the header plus one alignment, and rounds the data address down to that alignment. The
`varsize` functions allocate and resize a list, and `NRT_MemInfo_call_dtor` frees either kind of allocation.

LLVM has two linkers. ORC is used on x86-64 Linux. llvmlite calls it experimental, and it has crashed on arm64, so other systems use MCJIT,
with which numba loads its own cache everywhere.
"""

from __future__ import annotations

import ctypes
import os
import sys
import weakref
from collections.abc import Sequence
from functools import cache
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.harness.compiled.cache import read_kernel_files, write_kernel_file, write_shipped_file

if TYPE_CHECKING:
    import numpy as np

ResultType = Any  # a string, or a list of result types; see MachineCode


class MachineCode(NamedTuple):
    """A kernel's machine code for one signature.

    symbol  the name of the entry function
    gives   the result type: "i" integer, "b" boolean, "n" None, "<i8:2" an array (dtype:dimensions); a list of these is a tuple
    image   the object file
    """

    symbol: str
    gives: ResultType
    image: bytes


def wrap_array(dtype: str, header_address: int, address: int, shape: tuple[int, ...], arguments: tuple[Any, ...]) -> np.ndarray[Any, Any]:
    """Return the array that a kernel returned, without copying it.

    `header_address` locates its allocation header, which is released together with the array. It is 0 if the array is a view of one of the
    kernel's `arguments`.
    """
    import numpy as np

    size = int(np.prod(shape))
    if not header_address:
        # The view begins at the argument's first element, so the address identifies the argument.
        argument = next(candidate for candidate in arguments if isinstance(candidate, np.ndarray) and candidate.ctypes.data == address)
        return argument.reshape(-1)[:size].reshape(shape)
    if not size:
        _release(header_address)
        return np.empty(shape, dtype)
    # The numpy array and all its views keep `memory` alive, so the finalizer runs only after the last of them is gone.
    memory: Any = (ctypes.c_uint8 * (size * np.dtype(dtype).itemsize)).from_address(address)
    weakref.finalize(memory, _release, header_address).atexit = False
    array: np.ndarray[Any, Any] = np.frombuffer(memory, np.uint8).view(dtype).reshape(shape)
    return array


def _release(header_address: int) -> None:
    """Drop one reference to an allocation, and free it if that was the last."""
    # The reference count is the first field of the header.
    references = ctypes.c_int64.from_address(header_address)
    references.value -= 1
    if not references.value:
        _free(header_address)


# Addresses are passed as integers, and become pointers only for a load or store. That makes the code easy to adapt to LLVM versions with
# and without typed pointers (see `_load_runtime`).
_RUNTIME = """
declare i64 @malloc(i64)
declare i64 @realloc(i64, i64)
declare void @free(i64)
declare i32 @madvise(i64, i64, i32)

define internal void @put(i64 %header, i64 %field, i64 %value) {
  %at = add i64 %header, %field
  %place = inttoptr i64 %at to i64*
  store i64 %value, i64* %place
  ret void
}

define internal i64 @get(i64 %header, i64 %field) {
  %at = add i64 %header, %field
  %place = inttoptr i64 %at to i64*
  %value = load i64, i64* %place
  ret i64 %value
}

define internal void @head(i64 %header, i64 %apart, i64 %data, i64 %size) {
  call void @put(i64 %header, i64 0, i64 1)
  call void @put(i64 %header, i64 8, i64 %apart)
  call void @put(i64 %header, i64 16, i64 0)
  call void @put(i64 %header, i64 24, i64 %data)
  call void @put(i64 %header, i64 32, i64 %size)
  call void @put(i64 %header, i64 40, i64 0)
  ret void
}

define i64 @NRT_Allocate(i64 %size) {
  %data = call i64 @malloc(i64 %size)
  ret i64 %data
}

define void @NRT_Free(i64 %data) {
  call void @free(i64 %data)
  ret void
}

define i64 @NRT_MemInfo_alloc_aligned(i64 %size, i32 %align) {
  %to = zext i32 %align to i64
  %more = add i64 %to, 64
  %all = add i64 %size, %more
  %header = call i64 @malloc(i64 %all)
  %none = icmp eq i64 %header, 0
  br i1 %none, label %end, label %sized
sized:
  %large = icmp uge i64 %size, 4194304
  br i1 %large, label %huge, label %made
huge: ; pages of 2 MB (MADV_HUGEPAGE), as numpy asks for: a fault for each 4 kB takes as long as filling them
  %page = and i64 %header, -4096
  %refused = call i32 @madvise(i64 %page, i64 %all, i32 14)
  br label %made
made:
  %past = add i64 %header, %more
  %over = urem i64 %past, %to
  %data = sub i64 %past, %over
  call void @head(i64 %header, i64 0, i64 %data, i64 %size)
  br label %end
end:
  ret i64 %header
}

define i64 @NRT_MemInfo_alloc(i64 %size) {
  %header = call i64 @NRT_MemInfo_alloc_aligned(i64 %size, i32 16)
  ret i64 %header
}

define i64 @NRT_MemInfo_new_varsize_dtor(i64 %size, i64 %destructor) {
  %header = call i64 @malloc(i64 64)
  %data = call i64 @malloc(i64 %size)
  %first = icmp eq i64 %header, 0
  %second = icmp eq i64 %data, 0
  %none = or i1 %first, %second
  br i1 %none, label %failed, label %made
made:
  call void @head(i64 %header, i64 1, i64 %data, i64 %size)
  ret i64 %header
failed:
  call void @free(i64 %header)
  call void @free(i64 %data)
  ret i64 0
}

define i64 @NRT_MemInfo_varsize_realloc(i64 %header, i64 %size) {
  %before = call i64 @get(i64 %header, i64 24)
  %data = call i64 @realloc(i64 %before, i64 %size)
  %none = icmp eq i64 %data, 0
  br i1 %none, label %end, label %made
made:
  call void @put(i64 %header, i64 24, i64 %data)
  call void @put(i64 %header, i64 32, i64 %size)
  br label %end
end:
  ret i64 %data
}

define void @NRT_MemInfo_call_dtor(i64 %header) {
  %apart = call i64 @get(i64 %header, i64 8)
  %one = icmp eq i64 %apart, 0
  br i1 %one, label %end, label %list
list:
  %data = call i64 @get(i64 %header, i64 24)
  call void @free(i64 %data)
  br label %end
end:
  call void @free(i64 %header)
  ret void
}
"""
_RUNTIME_SYMBOLS = (
    "NRT_Allocate", "NRT_Free", "NRT_MemInfo_alloc", "NRT_MemInfo_alloc_aligned", "NRT_MemInfo_call_dtor", "NRT_MemInfo_new_varsize_dtor",
    "NRT_MemInfo_varsize_realloc",
)  # fmt: skip
_POINTER = ctypes.c_void_p
# CFUNCTYPE releases the GIL during the call, like numba's `nogil`. That is safe because kernels never call into Python.
_ENTRY = ctypes.CFUNCTYPE(ctypes.c_int32, _POINTER, _POINTER, _POINTER)
_trackers: list[Any] = []  # LLVM's handles for linked code, which is unloaded when its handle is garbage-collected


@cache
def _get_linker() -> Any:
    from llvmlite import binding

    binding.initialize_native_target()
    binding.initialize_native_asmprinter()
    return binding.create_lljit_compiler()


def _uses_orc() -> bool:
    return sys.platform == "linux" and os.uname().machine == "x86_64"


def _link_with_mcjit(images: Sequence[bytes], symbols: Sequence[str]) -> dict[str, int]:
    """Link object files in an engine of their own, since kernels may have equal symbols. Return the addresses of `symbols` by name."""
    from llvmlite import binding

    machine = binding.Target.from_triple(binding.get_process_triple()).create_target_machine(jit=True)
    engine = binding.create_mcjit_compiler(binding.parse_assembly(""), machine)
    for image in images:
        engine.add_object_file(binding.ObjectFileRef.from_data(image))
    engine.finalize_object()
    addresses = {symbol: int(engine.get_function_address(symbol)) for symbol in symbols}
    if not all(addresses.values()):
        raise RuntimeError(f"the object file lacks one of {', '.join(symbols)}")
    _trackers.append(engine)
    return addresses


@cache
def _link_runtime() -> dict[str, int]:
    """Link `_RUNTIME`, and return the addresses of its functions by name."""
    from llvmlite import binding

    if not _uses_orc():
        return _link_with_mcjit([_load_runtime()], _RUNTIME_SYMBOLS)
    linker = _get_linker()
    library = binding.JITLibraryBuilder().add_object_img(_load_runtime()).add_current_process()
    for name in _RUNTIME_SYMBOLS:
        library.export_symbol(name)
    tracker = library.link(linker, "runtime")
    _trackers.append(tracker)
    return {name: tracker[name] for name in _RUNTIME_SYMBOLS}


def ship_runtime() -> None:
    """Store the object file of `_RUNTIME` in the package."""
    _load_runtime(ship=True)


def _load_runtime(ship: bool = False) -> bytes:
    """Return the object file of `_RUNTIME`. It is cached like a kernel, since compiling it takes longer than linking all kernels."""
    import llvmlite
    from llvmlite import binding

    binding.initialize_native_target()
    binding.initialize_native_asmprinter()
    triple = binding.get_process_triple()
    source = _RUNTIME if sys.platform == "linux" else _RUNTIME.replace("br i1 %large, label %huge, label %made", "br label %made")
    digest = blake2b(f"{llvmlite.__version__} {triple} {source}".encode(), digest_size=12).hexdigest()
    for content in () if ship else read_kernel_files("runtime", digest):
        checksum, image = content[: blake2b.MAX_DIGEST_SIZE], content[blake2b.MAX_DIGEST_SIZE :]
        if checksum == blake2b(image).digest():
            return image
    # From LLVM 15 on, pointers are untyped.
    module = binding.parse_assembly(source if binding.llvm_version_info < (15,) else source.replace("i64*", "ptr"))
    machine = binding.Target.from_triple(triple).create_target_machine(jit=True)
    module.triple, module.data_layout = triple, str(machine.target_data)
    image = bytes(machine.emit_object(module))
    (write_shipped_file if ship else write_kernel_file)("runtime", digest, blake2b(image).digest() + image)
    return image


def _free(header_address: int) -> None:
    ctypes.PYFUNCTYPE(None, ctypes.c_int64)(_link_runtime()["NRT_MemInfo_call_dtor"])(header_address)


def link_code(name: str, code: MachineCode) -> Any:
    """Link the code and return its entry function, which takes three addresses (result, exception, slots) and returns 0 on success.

    Raise RuntimeError if the code cannot be linked.
    """
    from llvmlite import binding

    if not _uses_orc():
        return _ENTRY(_link_with_mcjit([_load_runtime(), code.image], [code.symbol])[code.symbol])
    library = binding.JITLibraryBuilder().add_object_img(code.image).add_current_process().export_symbol(code.symbol)
    # Resolve the code's calls to numba's runtime with the replacements in `_RUNTIME`.
    for symbol, address in _link_runtime().items():
        library.import_symbol(symbol, address)
    tracker = library.link(_get_linker(), f"{name} {len(_trackers)}")  # names must be unique
    _trackers.append(tracker)
    return _ENTRY(tracker[code.symbol])
