"""The values in a --set-up command are neither stored nor printed, and the run can still be repeated."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.harness.clusters.docker.copies.project.passwords import register_file_secrets
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.secrets.masking import get_registered_secrets, mask_output
from splitbrain.harness.core.settings import sealing
from splitbrain.harness.core.settings.client_arguments import hide_seals
from splitbrain.harness.core.settings.set_up_values import open_set_up, seal_set_up
from splitbrain.harness.run.preparation.copies import provide_copy
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.provenance import store_plan

COMMANDS = {
    "sh seed.sh -p sesame": "sh seed.sh -p ***",
    "./seed.sh --word='open sesame' -psesame 'ö' sesame": "./seed.sh --word=*** -p***",
    "WORD=sesame ./seed.sh 2>/dev/null && sleep 5 # sesame": "WORD=*** ./seed.sh 2>/dev/null && sleep 5 ***",
    'until ./seed.sh "$WORD" "$(echo sesame)"; do sleep 1; done': 'until ./seed.sh "$WORD" ***; do sleep 1; done',
    "docker compose exec -T r1 cli --cluster create r1:6379 r2:6379": "docker compose exec -T r1 cli --cluster *** r1:6379 r2:6379",
    "docker-compose exec -e A=sesame --privileged db login sesame": "docker-compose exec -e *** --privileged db login ***",
    "docker compose run --entrypoint login db sesame": "docker compose run --entrypoint ***",
    "login --as admin:1234 --password 123": "login --as *** --password ***",
    "psql <<END\nsesame\nEND\ntrue": "psql ***\ntrue",
    "login 'sesame": "***",
}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "seed.sh").touch()
    (tmp_path / "compose.yaml").touch()


@pytest.mark.promise(name="masked")
@pytest.mark.parametrize(("command", "shown"), COMMANDS.items())
def test_values_are_sealed_and_a_replay_gets_the_same_command(tmp_path, command, shown):
    plan = Plan("redis", set_up=command)
    store_plan(plan, tmp_path / "plan.toml")
    stored = read_plan(tmp_path / "plan.toml")
    assert hide_seals(stored.set_up) == shown
    assert stored.compose_options["--set-up"] == plan.compose_options["--set-up"] == stored.set_up
    assert stored.copy_source.set_up == command


@given(st.lists(st.sampled_from(["sesame", "-p", "--a=", "A=", " ", " ", "\n", *"'\"\\;|&$(){}#<>ö", "<<E\n", "\nE\n"])).map("".join))
def test_any_command_is_restored_exactly(text):
    assert open_set_up(seal_set_up(f"login {text}")) == f"login {text}"


def test_another_machine_asks_for_the_values(monkeypatch):
    plan = Plan("redis", compose_files=["compose.yaml"], set_up=seal_set_up("sh seed.sh -p sesame"))
    monkeypatch.setattr(sealing, "_read_keys", lambda: [bytes(sealing.KEY_BYTES)])
    assert seal_set_up(plan.set_up) == plan.set_up
    with pytest.raises(UsageError) as refusal, provide_copy(plan):
        pass
    assert "--set-up 'sh seed.sh -p ***'" in refusal.value.way_out


@pytest.mark.parametrize("value", ["Xp4Lime72Qv", "pa$$w0rd#1"])
def test_what_the_command_prints_of_a_value_is_masked(value):
    register_file_secrets({"services": {}}, CopySource(("compose.yaml",), set_up=f"sh seed.sh -p '{value}'"))
    assert mask_output(f"+ login {value}") == "+ login ***"


def test_the_settings_that_a_command_changes_stay_readable():
    command = """redis-cli config set min-replicas-to-write 1; psql -c "ALTER SYSTEM SET synchronous_standby_names = '*'" | cat"""
    register_file_secrets({"services": {}}, CopySource(("compose.yaml",), set_up=command))
    assert get_registered_secrets() == set()


def test_a_command_that_an_earlier_release_has_masked_is_not_run():
    plan = Plan("redis", compose_files=["compose.yaml"], set_up=seal_set_up("sh seed.sh -p ***masked***"))
    with pytest.raises(UsageError, match="without its password"), provide_copy(plan):
        pass
