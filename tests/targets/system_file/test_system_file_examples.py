"""Each file in examples/systems is valid on its three-node project under faults, and leaves none of its data."""

import os
import secrets
import subprocess

import pytest

from testkit.harness.market import run_docker
from tests.harness.long_runs import IN_DOCKER, LONG_RUNS, TOP, get_run_id, list_running, run_to_verdict, start_compose

pytestmark = [*LONG_RUNS, *IN_DOCKER]

OPTIONS = {
    "vault": "--schedule examples/systems/schedules/failover.toml",
    "openldap": "--schedule examples/systems/schedules/one-node.toml",
    "tarantool": "--schedule examples/systems/schedules/failover.toml --rate 5",  # its console is slow
}
LIST_DATA = {
    "vault": "vault secrets list -address=http://127.0.0.1:8200",
    "openldap": "ldapsearch -x -LLL -b o=example dn",
    "tarantool": "echo 'box.space._space:select()' | tarantoolctl connect 3301",
}


@pytest.mark.parametrize("system", OPTIONS)
def test_the_run_is_valid_and_removes_its_data(system, tmp_path, monkeypatch):
    for variable in ("VAULT_TOKEN", "LDAP_PASSWORD"):
        monkeypatch.setenv(variable, secrets.token_hex(12))
    if system == "vault" and "VAULT_BINARY" not in os.environ:
        subprocess.run(["micromamba", "create", "-qy", "-p", tmp_path / "vault", "-c", "conda-forge", "vault=2.0.1"], check=True)
        monkeypatch.setenv("VAULT_BINARY", str(tmp_path / "vault/bin/vault"))
    with start_compose(TOP / "examples/systems" / system / "docker-compose.yml") as project:
        line = f"examples/systems/{system}.toml --compose {project} {OPTIONS[system]} --time-limit 23"
        results = run_to_verdict(line, tmp_path / "store")
        assert results["valid"] is True, results["reason"]
        for container in list_running(project):
            assert get_run_id(results["path"]) not in run_docker("exec", container, "sh", "-c", LIST_DATA[system])
