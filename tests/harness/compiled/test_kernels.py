"""A kernel that several threads need at once is loaded only once, and compiling one leaves numba usable."""

import time
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

from splitbrain.harness.compiled.kernels import Kernel


def test_concurrent_first_calls_load_kernel_once(monkeypatch):
    loads, real = [], Kernel._load_or_compile

    def slowly(kernel, signature):
        loads.append(signature)
        time.sleep(0.05)
        real(kernel, signature)

    monkeypatch.setattr(Kernel, "_load_or_compile", slowly)
    from splitbrain.harness.history.arrays.scan import integer_at

    kernel = Kernel(integer_at.function, integer_at.options) if isinstance(integer_at, Kernel) else integer_at
    with ThreadPoolExecutor(8) as threads:
        found = list(threads.map(lambda number: kernel(np.frombuffer(b"%d " % number, np.uint8), 0), range(1000, 1016)))
    assert found == [(4, number) for number in range(1000, 1016)]
    assert len(loads) == isinstance(kernel, Kernel)


def list_squares(count):
    squares = np.empty(count, np.int64)
    for number in range(count):
        squares[number] = number * number
    return squares


def find_last_square(count):
    return list_squares(count)[-1]


@pytest.mark.costly
def test_a_users_own_numba_code_runs_after_a_kernel_was_compiled(monkeypatch, tmp_path):
    import numba  # not during collection, since few tests need it

    monkeypatch.setenv("SPLITBRAIN_KERNEL_CACHE", str(tmp_path))
    assert Kernel(find_last_square, {})(5) == 16
    assert numba.njit(list_squares)(4).tolist() == [0, 1, 4, 9]  # it shares numba's compiled np.empty with the kernel
