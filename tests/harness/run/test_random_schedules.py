"""Correct systems under random faults: no false alarm and nothing left behind, and a replay injects the same faults."""

import tomllib
from pathlib import Path
from random import Random

import pytest

from splitbrain.harness.core.settings.registry import list_registered
from tests.harness.long_runs import IN_DOCKER, LONG_RUNS, get_run_id, run_to_verdict
from tests.harness.runs import find_marked_pids
from tests.nemeses.fault_traces import find_leftovers

pytestmark = LONG_RUNS

SYSTEMS = [
    pytest.param("quorum_store --cluster local -o mode=abd", id="quorum_store"),
    pytest.param("etcd --cluster docker", id="etcd", marks=IN_DOCKER),
]
KINDS = ("partition,kill,pause", "clock,pause,restart", "partition,delay,loss", "kill,slow_cpu,partition", "stop,clock,partition")
UNSURVIVABLE_FAULTS = {
    "address_change",
    "bit_flip",
    "chunks",
    "compose_down",
    "truncate",
    "host_restart",
    "process_crash",
    "upgrade",
    "membership",
    "dns",
    "command",
    "delete",
    "maintenance",
    "log_recycling",
}
PATTERNS_ON = "-o mode=lww -o r=2 -o w=2 -o read_repair=blocking -o hints=true -o repair=0.7 -o compaction=0.5"
SHOP = "a shop"
SAFE_SETTINGS = {
    "atomic registers": "--workload register -o mode=abd",
    "atomic sets": "--workload set -o mode=abd",
    "consensus": "--workload register -w cas=true -o mode=paxos",
    "sessions, monotonic reads": f"--workload register -w hop=true {PATTERNS_ON} -o stamps=hlc -o sessions=all --consistency "
    "monotonic-reads",
    "sessions, own writes": f"--workload register -w hop=true {PATTERNS_ON} -o stamps=hlc -o sessions=all --consistency read-your-writes",
    "counters": f"--workload counter {PATTERNS_ON} -o counters=crdt",
    "growing sets": f"--workload set {PATTERNS_ON}",
    "carts": f"--workload set -w reads=0.05 --rate 50 {PATTERNS_ON} -o siblings=vectors",
    "observed-remove sets": f"--workload set -w removes=0.4 {PATTERNS_ON} -o removable=true -o adds_win=true --consistency "
    "read-your-writes",
    "causal delivery": "--workload causal -w hop=true -o mode=lww -o causal=true",
    "removable sets": f"--workload set -w removes=0.3 {PATTERNS_ON} -o removable=true --consistency monotonic-reads",
    "event log with snapshots": "--workload events -o mode=lww -o events=consensus -o snapshots=3 -o retries=keyed -o compaction=0.5",
    "locks with a margin": "--workload lock -o mode=paxos -o lease=0.5 -o lease_margin=0.2",
    "read models": f"--workload events -w hop=true {PATTERNS_ON} -o events=consensus -o projections=wait --consistency read-your-writes",
    "fencing tokens": "--workload lock -w use=true --concurrency 8n -o mode=paxos -o lease=1 -o lease_margin=0.3 -o fencing=true",
    "watched clocks": f"--workload register -w ops_per_key=400 {PATTERNS_ON} -o uncertainty=0.02 -o skew_bound=0.02 -o skew_refuse=true",
    SHOP: "--workload orders --nodes 5 --concurrency 12",
}
EXCLUDED_FAULTS = {  # the locks assume bounded clock skew; the shop needs a majority of correct clocks when an instance starts
    "locks with a margin": {"clock"},
    "fencing tokens": {"clock"},
    "removable sets": {"clock"},  # timestamps order an add and a remove; the observed-remove sets do without them
    SHOP: {"clock"},
}
CONDITIONAL_SCHEDULE = """
[[line]]
name = "stop"
at = "2s..4s"
fault = "pause"
target = "one"
for = "1s..2s"
[[line]]
when = "stop heals"
fault = "partition"
target = "one of others of stop"
for = "3s"
until = "ops acknowledged > 100"
[[line]]
every = "4s..6s"
from = "8s"
fault = "kill"
target = "minority"
for = "500ms..1s"
"""
MAX_DRIFT_S = 0.05


@pytest.mark.parametrize(("seed", "faults"), list(enumerate(["default", *KINDS], 1)))
@pytest.mark.parametrize("system", SYSTEMS)
def test_a_correct_register_is_never_invalid_and_nothing_is_left(system, seed, faults, tmp_path):
    line = f"{system} --workload register --nemesis {faults} --interval 5 --seed {seed} --healthy 3 --time-limit 20"
    results = run_to_verdict(line, tmp_path)
    assert results["valid"] is not False, results["counts"]
    run_id = get_run_id(results["path"])
    assert not find_leftovers(run_id)
    assert not find_marked_pids(f"SPLITBRAIN_RUN={run_id}")


def choose_faults(setting, seed):
    """Return the default faults for an odd seed, if the setting survives them, and otherwise two random kinds."""
    excluded = EXCLUDED_FAULTS.get(setting, set())
    if seed % 2 and not excluded:
        return "default"
    kinds = sorted(set(list_registered("faults")) - UNSURVIVABLE_FAULTS - excluded - {"release"})  # it needs a hold
    return ",".join(Random(f"{setting} {seed}").sample(kinds, 2))


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("setting", SAFE_SETTINGS)
def test_an_example_system_with_its_patterns_on_is_never_invalid(setting, seed, tmp_path):
    target = "order_service" if setting == SHOP else "quorum_store"
    faults = f"--nemesis {choose_faults(setting, seed)} --interval 2 --seed {seed}"
    results = run_to_verdict(f"{target} {SAFE_SETTINGS[setting]} {faults} --healthy 1 --time-limit 6", tmp_path)
    assert results["valid"] is not False, results["counts"]


def parse_seconds(text):
    if text.endswith("ms"):
        return float(text.removesuffix("ms")) / 1000
    return float(text.removesuffix("s"))


def read_played_faults(results, limit_s):
    """Return the lines of a run's recorded schedule without their times, and the times at which they began and ended."""
    lines = tomllib.loads(Path(results["path"], "schedule.toml").read_text())["line"]
    times = []
    for line in lines:
        start_s = parse_seconds(line.pop("at"))
        end_s = start_s + parse_seconds(line.pop("for", "0s"))
        times += [start_s, min(end_s, limit_s)]
    return lines, times


@pytest.mark.parametrize("source", ["random", "conditions"])
@pytest.mark.parametrize("system", SYSTEMS)
def test_a_replay_injects_the_same_faults_at_the_same_times(system, source, tmp_path):
    faults = "--nemesis partition,kill,pause,clock,restart --interval 5"
    if source == "conditions":
        (tmp_path / "conditions.toml").write_text(CONDITIONAL_SCHEDULE)
        faults = f"--schedule {tmp_path}/conditions.toml"
    original = run_to_verdict(f"{system} {faults} --seed 1 --healthy 2 --time-limit 20", tmp_path / "original")
    replay = run_to_verdict(original["path"], tmp_path / "replay")
    lines, times = read_played_faults(original, 20)
    replayed_lines, replayed_times = read_played_faults(replay, 20)
    assert replayed_lines == lines
    assert replayed_times == pytest.approx(times, abs=MAX_DRIFT_S)
