"""Tests of netem's arguments, and of the classes that give each pair its own queue. Another qdisc stands in for netem."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.nemeses.agent.quality import netem
from splitbrain.nemeses.agent.quality.quality import Quality

pytestmark = pytest.mark.cluster

CLASSES_SCRIPT = """
import json, socket, sys
sys.path.insert(0, sys.argv[1])
from splitbrain.nemeses.agent.quality import netem
from splitbrain.nemeses.agent.quality.quality import Quality
pairs = [("127.0.0.1", "127.0.0.9"), ("fd77::1", "fd77::2")]
root = netem.root_handle("run")
lines = [f"qdisc add dev lo root handle {root} htb"]
for number, pair in enumerate(pairs, 1):
    for line in netem.pair_commands("lo", root, number, pair, Quality(delay_ms=1)):
        lines.append(line.partition(" netem ")[0] + " pfifo limit 100" if " netem " in line else line)
netem._run_tc(lines)
ears = [socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) for _ in "12"]  # or answers of ICMP would be counted
for ear, address in zip(ears, pairs[1]): ear.bind((address, 9))
for source, destination, count in ((*pairs[0], 5), ("127.0.0.1", "127.0.0.1", 3), (*pairs[1], 4), ("fd77::2", "fd77::1", 2)):
    made = socket.socket(socket.AF_INET6 if ":" in source else socket.AF_INET, socket.SOCK_DGRAM)
    made.bind((source, 0))
    for _ in range(count): made.sendto(b"x", (destination, 9))
counts = {each["parent"]: each["packets"] for each in netem._list_qdiscs("lo") if each["kind"] == "pfifo"}
there = [netem.is_installed("lo", "run"), netem.is_installed("lo", "another")]
netem.remove_qdisc("lo", netem.root_handle("another"))
there.append(netem.is_installed("lo", "run"))
netem.remove_qdisc("lo", root)
print(json.dumps({"counts": counts, "there": [*there, netem.is_installed("lo", "run")], "root": root}))
"""
ADDRESSES = 'ip link set lo up && for a in 1 2; do ip -6 addr add fd77::$a/128 dev lo nodad; done && exec "$0" -I -c "$1" "$2"'


def test_quality_is_translated_to_netem_arguments():
    every = Quality(delay_ms=50, jitter_ms=10, loss=0.2, correlation=0.75, duplicate=0.1, corrupt=0.05, reorder=0.25, rate_kbit=1000)
    expected = "limit 88 delay 50ms 10ms loss gemodel 5% 20% duplicate 10% corrupt 5% reorder 25% rate 1000kbit"
    assert netem.netem_arguments(every) == expected  # the chain spends 5 of 25 steps in the loss state: 20 %
    assert netem.netem_arguments(Quality(loss=1.0, correlation=0.75)) == "limit 10000 loss 100%"
    assert netem.netem_arguments(Quality(rate_kbit=64)) == "limit 6 rate 64kbit"  # a second is 5.3 full frames


@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("tc") or not shutil.which("ip"), reason="needs root, tc and ip")
def test_each_pair_has_its_own_queue_and_other_traffic_bypasses_it():
    top = str(Path(netem.__file__).parents[2])
    done = subprocess.run(
        ["unshare", "--net", "sh", "-c", ADDRESSES, sys.executable, CLASSES_SCRIPT, top], capture_output=True, text=True, timeout=20
    )
    assert done.returncode == 0, done.stderr
    found = json.loads(done.stdout)
    assert found["counts"] == {f"{found['root']}1": 5, f"{found['root']}2": 4}
    assert found["there"] == [True, False, True, False]  # another run's removal leaves ours; our own takes it away
