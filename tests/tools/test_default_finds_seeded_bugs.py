"""The default faults and load still find seeded bugs. bench/power.py measures how many."""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from testkit.consensus.catalog import TARGETS

# One isolation of the primary shows each of these, whoever wins the election. Bugs that need more would make the test slow or flaky.
CASES = (
    ("primary-commits-alone", "register", "nonlinearizable"),
    ("primary-commits-alone", "set", "lost-write"),
    ("reads-see-uncommitted", "register", "nonlinearizable"),
)
# The first run nearly always suffices. The longer ones keep a miss on a busy machine from failing the test.
TIME_LIMITS_S = (6, 15, 30)


def is_found(bug, workload, anomaly, store):
    for seed, limit_s in enumerate(TIME_LIMITS_S, 1):
        options = f"-o bug={bug} --workload {workload} --nemesis default --healthy 1 --time-limit {limit_s} --seed {seed}"
        command = [sys.executable, "-m", "splitbrain", "run", TARGETS["backup"], *options.split(), "--store", store]
        finished = subprocess.run([*command, "--quiet", "--json", "--no-html"], capture_output=True, text=True, check=False)
        assert finished.returncode in (0, 1, 2), finished.stderr
        if anomaly in json.loads(finished.stdout)["broken"]:
            return True
    return False


@pytest.mark.smoke
@pytest.mark.cluster
@pytest.mark.timeout(300)
def test_the_default_finds_seeded_bugs(tmp_path):
    with ThreadPoolExecutor(len(CASES)) as pool:
        searches = {case: pool.submit(is_found, *case, tmp_path / "-".join(case)) for case in CASES}
    assert [case for case, search in searches.items() if not search.result()] == []
