"""The processes of a container are read from its control group, but only if that is certainly the container's."""

import pytest

from splitbrain.harness.clusters.docker.engine import local_processes

ID = "c0ffee" * 10


@pytest.mark.parametrize(
    ("membership", "groups", "pids"),
    [
        (f"5:devices:/docker/{ID}\n0::/", {f"devices/docker/{ID}": "9\n7\n"}, [7, 9]),
        (f"0::/system.slice/docker-{ID}.scope", {f"system.slice/docker-{ID}.scope": "7\n", "system.slice": "3\n"}, [7]),
        (f"0::/docker/{ID}/init.scope", {f"docker/{ID}/init.scope": "7\n", f"docker/{ID}/db.service": "8\n"}, [7, 8]),
        ("0::/user.slice", {"user.slice": "7\n"}, []),  # a remote Engine's pid
        (f"0::/../docker-{ID}.scope", {}, []),  # seen from another container
        (f"0::/docker/{ID}", {f"docker/{ID}": "8\n"}, []),  # the main process has just ended
    ],
)
def test_which_processes_are_the_containers(tmp_path, monkeypatch, membership, groups, pids):
    files = {"proc/7/cgroup": membership} | {f"cgroup/{group}/cgroup.procs": members for group, members in groups.items()}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.setattr(local_processes, "PROC", tmp_path / "proc")
    monkeypatch.setattr(local_processes, "CGROUPS", tmp_path / "cgroup")
    assert local_processes.list_local_pids(ID, 7) == pids
    assert local_processes.list_local_pids(ID, 70) == []
