"""A kernel that several threads need at once is loaded only once."""

import time
from concurrent.futures import ThreadPoolExecutor

import numpy as np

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
