"""Compiles a kernel with numba: the function for one kind of arguments, behind an entry point that takes a block of numbers.

Why it exists  numba's own calls of compiled functions need numba in every process; this entry point does not.
Relies on      numba's calling convention of functions without Python's wrappers: (address of the result, address of the error, arguments)
               -> 0.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import count
from types import FunctionType
from typing import Any

import numba
import numpy as np
from numba import carray, types
from numba.extending import intrinsic
from numba.np.numpy_support import as_dtype, from_dtype

from splitbrain.harness.compiled.machine_code import Code, Gives
from splitbrain.harness.compiled.source import Source, callees

_intrinsic: Callable[[Callable[..., Any]], Any] = intrinsic
_BARE = {"no_cpython_wrapper": True, "no_cfunc_wrapper": True}
_dispatchers: dict[Callable[..., Any], Any] = {}


def compiled(kernel: Source, signature: str) -> Code:
    """The code of a kernel for arguments of these kinds (Kernel.signatures). Raises numba's errors for code that it cannot compile."""
    call = _dispatcher(kernel)
    words, places = iter(signature.split()), count()
    arguments = [_argument(word, words, places) for word in words]
    call.compile(tuple(type_ for type_, _ in arguments))
    (result,) = {made.signature.return_type for made in call.overloads.values() if made.signature.args == tuple(t for t, _ in arguments)}
    stores: list[str] = []
    gives = _stores("r", result, count(), stores)
    room = max(next(places), len(stores), 1)
    body = [f"slots = carray(pointer(block, int64), {room})", f"r = call({', '.join(text for _, text in arguments)})", *stores, "return 0"]
    names = {"call": call, "carray": carray, "pointer": _pointer, "owner": _owner, "address": _address, **_DTYPES}
    exec("def entry(block):\n    " + "\n    ".join(body), names)
    (made,) = numba.njit("int64(int64)", **_BARE)(names["entry"]).overloads.values()
    return Code(made.fndesc.llvm_func_name, gives, made.library._get_compiled_object())


def _dispatcher(kernel: Source | FunctionType) -> Any:
    """numba's dispatcher for a function; the functions it calls become dispatchers, too. Those that allocate nothing
    (`_nrt=False`) are inlined by LLVM, unless they say `inline="never"`."""
    function, options = (kernel.function, kernel.options) if isinstance(kernel, Source) else (kernel, {})
    if function not in _dispatchers:
        known = dict(function.__globals__)
        for name, value in callees(function.__code__, function.__globals__):
            if isinstance(value, Source | FunctionType) and value is not kernel:
                known[name] = _dispatcher(value)
        copy = FunctionType(function.__code__, known, function.__name__, function.__defaults__)
        copy.__module__ = function.__module__
        wanted = {name: value for name, value in options.items() if name != "cache"}
        # a call passes seven numbers for each array, which takes longer than most small functions do
        wanted["forceinline"] = wanted.pop("inline", "") != "never" and wanted.get("_nrt") is False
        _dispatchers[function] = known[function.__name__] = numba.njit(**{**wanted, **_BARE})(copy)
    return _dispatchers[function]


def _argument(word: str, words: Iterator[str], places: Iterator[int]) -> tuple[Any, str]:
    """(numba's type, the expression that reads it from the slots) for the next argument."""
    if word == "(":
        parts = []
        while (part := next(words)) != ")":
            parts.append(_argument(part, words, places))
        return types.BaseTuple.from_types([type_ for type_, _ in parts]), f"({', '.join(text for _, text in parts)},)"
    at = next(places)
    if word in ("i", "b"):
        return (types.int64, f"slots[{at}]") if word == "i" else (types.boolean, f"(slots[{at}] != 0)")
    dtype, _, dimensions = word.partition(":")
    element = from_dtype(np.dtype(dtype))
    shape = ", ".join(f"slots[{next(places)}]" for _ in range(int(dimensions)))
    return types.Array(element, int(dimensions), "C"), f"carray(pointer(slots[{at}], {element}), ({shape},))"


_DTYPES = {
    str(type_): type_
    for type_ in (types.boolean, types.int8, types.uint8, types.int16, types.int32, types.int64, types.uint64, types.float64)
}


def _stores(name: str, result: Any, places: Iterator[int], lines: list[str]) -> Gives:
    """The kind of a result (`Code.gives`), and the lines that write it to the slots."""
    if isinstance(result, types.BaseTuple):
        return [_stores(f"{name}[{at}]", one, places, lines) for at, one in enumerate(result.types)]
    if isinstance(result, types.Array):
        assert result.layout == "C", "a result must be a contiguous array"
        values = [f"owner({name})", f"address({name})", *(f"{name}.shape[{at}]" for at in range(result.ndim))]
        lines += [f"slots[{next(places)}] = {value}" for value in values]
        return f"{as_dtype(result.dtype).str}:{result.ndim}"
    if result == types.none:
        lines.append(f"slots[{next(places)}] = 0")
        return "n"
    assert isinstance(result, types.Integer | types.Boolean), f"a kernel cannot return {result}"
    lines.append(f"slots[{next(places)}] = {name}")
    return "b" if isinstance(result, types.Boolean) else "i"


@_intrinsic
def _pointer(context: Any, address: Any, of: Any) -> Any:
    """An address as a pointer to elements of a type."""

    def code(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        return builder.inttoptr(arguments[0], context.get_value_type(signature.return_type))

    return types.CPointer(of.dtype)(address, of), code


@_intrinsic
def _owner(context: Any, array: Any) -> Any:
    """The address of the owner of an array's memory, which stays allocated; 0 for an argument's array."""

    def code(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        context.nrt.incref(builder, signature.args[0], arguments[0])
        made = context.make_array(signature.args[0])(context, builder, arguments[0])
        return builder.ptrtoint(made.meminfo, context.get_value_type(types.int64))

    return types.int64(array), code


@_intrinsic
def _address(context: Any, array: Any) -> Any:
    """The address of an array's first element."""

    def code(context: Any, builder: Any, signature: Any, arguments: Any) -> Any:
        made = context.make_array(signature.args[0])(context, builder, arguments[0])
        return builder.ptrtoint(made.data, context.get_value_type(types.int64))

    return types.int64(array), code
