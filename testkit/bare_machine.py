"""Runs a command as on a machine without the packages of .ci/packages, Docker or micromamba: `python -m testkit.bare_machine COMMAND...`.

The command gets a mount namespace of its own, in which an overlay hides the programs of those packages and of their dependencies. Nothing
changes for other processes. Libraries stay, as does the Python that runs this module. It needs root and Debian's dpkg.
"""

from __future__ import annotations

import os
import re
import shutil
import stat
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

PACKAGE_LIST = Path(__file__).resolve().parents[1] / ".ci" / "packages"
OTHER_PROGRAMS = ("docker", "micromamba")  # CI's machine has these before .ci/run begins


def read_packages() -> dict[str, str]:
    """Return, for each package that CI installs, the program or file that shows that it is installed."""
    rows = [line.split() for line in PACKAGE_LIST.read_text().splitlines() if line and not line.startswith("#")]
    return {row[0]: row[1] for row in rows}


def find_obstacle() -> str:
    """Return why packages cannot be hidden here, or ""."""
    if os.geteuid() != 0 or not shutil.which("dpkg-query"):
        return "hiding packages needs root and Debian's dpkg"
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True).returncode != 0:
        return "hiding packages needs the permission to create a mount namespace"
    return ""


def query_dpkg(*arguments: str) -> list[str]:
    return subprocess.run(["dpkg-query", *arguments], capture_output=True, text=True).stdout.splitlines()


def add_dependencies(packages: Iterable[str], dependencies: Mapping[str, Sequence[str]]) -> set[str]:
    """Return the installed ones among the packages and their direct or indirect dependencies."""
    found: set[str] = set()
    unread = list(packages)
    while unread:
        package = unread.pop()
        if package in dependencies and package not in found:
            found.add(package)
            unread += dependencies[package]
    return found


def list_added_packages() -> set[str]:
    """Return what CI's packages add to a minimal Debian with git."""
    dependencies, minimal = {}, ["git", "gawk"]  # once gawk is installed, the essential `awk` is a link to it
    for line in query_dpkg("--show", "--showformat=${Package}\t${Priority}\t${Pre-Depends}, ${Depends}\n"):
        package, priority, depends = line.split("\t")
        dependencies[package] = re.findall(r"(?:^|[,|] )([\w.+-]+)", depends)
        if priority == "required":
            minimal.append(package)
    listed = read_packages()
    # A program may come from another package than the listed one, as javac does from any JDK.
    programs = [os.path.realpath(path) for name in listed.values() if (path := shutil.which(name))]
    owners = [line.partition(":")[0] for line in query_dpkg("--search", *programs)]
    return add_dependencies([*listed, *owners], dependencies) - add_dependencies(minimal, dependencies)


def resolve_folder(path: Path) -> Path:
    """Return the place of a file or link itself. For example, /bin/ip is /usr/bin/ip."""
    return path.parent.resolve() / path.name


def list_own_python() -> set[Path]:
    """Return the running Python and the links that lead to it."""
    chain = [Path(sys.executable)]
    while chain[-1].is_symlink():
        chain.append(chain[-1].parent / chain[-1].readlink())
    return {resolve_folder(path) for path in chain}


def list_hidden_paths() -> set[Path]:
    files = [Path(line) for line in query_dpkg("--listfiles", *list_added_packages()) if line.startswith("/")]
    paths = [file for file in files if file.parent.name in ("bin", "sbin")]
    for name in (*read_packages().values(), *OTHER_PROGRAMS):
        paths += [Path(folder, name) for folder in os.get_exec_path()]  # an absolute name ignores the folder
    return {resolve_folder(path) for path in paths if path.exists()} - list_own_python()


def write_whiteouts(paths: set[Path], layer: Path) -> None:
    """Fill a layer for an overlay of /usr. There, a character device with the number 0 hides the file or folder of its name."""
    for path in paths:
        if path.is_relative_to("/usr") and paths.isdisjoint(path.parents):
            whiteout = layer / path.relative_to("/usr")
            whiteout.parent.mkdir(parents=True, exist_ok=True)
            os.mknod(whiteout, stat.S_IFCHR, 0)


def run_without_packages(command: Sequence[str]) -> int:
    """Run the command, and return its exit code."""
    paths = list_hidden_paths()
    for path in sorted(paths):
        if not path.is_relative_to("/usr"):
            print(f"warning: {path} is outside /usr, so it stays visible", file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix="splitbrain-bare-") as layer:
        os.chmod(layer, 0o755)  # it becomes the mode of /usr
        write_whiteouts(paths, Path(layer))
        script = 'mount -t overlay overlay -o "ro,lowerdir=$0:/usr" /usr && exec "$@"'
        environment = {**os.environ, "DOCKER_HOST": f"unix://{layer}/no-engine.sock"}
        return subprocess.call(["unshare", "--mount", "--propagation=private", "sh", "-c", script, layer, *command], env=environment)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("usage: python -m testkit.bare_machine COMMAND...")
    sys.exit(find_obstacle() or run_without_packages(sys.argv[1:]))
