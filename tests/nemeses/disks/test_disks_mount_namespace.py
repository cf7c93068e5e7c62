"""Tests that a volume in a separate mount namespace is visible only there, disappears with it, and holds no other run's disk."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from testkit.nemeses.disk_lab import needs_disks

pytestmark = pytest.mark.cluster

TOP = Path(__file__).parents[3]
SCRIPT = """
import json, os, sys
from splitbrain.nemeses.agent.disks import loops, mount_namespace, volumes

def plan(run, alone):
    image = f"{sys.argv[1]}/{run}/{loops.image_name(run, 'n1')}"
    return {"run": run, "nodes": {"n1": {"image": image, "mount": f"{sys.argv[1]}/{run}/disk"}}, "autoclear": True, "alone": alone}

other, ours = f"other{os.getpid()}", f"ours{os.getpid()}"
theirs = volumes.create_volumes(plan(other, False))["devices"]["n1"]
(ready, tell), (wait, go) = os.pipe(), os.pipe()
if os.fork() == 0:
    os.close(go)
    mount_namespace.unshare_mounts()
    said = {"copied": volumes.mount_points(theirs)}
    mine = volumes.create_volumes(plan(ours, True))["devices"]["n1"]
    said.update(device=mine, inside=volumes.mount_points(mine), still=volumes.mount_points(theirs))
    os.write(tell, json.dumps(said).encode())
    os.read(wait, 1)
    os._exit(0)
said = json.loads(os.read(ready, 9999))
mine = said["device"]
said.update(outside=volumes.mount_points(mine), in_use=volumes.is_in_use(mine), theirs=volumes.mount_points(theirs))
os.close(go)
os.wait()
print(json.dumps({**said, "left": loops.backing_file_name(mine), "dropped": volumes.remove_volumes(other)}))
"""


@needs_disks
def test_mounts_are_private_and_copies_of_other_runs_mounts_are_released(tmp_path):
    argv = ["unshare", "--mount", "--propagation", "private", sys.executable, "-c", SCRIPT, str(tmp_path)]
    done = subprocess.run(
        argv, env={**os.environ, "PYTHONPATH": str(TOP)}, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    result = json.loads(done.stdout)
    assert len(result["inside"]) == 1 and result["in_use"] and result["outside"] == []
    assert len(result["copied"]) == 1 and result["still"] == [] and len(result["theirs"]) == 1
    assert result["left"] == "" and len(result["dropped"][0]) == 1 and result["dropped"][1] == []
