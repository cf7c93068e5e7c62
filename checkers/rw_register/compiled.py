"""Compiled versions of the loops in windows.py and executing.py.

Compiled code orders a million transactions in a second, where plain Python takes minutes. To keep one source for both, the modules are
loaded a second time and each function is compiled with numba, which caches the result between processes.
"""

from __future__ import annotations

import importlib.util
from functools import cache
from types import FunctionType
from typing import Any

import numpy as np

from splitbrain.checkers.rw_register.serial_order import Loops, OrderProblem
from splitbrain.harness.compiled.kernels import njit


@cache
def load_compiled_loops() -> Loops:
    """Return the compiled loops."""
    return Loops(
        tighten,
        crossed,
        infer,
        by_first,
        places,
        execute,
        replay,
        lambda count, value: np.full(count, value, np.int64) if value else np.zeros(count, np.int64),  # unused zeros take no memory
        lambda due, high: due[np.argsort(high[due], kind="stable")],
    )


def problem_to_arrays(problem: OrderProblem) -> OrderProblem:
    """Return the problem with its lists converted to arrays."""
    return OrderProblem(*(np.array(column, np.int64) for column in problem))


def _load_compiled_module(name: str) -> Any:
    """Load a private copy of a module and replace each function with a compiled one, so that they also call each other compiled."""
    spec = importlib.util.find_spec(name)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    for attribute, value in list(vars(module).items()):
        if isinstance(value, FunctionType):
            setattr(module, attribute, njit(cache=True, nogil=True)(value))
    return module


_windows, _executing = (_load_compiled_module(f"splitbrain.checkers.rw_register.{name}") for name in ("windows", "executing"))
tighten, crossed, infer, by_first = _windows.tighten, _windows.crossed, _windows.infer, _windows.by_first
places, execute, replay = _executing.places, _executing.execute, _executing.replay
