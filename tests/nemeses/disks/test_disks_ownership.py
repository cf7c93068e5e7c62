"""Tests that only a node's own data is damaged unless a path is given, using real mounts in separate namespaces."""

import os
import shutil
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.nemeses.agent.disks import damage
from splitbrain.nemeses.agent.disks import mounts as agent_mounts
from splitbrain.nemeses.agent.disks.damageable import matches_pattern
from splitbrain.nemeses.agent.disks.ownership import NotPermitted, open_damageable_files

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.skipif(os.geteuid() != 0 or shutil.which("unshare") is None, reason="needs root: it mounts folders"),
]


CHROOT_SCRIPT = "import os, sys, time; os.chroot(sys.argv[1]); os.chdir('/'); print('ready', flush=True); time.sleep(600)"


class Lab:
    """Host folders, and chrooted processes that have some of them mounted, as containers do."""

    def __init__(self, folder):
        self.host, self.roots, self.processes = folder / "host", folder / "roots", []
        self.host.mkdir()

    def file(self, path, content="x" * 64):
        place = self.host / path
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_text(content)
        return place

    def container(self, mounts):
        """Start a fake container and return its pid. `mounts` maps paths in it to host folders or files, or to "tmpfs"."""
        root = self.roots / str(len(self.processes))
        root.mkdir(parents=True)
        steps = [f"mount --bind '{root}' '{root}'"]
        for path, source in mounts.items():
            point = root / path.strip("/")
            if source == "tmpfs":
                steps += [f"mkdir -p '{point}'", f"mount -t tmpfs x '{point}'"]
            else:
                make = f"mkdir -p '{point}'" if (self.host / source).is_dir() else f"touch '{point}'"
                steps += [make, f"mount --bind '{self.host / source}' '{point}'"]
        command = " && ".join([*steps, f"exec '{sys.executable}' -I -c \"{CHROOT_SCRIPT}\" '{root}'"])
        argv = ["unshare", "--mount", "--propagation", "private", "sh", "-c", command]
        process = subprocess.Popen(argv, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL)
        self.processes.append(process)
        assert process.stdout.readline() == b"ready\n"
        return process.pid

    def place(self, pid, *folders, others=None, **given):
        """Return the place that the fault backend would send to the agent for an attached node."""
        folder_infos = [{"path": path, "what": "a volume", "names": [], "why": "", **given} for path in folders]
        return {"root": f"/proc/{pid}/root", "pids": [pid], "whose": {"folders": folder_infos, "others": others or {}}}

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()
            process.stdout.close()


@pytest.fixture
def lab(tmp_path):
    made = Lab(tmp_path.resolve())
    yield made
    made.close()


def files(place, pattern="*", down=True):
    damageable, shared = open_damageable_files(place, pattern, down)
    try:
        return damageable.files(), shared
    finally:
        damageable.close()


def refusal_message(place, pattern="*", down=True):
    with pytest.raises(NotPermitted) as caught:
        files(place, pattern, down)
    return str(caught.value)


def test_own_volumes_are_damageable_but_not_nested_mounts(lab):
    lab.file("v/wal/1.log"), lab.file("w/more.sst"), lab.file("theirs/config")
    place = lab.place(lab.container({"/data": "v", "/extra": "w", "/data/conf": "theirs"}), "/data", "/extra")
    assert files(place) == (["/data/wal/1.log", "/extra/more.sst"], [])
    assert files(place, "wal/*") == (["/data/wal/1.log"], [])
    assert files(place, "*.sst") == (["/extra/more.sst"], [])


@pytest.mark.parametrize("theirs", ["v", "v/wal", ".", "link"])
def test_shared_folder_is_detected_under_any_name(lab, theirs):
    lab.file("v/wal/1.log")
    (lab.host / "link").symlink_to("v")
    pid, other = lab.container({"/data": "v"}), lab.container({"/logs": theirs})
    place = lab.place(pid, "/data", others={"web": [other, []]})
    message = refusal_message(place)
    assert "/data is a volume, shared with web. " in message and "-p 'files=/data/**'" in message
    assert files(place, "/data/**") == (["/data/wal/1.log"], ["web"])  # the hint works as printed, and the other user is reported


def test_mount_of_the_whole_host_does_not_count_as_sharing(lab):
    lab.file("v/1.log")
    pid, monitor = lab.container({"/data": "v"}), lab.container({"/host": "."})
    assert files(lab.place(pid, "/data", others={"monitor": [monitor, ["/host"]]}))[0] == ["/data/1.log"]


@pytest.mark.parametrize("name", ["main.py", "app/index.ts", ".git/HEAD", "Makefile", "2024/beach.jpg", "notes.md", ".bashrc"])
def test_user_files_are_not_mistaken_for_data(lab, name):
    lab.file("v/1.log"), lab.file(f"v/{name}")
    message = refusal_message(lab.place(lab.container({"/data": "v"}), "/data"))
    assert "looks like a user's own files" in message and name.split("/")[0] in message


def test_control_characters_in_file_names_are_escaped(lab):
    lab.file("v/1.log"), lab.file("v/\x1b[2J\n# x.py")
    assert "\\x1b[2J\\n# x.py in it looks like" in refusal_message(lab.place(lab.container({"/data": "v"}), "/data"))


def test_host_folder_used_outside_the_container_is_refused(lab):
    lab.file("v/1.log")
    place = lab.place(lab.container({"/data": "v"}), "/data", host=True)
    assert files(place)[0] == ["/data/1.log"]
    with (lab.host / "v/1.log").open() as file, subprocess.Popen(["sleep", "60"], stdin=file) as reader:
        assert f"used by the process sleep ({reader.pid}) outside the container" in refusal_message(place)
        reader.kill()
    lab.file("v/store/part/columns.txt")  # as a column store writes it
    assert len(files(place)[0]) == 2
    lab.file("v/notes.txt")
    assert "notes.txt in it looks like" in refusal_message(place) and files(lab.place(place["pids"][0], "/data"))[0] != []


def test_process_without_visible_mounts_does_not_hide_other_users(lab, monkeypatch):
    """As kernel threads do on newer kernels."""
    lab.file("v/1.log")
    place = lab.place(lab.container({"/data": "v"}), "/data", host=True)
    with (lab.host / "v/1.log").open() as file:
        blind, reader = (
            subprocess.Popen(["sleep", "60"], stdout=subprocess.PIPE),
            subprocess.Popen(["sleep", "60"], stdin=file, stdout=subprocess.PIPE),
        )
    lab.processes += [blind, reader]
    seen = agent_mounts.mounts_of
    monkeypatch.setattr(agent_mounts, "all_pids", lambda: [blind.pid, reader.pid])
    monkeypatch.setattr(agent_mounts, "mounts_of", lambda pid: [] if pid == blind.pid else seen(pid))
    assert f"used by the process sleep ({reader.pid})" in refusal_message(place)


def test_damage_is_synced_in_batches_and_stops_at_the_deadline(lab, monkeypatch):
    lab.file("v/1.log", "x" * 100_000)
    damageable, _ = open_damageable_files({"root": "", "data": str(lab.host / "v")}, "*", True)
    request = {"kind": "flip", "count": 2000, "start": 0, "end": 0, "layout": "any", "chunk": 4096}
    acts, syncs, sync = damage.choose_actions(damageable, request, "seed", 0), [], os.fsync
    monkeypatch.setattr(os, "fsync", lambda fd: syncs.append(sync(fd)))
    assert sum(each["changed"] for each in damage.apply_damage(damageable, acts, {})) == len(acts) > 1900 and len(syncs) == 1
    late = damage.apply_damage(damageable, acts[:2], {}, until=0)
    assert [each["changed"] for each in late] == [0, 0] and "smaller count" in late[0]["why"]
    damageable.close()


def test_refusal_includes_the_clusters_information(lab):
    lab.file("v/1.log")
    pid = lab.container({"/data": "v"})
    assert "/data is a volume, shared with s2, s3" in refusal_message(lab.place(pid, "/data", names=["s3", "s2"]))
    assert "/data is a volume, which is no place for data" in refusal_message(lab.place(pid, "/data", why="which is no place for data"))


def test_only_an_explicit_path_permits_damage_and_only_there(lab):
    lab.file("v/a.log"), lab.file("v/old/b.log"), lab.file("v/c.txt"), lab.file("w/d.log")
    place = lab.place(lab.container({"/app": "v", "/app/inside": "w"}), "/app", names=["s2"])
    for pattern in ("*", "*.log", "app/*", "/*", "/**", "/", "/*/*"):
        refusal_message(place, pattern)
    assert files(place, "/app/*")[0] == ["/app/a.log", "/app/c.txt"]
    assert files(place, "/app/*.log") == (["/app/a.log"], ["s2"])
    assert files(place, "/app/**/*.log")[0] == ["/app/a.log", "/app/old/b.log"]
    assert files(place, "/app")[0] == ["/app/a.log", "/app/c.txt", "/app/old/b.log"]
    assert files(place, "/app/old/b.log")[0] == ["/app/old/b.log"]
    assert files(place, "/app/inside/*")[0] == ["/app/inside/d.log"]
    assert files(place, "/app/nothing*")[0] == []
    for nothing in ("/nothing/here", "/app/nothing", "/app/a.log/b"):
        with pytest.raises(OSError, match=f"it has no file matching {nothing}; it may write to /app"):
            files(place, nothing)


def test_file_scan_stops_at_the_deadline(lab):
    for number in range(50):
        lab.file(f"v/{number}/a.log")
    damageable, _ = open_damageable_files(lab.place(lab.container({"/data": "v"}), "/data"), "*", True)
    assert len(damageable.files()) == 50
    damageable.deadline = 0
    with pytest.raises(OSError, match="select one folder"):
        damageable.files()
    damageable.close()


def test_symlink_is_resolved_as_the_node_sees_it(lab):
    lab.file("v/deep/a.log")
    (lab.host / "v/way").symlink_to("/data/deep")  # absolute: the agent's own root has nothing there
    assert files(lab.place(lab.container({"/data": "v"}), "/data"), "/data/way/*")[0] == ["/data/deep/a.log"]


def test_memory_and_pseudo_file_systems_are_refused_with_a_reason(lab):
    pid = lab.container({"/mem": "tmpfs"})
    Path(f"/proc/{pid}/root/mem/a").write_text("x")
    assert "service=alive" in refusal_message(lab.place(pid), "/mem/*")
    assert files(lab.place(pid), "/mem/*", down=False)[0] == ["/mem/a"]
    assert "in memory" in refusal_message(lab.place(pid, "/mem"))
    ours = {"root": "/proc/self/root", "pids": [], "whose": {"folders": [], "others": {}}}
    assert "kernel pseudo file system" in refusal_message(ours, "/proc/sys/kernel/*") and "kernel pseudo file system" in refusal_message(
        ours, "/sys/kernel/*"
    )


def test_only_hard_links_outside_the_folder_protect_a_file(lab):
    shown, backup = lab.file("v/shown", "a" * 64), lab.file("v/kept", "b" * 64)
    (lab.host / "backup").hardlink_to(backup)
    (lab.host / "v/snapshot").mkdir()
    (lab.host / "v/snapshot/shown").hardlink_to(shown)
    place = lab.place(lab.container({"/data": "v"}), "/data")
    assert files(place)[0] == ["/data/shown", "/data/snapshot/shown"]
    assert files(place, "/data/snapshot/*")[0] == ["/data/snapshot/shown"]
    with pytest.raises(OSError, match="hard link"):
        files(place, "kept")
    damageable, _ = open_damageable_files(place, "*", True)
    act = ["flip", "/data/kept", 1, 1]  # as a schedule might say
    assert "hard link" in damage.apply_damage(damageable, [act], {})[0]["why"] and backup.read_text() == "b" * 64
    damageable.close()


def test_symlinks_sockets_and_pipes_are_not_damageable(lab):
    lab.file("v/1.log"), lab.file("outside")
    (lab.host / "v/link").symlink_to("../outside")
    os.mkfifo(lab.host / "v/pipe")
    os.mknod(lab.host / "v/socket", stat.S_IFSOCK | 0o600)
    assert files(lab.place(lab.container({"/data": "v"}), "/data"))[0] == ["/data/1.log"]


def test_mounted_file_needs_its_path_and_stays_damageable_after_unmount(lab):
    conf, _ = lab.file("redis.conf", "maxmemory 64"), lab.file("v/redis.conf", "")
    place = lab.place(lab.container({"/data": "v", "/data/redis.conf": "redis.conf"}), "/data")
    assert files(place)[0] == []
    damageable, _ = open_damageable_files(place, "/data/redis.conf", True)
    lab.close()
    assert damageable.files() == ["/data/redis.conf"]
    assert damage.apply_damage(damageable, [["flip", "/data/redis.conf", 0, 0]], {})[0]["changed"] == 1
    damageable.close()
    assert conf.read_text() == "laxmemory 64"


def test_hint_without_a_volume_names_the_written_folder(lab):
    pid = lab.container({})
    root = Path(f"/proc/{pid}/root")
    (root / "old").write_text("brought by the image")
    (root / ".dockerenv").touch()
    for name in ("srv/store/table", "tmp/scratch"):
        (root / name).parent.mkdir(parents=True)
        while not (root / name).exists() or (root / name).stat().st_ctime <= (root / ".dockerenv").stat().st_ctime:
            (root / name).write_text("x" * 64)  # a file system's clock ticks each few milliseconds
    message = refusal_message(lab.place(pid))
    assert "it writes only to the container's own file system" in message and "-p 'files=/srv/store/*'" in message
    assert files(lab.place(pid), "/srv/store/*") == (["/srv/store/table"], [])


def test_nodes_created_by_the_run_allow_damage_only_in_their_data(tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/a").write_text("x")
    (tmp_path / "other").write_text("x")
    place = {"root": "", "data": str(tmp_path / "data"), "pids": []}
    assert files(place)[0] == ["a"] and files(place, f"{tmp_path}/data/*")[0] == [f"{tmp_path}/data/a"]
    assert "not in its data folder" in refusal_message(place, f"{tmp_path}/*")
    assert "not in its data folder" in refusal_message(place, f"{tmp_path}/other")


@pytest.mark.parametrize(
    ("name", "pattern", "fit"),
    [
        ("/d/a.log", "/d/*", True),
        ("/d/x/a.log", "/d/*", False),
        ("/d/x/a.log", "/d/**", True),
        ("/d/a.log", "/d/**/*.log", True),
        ("/d/[1]/a", "/d/[1]/*", True),
        ("/d/1/a", "/d/[1]/*", True),
        ("/d/2/a", "/d/[1]/*", False),
    ],
)
def test_absolute_pattern_matches_like_a_shell_glob(name, pattern, fit):
    assert matches_pattern(name, name[3:], pattern) is fit
