"""Compiles a kernel with numba into an object file that can be called without numba.

numba's usual wrappers convert Python objects and need numba in every process. Instead, this module generates a small entry function that
takes the address of a block of 64-bit slots. It rebuilds the arguments from the slots, calls the kernel, and writes the result over the
same slots. For `total(values, start)` with the signature "<i4:1 i" (a one-dimensional int32 array and an integer; see kernels.py), the
generated source is:

    def entry(block):
        slots = carray(pointer(block, int64), 3)
        r = call(carray(pointer(slots[0], int32), (slots[1],)), slots[2])
        slots[0] = r
        return 0

Invariant: the slots are laid out exactly as kernels.py writes the arguments and reads the result.

The entry function has numba's native calling convention: (address for the result, address for an exception, arguments) -> status, which is
0 on success.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from itertools import count
from types import FunctionType
from typing import Any

import numba
import numpy as np
from numba import carray, types
from numba.core.codegen import JITCPUCodegen
from numba.core.compiler import Compiler
from numba.extending import intrinsic
from numba.np.numpy_support import as_dtype, from_dtype

from splitbrain.harness.compiled.machine_code import MachineCode, ResultType
from splitbrain.harness.compiled.source import KernelSource, iter_used_globals

_intrinsic: Callable[[Callable[..., Any]], Any] = intrinsic
_compiler_class: Callable[..., Any] = Compiler
_codegen_class: Callable[[str], Any] = JITCPUCodegen
_NO_WRAPPERS = {"no_cpython_wrapper": True, "no_cfunc_wrapper": True}
_dispatchers: dict[Callable[..., Any], Any] = {}


def compile_kernel(kernel: KernelSource, signature: str) -> MachineCode:
    """Compile a kernel for one signature (see kernels.py). Raise numba's errors for code that it cannot compile."""
    dispatcher = _get_dispatcher(kernel)
    tokens, slot_numbers = iter(signature.split()), count()
    # Each call takes the tokens of one whole argument from the shared iterator, and the next slot numbers from the counter.
    arguments = [_parse_argument(token, tokens, slot_numbers) for token in tokens]
    # Compile the kernel itself first: its inferred return type determines how the result is stored.
    dispatcher.compile(tuple(type_ for type_, _ in arguments))
    (return_type,) = {
        overload.signature.return_type
        for overload in dispatcher.overloads.values()
        if overload.signature.args == tuple(t for t, _ in arguments)
    }
    store_statements: list[str] = []
    result_type = _emit_result_stores("r", return_type, count(), store_statements)
    # Arguments and result share the block, so it must hold the longer of the two.
    slot_count = max(next(slot_numbers), len(store_statements), 1)
    # Generate the source of the entry function (see the example at the top), and compile it too.
    body = [
        f"slots = carray(pointer(block, int64), {slot_count})",
        f"r = call({', '.join(source for _, source in arguments)})",
        *store_statements,
        "return 0",
    ]
    namespace = {"call": dispatcher, "carray": carray, "pointer": _pointer, "owner": _owner, "address": _address, **_DTYPES}
    exec("def entry(block):\n    " + "\n    ".join(body), namespace)
    (overload,) = numba.njit("int64(int64)", **_NO_WRAPPERS)(namespace["entry"]).overloads.values()
    # The object file holds the entry function and everything that it calls. `_get_compiled_object` is private to numba.
    return MachineCode(overload.fndesc.llvm_func_name, result_type, overload.library._get_compiled_object())


def _get_dispatcher(kernel: KernelSource | FunctionType) -> Any:
    """Return numba's dispatcher for a function: the object that compiles it for each signature and that compiled code can call.

    Dispatchers for the functions that it calls are created too. Functions that allocate nothing (`_nrt=False`) are inlined by LLVM, unless
    they have `inline="never"`.
    """
    function, options = (kernel.function, kernel.options) if isinstance(kernel, KernelSource) else (kernel, {})
    if function not in _dispatchers:
        # numba resolves calls through the function's globals and cannot call a `Kernel`. So it compiles a copy of the
        # function whose globals hold dispatchers instead.
        namespace = dict(function.__globals__)
        for name, value in iter_used_globals(function.__code__, function.__globals__):
            if isinstance(value, KernelSource | FunctionType) and value is not kernel:
                namespace[name] = _get_dispatcher(value)
        copy = FunctionType(function.__code__, namespace, function.__name__, function.__defaults__)
        copy.__module__ = function.__module__
        jit_options = {name: value for name, value in options.items() if name != "cache"}
        # Inlining matters: a call passes seven words for each array, which takes longer than most small functions do.
        jit_options["forceinline"] = jit_options.pop("inline", "") != "never" and jit_options.get("_nrt") is False
        jit_options["pipeline_class"] = _create_link_only_compiler
        # The entry in the copy's globals lets a recursive kernel call itself.
        _dispatchers[function] = namespace[function.__name__] = numba.njit(**{**jit_options, **_NO_WRAPPERS})(copy)
    return _dispatchers[function]


def _create_link_only_compiler(*arguments: Any, **options: Any) -> Any:
    """Return a numba compiler that stops at optimized LLVM IR.

    A caller links in the IR of its callees, so only the entry function needs machine code. numba would generate it for every function,
    each time with all that is inlined into it.
    """
    compiler = _compiler_class(*arguments, **options)
    compiler.state.library = _get_link_only_codegen().create_library("callee")
    return compiler


@cache
def _get_link_only_codegen() -> Any:
    """Return a code generator that passes nothing to LLVM's execution engine. numba's own one, which users' code may need, is unchanged."""
    codegen = _codegen_class("link only")
    codegen._add_module = lambda module: None  # private to numba
    codegen.set_env = lambda name, environment: None  # it would write to a variable of the loaded machine code
    return codegen


def _parse_argument(token: str, tokens: Iterator[str], slot_numbers: Iterator[int]) -> tuple[Any, str]:
    """Parse one argument of a signature. Return its numba type and the source of an expression that reads it from the slots."""
    if token == "(":
        parts = []
        while (part := next(tokens)) != ")":
            parts.append(_parse_argument(part, tokens, slot_numbers))
        return types.BaseTuple.from_types([type_ for type_, _ in parts]), f"({', '.join(source for _, source in parts)},)"
    slot = next(slot_numbers)
    if token in ("i", "b"):
        return (types.int64, f"slots[{slot}]") if token == "i" else (types.boolean, f"(slots[{slot}] != 0)")
    # An array: the slot taken above holds its address, and one more slot per dimension holds its shape.
    dtype, _, dimensions = token.partition(":")
    element = from_dtype(np.dtype(dtype))
    shape = ", ".join(f"slots[{next(slot_numbers)}]" for _ in range(int(dimensions)))
    return types.Array(element, int(dimensions), "C"), f"carray(pointer(slots[{slot}], {element}), ({shape},))"


_DTYPES = {
    str(type_): type_
    for type_ in (types.boolean, types.int8, types.uint8, types.int16, types.int32, types.int64, types.uint64, types.float64)
}


def _emit_result_stores(expression: str, value_type: Any, slot_numbers: Iterator[int], statements: list[str]) -> ResultType:
    """Append to `statements` the source that writes `expression` to the slots. Return its type as in `MachineCode.gives`."""
    if isinstance(value_type, types.BaseTuple):
        return [
            _emit_result_stores(f"{expression}[{i}]", element_type, slot_numbers, statements)
            for i, element_type in enumerate(value_type.types)
        ]
    if isinstance(value_type, types.Array):
        assert value_type.layout == "C", "a result must be a contiguous array"
        # An array is returned as its allocation header, its address and its shape.
        values = [f"owner({expression})", f"address({expression})", *(f"{expression}.shape[{i}]" for i in range(value_type.ndim))]
        statements += [f"slots[{next(slot_numbers)}] = {value}" for value in values]
        return f"{as_dtype(value_type.dtype).str}:{value_type.ndim}"
    if value_type == types.none:
        statements.append(f"slots[{next(slot_numbers)}] = 0")
        return "n"
    assert isinstance(value_type, types.Integer | types.Boolean), f"a kernel cannot return {value_type}"
    statements.append(f"slots[{next(slot_numbers)}] = {expression}")
    return "b" if isinstance(value_type, types.Boolean) else "i"


# An intrinsic runs at compile time. It gets the types of its arguments, and returns its signature and a function that emits its LLVM IR.
@_intrinsic
def _pointer(context: Any, address: Any, element_type: Any) -> Any:
    """Cast an integer address to a pointer to elements of `element_type`."""

    def generate_ir(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        return builder.inttoptr(arguments[0], context.get_value_type(signature.return_type))

    return types.CPointer(element_type.dtype)(address, element_type), generate_ir


@_intrinsic
def _owner(context: Any, array: Any) -> Any:
    """Return the address of an array's allocation header (numba's meminfo), or 0 if the array is an argument of the kernel."""

    def generate_ir(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        # The extra reference keeps the memory alive after the kernel returns. machine_code.py releases it.
        context.nrt.incref(builder, signature.args[0], arguments[0])
        struct = context.make_array(signature.args[0])(context, builder, arguments[0])
        return builder.ptrtoint(struct.meminfo, context.get_value_type(types.int64))

    return types.int64(array), generate_ir


@_intrinsic
def _address(context: Any, array: Any) -> Any:
    """Return the address of an array's first element."""

    def generate_ir(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        struct = context.make_array(signature.args[0])(context, builder, arguments[0])
        return builder.ptrtoint(struct.data, context.get_value_type(types.int64))

    return types.int64(array), generate_ir
