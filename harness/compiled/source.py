"""The source of a kernel: a function, its numba options, and the globals that it uses.

The compiler (compiler.py) and the cache key (kernels.py) both use this, so they agree on what a kernel depends on.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from types import CodeType, FunctionType, ModuleType
from typing import Any


class KernelSource:
    """A function and numba's options for it."""

    def __init__(self, function: Callable[..., Any], options: dict[str, Any]) -> None:
        assert isinstance(function, FunctionType)
        self.function, self.options = function, options


def iter_used_globals(code: CodeType, namespace: dict[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield (name, value) for the kernels, functions and constants in `namespace` that the code uses. Skip modules."""
    # Nested functions and comprehensions can have code objects of their own, with their own global names.
    nested_code = [code_object for code_object in code.co_consts if isinstance(code_object, CodeType)]
    for name in sorted({name for code_object in (code, *nested_code) for name in code_object.co_names}):
        if name in namespace and not isinstance(namespace[name], ModuleType):
            yield name, namespace[name]
