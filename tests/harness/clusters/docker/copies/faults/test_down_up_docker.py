"""`down` and `up` on a real copy erase what they would erase in the original, although the copy has all data on disks."""

import json

import pytest

from testkit.harness.copies import (
    COMPOSE_VERSIONS,
    REDIS,
    assert_nothing_remains,
    prepare_image,
    run_splitbrain,
    use_compose,
    write_compose,
)

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.slow, pytest.mark.timeout(400)]
ONLY_THE_ROW = ("--nemesis", "assess,recreate", "--rate", "50")


def read_row(folder):
    (row,) = json.loads((folder / "store/latest/results.json").read_text())["assessment"]
    return row


@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
def test_a_volume_at_the_wrong_path_is_found_and_its_fix_passes(tmp_path, monkeypatch, version):
    use_compose(version, monkeypatch)
    db = {"image": prepare_image(), "command": REDIS, "restart": "unless-stopped", "volumes": ["db:/var/lib/redis"]}
    file = write_compose(tmp_path, {"db": db}, volumes={"db": {}})
    with assert_nothing_remains():
        weak = run_splitbrain(tmp_path, "run", *ONLY_THE_ROW)
        assert (weak.returncode, read_row(tmp_path)["lost"] > 0) == (1, True)
        assert "not in the volume at /var/lib/redis" in " ".join(weak.stdout.split())
        fix = (tmp_path / "store/latest/fix.yaml").resolve()
        repaired = run_splitbrain(tmp_path, "run", "--compose", f"{file},{fix}", *ONLY_THE_ROW)
    assert (repaired.returncode, read_row(tmp_path)["lost"]) == (0, 0)


def test_a_cluster_without_volumes_is_formed_again_by_its_command(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    server = {"image": prepare_image(), "command": REDIS}
    write_compose(tmp_path, {"one": server, "two": server})
    form = "docker-compose exec -T two redis-cli replicaof one 6379"
    with assert_nothing_remains():
        done = run_splitbrain(tmp_path, "run", *ONLY_THE_ROW, "--set-up", form)
    row = read_row(tmp_path)
    assert (done.returncode, row["lost"] > 0, row["two_primaries_remain"]) == (1, True, False)
    assert 'accept."lost-write: recreate in' in done.stdout
