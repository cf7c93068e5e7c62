"""Builds the virtual machine's disk, kernel and keys, and unpacks QEMU. It installs nothing on the host."""

import shutil
import tempfile
from pathlib import Path

from testkit.kubernetes.programs import LabError, run

SUITE = "trixie"
DISK_SIZE = "16G"  # the file is sparse
PACKAGES = {
    "system": "linux-image-cloud-amd64 initramfs-tools zstd systemd-sysv udev dbus apparmor openssh-server netbase kmod",
    "docker": "docker.io docker-cli docker-compose",
    "rootless docker": "rootlesskit slirp4netns uidmap dbus-user-session socat",
    "tests of the fault agent": "nftables iproute2 procps python3-pytest python3-pytest-asyncio python3-pytest-timeout python3-msgspec",
}


def build_disk(folder):
    """Write `kernel`, `initrd`, `key`, `known_hosts` and, last, `disk` into the folder."""
    with tempfile.TemporaryDirectory(dir=folder) as name:
        scratch = Path(name)
        root = scratch / "root"
        _install_system(root)
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "vm", "-f", scratch / "key")
        run("install", "-D", "-m", "600", scratch / "key.pub", root / "root/.ssh/authorized_keys")
        (folder / "known_hosts").write_text("guest " + (root / "etc/ssh/ssh_host_ed25519_key.pub").read_text())
        shutil.copy(next(root.glob("boot/vmlinuz-*")), folder / "kernel")
        shutil.copy(next(root.glob("boot/initrd.img-*")), folder / "initrd")
        run("mkfs.ext4", "-q", "-d", root, "-E", "lazy_itable_init=0", scratch / "disk", DISK_SIZE)
        for file in ("key", "disk"):
            (scratch / file).replace(folder / file)


def unpack_qemu(folder):
    """Unpack QEMU with its own libraries into the folder. The host's package could conflict with what is installed there."""
    shutil.rmtree(folder, ignore_errors=True)
    run("mmdebstrap", "--variant=extract", "--include=qemu-system-x86", SUITE, folder, _find_mirror())


def format_qemu_command(folder):
    """Return the words that start the QEMU in this folder."""
    libraries = folder / "usr/lib/x86_64-linux-gnu"
    loader = ["env", f"QEMU_MODULE_DIR={libraries / 'qemu'}", libraries / "ld-linux-x86-64.so.2", "--library-path", libraries]
    return [*loader, folder / "usr/bin/qemu-system-x86_64", "-L", folder / "usr/share/qemu", "-L", folder / "usr/share/seabios"]


def _find_mirror():
    mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    if not mirrors:
        raise LabError("apt knows no Debian mirror; run apt-get update")
    return mirrors[0]


def _install_system(root):
    options = [
        "--variant=apt",
        f"--include={' '.join(PACKAGES.values())}",
        '--essential-hook=cp -r guest/. "$1"',
        '--customize-hook=chroot "$1" sh < configure.sh',
    ]
    # With namespaces of its own, an interrupted build leaves neither a process nor a mount of /dev below the folder.
    isolated = ["unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"]
    run(*isolated, "mmdebstrap", *options, SUITE, root, _find_mirror(), cwd=Path(__file__).parent)
