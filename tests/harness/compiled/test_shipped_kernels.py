"""`prepare --kernels` knows every kernel, and shipped code is run only where it fits."""

import importlib.util
import os
import subprocess
import sys

import msgspec
import pytest

from splitbrain.harness.check.jobs import prepare_kernels
from splitbrain.harness.compiled import cache, kernels
from splitbrain.harness.compiled.policy import NotCompiled, Policy, apply_policy, use_kernels
from tools.kernel_signatures import list_called_kernels

SOURCE = """from splitbrain.harness.compiled.kernels import njit
FACTOR = 2
@njit()
def scale(number):
    return FACTOR * number
"""


@pytest.fixture
def load_kernel(tmp_path, monkeypatch):
    """Return a function that imports a kernel anew. The kernel has been shipped, and the cache is empty."""
    monkeypatch.setenv(cache.FOLDER_VARIABLE, str(tmp_path / "cache"))
    monkeypatch.delenv("NUMBA_DISABLE_JIT", raising=False)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    for module in (cache, kernels):
        monkeypatch.setattr(module, "SHIPPED_FOLDER", tmp_path / "shipped")

    def load(source=SOURCE, **constants):
        (tmp_path / "scaling.py").write_text(source)
        kernels._hash_file.cache_clear()
        spec = importlib.util.spec_from_file_location("scaling", tmp_path / "scaling.py")
        spec.loader.exec_module(module := importlib.util.module_from_spec(spec))
        vars(module).update(constants)
        return module.scale

    load().ship(["i"])
    return load


@pytest.mark.costly
def test_every_kernel_that_python_calls_has_a_signature():
    """If this fails, run the kernel's tests and then `python -m tools.kernel_signatures`."""
    assert sorted(prepare_kernels.read_signatures()) == sorted(list_called_kernels())


@pytest.mark.costly
def test_nothing_is_missing_after_prepare():
    command = [sys.executable, "-P", "-m", "splitbrain", "prepare", "--kernels"]
    subprocess.run(command, check=True, capture_output=True)  # `./dev setup` has done its work
    for (module, name), signatures in prepare_kernels.read_signatures().items():
        assert set(signatures) <= getattr(importlib.import_module(module), name).read_cache().keys(), name


def test_shipped_code_runs_without_compiling_on_any_python(load_kernel, monkeypatch):
    monkeypatch.setattr(sys.implementation, "cache_tag", "cpython-399")
    with apply_policy(Policy.TRY):
        assert use_kernels() and load_kernel()(21) == 42
    assert not load_kernel().read_cache()


@pytest.mark.costly
@pytest.mark.parametrize("change", ["source", "constant", "machine", "damage", "symbol"])
def test_shipped_code_that_does_not_fit_is_compiled_again(change, load_kernel, tmp_path, monkeypatch):
    (file,) = (tmp_path / "shipped").iterdir()
    if change == "machine":
        file.rename(str(file).replace(f"-{os.uname().machine}.", "-riscv64."))
    elif change == "damage":
        file.write_bytes(file.read_bytes()[:-9])
    elif change == "symbol":
        file.write_bytes(msgspec.msgpack.encode({"i": load_kernel().read_shipped()["i"]._replace(symbol="other")}))
    kernel = load_kernel(SOURCE.replace("*", "+") if change == "source" else SOURCE, FACTOR=3 if change == "constant" else 2)
    with apply_policy(Policy.CACHED), pytest.raises(NotCompiled):
        kernel(21)
    with apply_policy(Policy.COMPILE):
        assert kernel(21) == {"source": 23, "constant": 63}.get(change, 42)
