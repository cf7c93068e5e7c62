"""Real Sentinels say why they promote nobody, and their primary does without them."""

import json

import pytest

from testkit.harness.copies import REDIS, assert_nothing_remains, run_splitbrain, write_compose
from testkit.harness.official_images import build_stand_in

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(600)]
SENTINEL = """until address=$$(getent hosts first); do sleep 0.2; done
printf 'sentinel monitor shop %s 6379 2\\nsentinel down-after-milliseconds shop 500\\n' $${address%% *} > /tmp/sentinel.conf
exec redis-server /tmp/sentinel.conf --sentinel"""


def test_a_lone_sentinel_with_a_quorum_of_two(tmp_path):
    image = build_stand_in("redis")
    server = [*REDIS, "--repl-diskless-sync-delay", "0"]
    services = {
        "first": {"image": image, "command": server},
        "second": {"image": image, "command": [*server, "--replicaof", "first", "6379"]},
        "watch": {"image": image, "command": ["sh", "-c", SENTINEL], "depends_on": ["second"]},
    }
    write_compose(tmp_path, services)
    with assert_nothing_remains():
        done = run_splitbrain(tmp_path, "run", "--nemesis", "assess,primary-kill,coordinator-down")
    killed, unwatched = json.loads((tmp_path / "store/latest/results.json").read_text())["assessment"]
    assert done.returncode == 1
    assert [finding["type"] for finding in killed["findings"]] == ["no-failover"]
    assert "NOQUORUM" in done.stdout
    assert (unwatched["valid"], unwatched["lost"], unwatched["down_until_healed"]) == (True, 0, False)
