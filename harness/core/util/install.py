"""Builds the command that installs or removes a Python package in the environment that Splitbrain runs in.

`python -m pip` does not exist in uv's environments, and pipx has its own command. The tool is detected from the files that it leaves in an
environment: uv-receipt.toml (uv tool), pipx_metadata.json, or `uv =` in pyvenv.cfg.
"""

from __future__ import annotations

import importlib.util
import shlex
import sys
from pathlib import Path


def install_hint(package: str) -> str:
    """Return the command that installs a package here."""
    prefix, python, quoted = Path(sys.prefix), shlex.quote(sys.executable), shlex.quote(package)
    if (prefix / "pipx_metadata.json").is_file():
        return f"pipx inject {shlex.quote(prefix.name)} {quoted}"
    if (prefix / "uv-receipt.toml").is_file():
        return f"uv pip install --python {python} {quoted} (to keep it across upgrades, add --with {quoted} in `uv tool install`)"
    if _has_pip():
        return f"{python} -m pip install {quoted}"
    if _is_uv_environment(prefix):
        return f"uv pip install --python {python} {quoted}"
    return f"{python} -m ensurepip" + ("" if package == "pip" else f" && {python} -m pip install {quoted}")


def uninstall_hint(package: str) -> str:
    """Return the command that removes a package here."""
    prefix, python, quoted = Path(sys.prefix), shlex.quote(sys.executable), shlex.quote(package)
    if (prefix / "pipx_metadata.json").is_file():
        return f"pipx uninject {shlex.quote(prefix.name)} {quoted}"
    if _has_pip():
        return f"{python} -m pip uninstall {quoted}"
    if _is_uv_environment(prefix):
        return f"uv pip uninstall --python {python} {quoted}"
    return f"{python} -m ensurepip && {python} -m pip uninstall {quoted}"


def _has_pip() -> bool:
    return importlib.util.find_spec("pip") is not None


def _is_uv_environment(prefix: Path) -> bool:
    try:
        return any(line.partition("=")[0].strip() == "uv" for line in (prefix / "pyvenv.cfg").read_text().splitlines())
    except OSError:
        return False
