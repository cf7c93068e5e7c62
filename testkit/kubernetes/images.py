"""Builds the lab's images from this machine's programs and the libraries that they need, without a registry or a builder."""

import glob
import hashlib
import io
import json
import os
import platform
import re
import subprocess
import tarfile
import tempfile
from pathlib import Path

from testkit.kubernetes.programs import BIN, CACHE, DEBIAN, LabError, lock_cache, run

PAUSE, PYTHON, AGENT = "pause:lab", "python:3-slim", "splitbrain-agent:lab"
SKIPPED = {"site-packages", "dist-packages", "test", "idlelib", "tkinter", "ensurepip", "lib2to3", "bitcode", "llvmjit.so", "man", "pgxs"}
USERS = "root:x:0:0::/:/bin/sh\napp:x:999:999::/tmp:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n"


def describe_image(name):
    """Return an image's default command, its files as {path in the image: path here}, and the folders of its PATH."""
    shell = {"/bin/busybox": DEBIAN / "bin" / "busybox"}
    library = f"/usr/lib/{Path('/usr/bin/python3').resolve().name}"
    python = {**shell, "/usr/bin/python3": "/usr/bin/python3", library: library}
    postgres = max(glob.glob("/usr/lib/postgresql/*"), default="/usr/lib/postgresql")
    shared = postgres.replace("/lib/", "/share/")
    command, files = {
        PAUSE: (["sleep", "inf"], shell),
        PYTHON: (["python3"], python),  # stands in for the official image, which has no nft either
        AGENT: (["python3"], {**python, **{each: each for each in ("/usr/sbin/nft", "/usr/sbin/tc", "/usr/bin/ip", "/usr/bin/ss")}}),
        "etcd:lab": (["etcd"], {f"/usr/bin/{each}": BIN / each for each in ("etcd", "etcdctl")}),  # no shell, like the official image
        "redis:lab": (["redis-server"], {**shell, **{each: each for each in ("/usr/bin/redis-server", "/usr/bin/redis-cli")}}),
        "postgres:lab": (["postgres"], {**shell, **{each: each for each in (postgres, shared, "/usr/share/zoneinfo")}}),
    }[name]
    return command, files, [f"{postgres}/bin"] * (postgres in files) + ["/usr/sbin", "/usr/bin", "/bin"]


def build_image(name):
    """Return the image's archive in the format of `docker save`. It is built once for each version of this file."""
    version = hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:12]
    archive = CACHE / "images" / f"{name.replace(':', '-')}-{version}.tar"
    with lock_cache():
        if not archive.exists():
            archive.parent.mkdir(exist_ok=True)
            _write_archive(name, partial := archive.with_suffix(".partial"))
            partial.rename(archive)
    return archive


def _write_archive(name, path):
    command, files, folders = describe_image(name)
    if missing := [str(each) for each in files.values() if not os.path.exists(each)]:
        raise LabError(f"the image {name} is made from {missing[0]}, which is missing; .ci/packages lists the Debian packages.")
    with tempfile.NamedTemporaryFile() as layer, tarfile.open(path, "w") as archive:
        with tarfile.open(layer.name, "w", dereference=True) as tar:
            _fill_layer(tar, files)
        config = {
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "os": "linux",
            "config": {"Cmd": command, "Env": [f"PATH={':'.join(folders)}"]},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.file_digest(layer, 'sha256').hexdigest()}"]},
        }
        archive.add(layer.name, "layer.tar")
        _add_entry(archive, "config.json", json.dumps(config))
        _add_entry(archive, "manifest.json", json.dumps([{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]))


def _fill_layer(tar, files):
    added = set()
    _add_entry(tar, "tmp", type=tarfile.DIRTYPE, mode=0o1777)
    _add_entry(tar, "etc/passwd", USERS)
    for there, here in files.items():
        _add_path(tar, Path(here), there, added)
    if "/bin/busybox" in files:
        for applet in set(run(files["/bin/busybox"], "--list").split()) - {"busybox", "ip", "tc"}:  # its ip and tc are imitations
            _add_entry(tar, f"bin/{applet}", type=tarfile.SYMTYPE, linkname="busybox")
    if "/usr/bin/python3" in files:
        _add_entry(tar, "usr/bin/python", type=tarfile.SYMTYPE, linkname="python3")


def _add_entry(tar, path, text="", **fields):
    info = tarfile.TarInfo(path)
    for field, value in {"size": len(text.encode()), **fields}.items():
        setattr(info, field, value)
    tar.addfile(info, io.BytesIO(text.encode()))


def _add_path(tar, here, there, added):
    """Add a file with the shared libraries that it needs, or a folder."""
    if here.is_dir():
        for each in sorted(here.iterdir()):
            if each.name not in SKIPPED and not each.name.startswith(("config-", "_tkinter")) and not (each.is_symlink() and each.is_dir()):
                _add_path(tar, each, f"{there}/{each.name}", added)
    elif there not in added and here.exists():
        added.add(there)
        tar.add(here, there.lstrip("/"))
        with open(here, "rb") as file:
            is_program = file.read(4) == b"\x7fELF"
        needs = subprocess.run(["ldd", here], capture_output=True, text=True, check=False).stdout if is_program else ""
        for library in re.findall(r"(/\S+) \(0x", needs):
            if (target := library if "ld-linux" in library else f"/lib/{Path(library).name}") not in added:
                added.add(target)
                tar.add(library, target.lstrip("/"))
