"""The first process of a copy's helper, run outside a container and with short times."""

import subprocess
import sys

import pytest

from splitbrain.harness.clusters.docker.resident import first_process

MAX_IDLE_S = 0.3
HELPER = f"""
import runpy, sys
main = runpy.run_path(sys.argv[1])["main"]
main.__globals__.update(LOCK_PREFIX=sys.argv[2], MAX_IDLE_S={MAX_IDLE_S}, POLL_S=0.02)
main()
"""
AGENT = """
import fcntl, os, sys
lock = open(sys.argv[1] + str(os.getpid()), "w")
fcntl.flock(lock, fcntl.LOCK_EX)
print("locked", flush=True)
sys.stdin.read()
"""


def test_it_stays_while_a_run_uses_it_and_then_ends_by_itself(tmp_path):
    prefix = str(tmp_path / "process-")
    with subprocess.Popen([sys.executable, "-c", AGENT, prefix], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as agent:
        agent.stdout.readline()
        helper = subprocess.Popen([sys.executable, "-c", HELPER, first_process.__file__, prefix])
        try:
            with pytest.raises(subprocess.TimeoutExpired):
                helper.wait(3 * MAX_IDLE_S)
            agent.stdin.close()
            assert helper.wait(20) == 0
        finally:
            helper.kill()
