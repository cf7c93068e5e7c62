"""The example file for OpenLDAP tests three real servers by their commands, and leaves no data, process or password behind."""

import subprocess
from pathlib import Path

import pytest

import splitbrain as sb
from testkit.harness.docker_clusters import docker_unavailable_reason

EXAMPLES = Path(__file__).parents[3] / "examples" / "systems"
PASSWORD = "Example-Pa55word"
pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]


@pytest.fixture
def project(splitbrain_compose, monkeypatch):
    monkeypatch.setenv("LDAP_PASSWORD", PASSWORD)
    return splitbrain_compose(EXAMPLES / "openldap" / "docker-compose.yml")


def run_in_first_node(project, script):
    labels = [f"--filter=label=com.docker.compose.{each}" for each in (f"project={project}", "service=ldap1")]
    container = subprocess.check_output(["docker", "ps", "-q", *labels], text=True).strip()
    return subprocess.check_output(["docker", "exec", container, "sh", "-c", script], text=True)


def test_a_run_by_commands_leaves_nothing(splitbrain_run, project, tmp_path, monkeypatch):
    (tmp_path / "pause.toml").write_text('[[line]]\nat = "1s"\nfault = "pause"\ntarget = "ldap1"\nfor = "4s"')
    settings = {"schedule": tmp_path / "pause.toml", "time_limit": 10, "options": {"T": 2}}
    result = splitbrain_run(EXAMPLES / "openldap.toml", compose=project, **settings)
    assert result.valid
    assert run_in_first_node(project, "ldapsearch -x -LLL -b o=example dn").strip() == "dn: o=example"
    processes = run_in_first_node(project, "cat /proc/[0-9]*/stat").splitlines()
    assert not [line for line in processes if "(ldap" in line and ") Z " not in line]
    assert len(processes) < 15  # of over a hundred commands, only one that the pause itself has stopped may leave zombies
    assert not [file for file in result.folder.rglob("*") if file.is_file() and PASSWORD.encode() in file.read_bytes()]
    monkeypatch.delenv("LDAP_PASSWORD")
    assert sb.check(result.folder).valid


@pytest.mark.parametrize(
    ("right", "wrong", "says"),
    [
        ("ldapsearch", "ldapfind", "`read` runs ldapfind, which is missing from the image of ldap1"),
        ("-b cn={key}", "-b cn=x{key}", "`read` on ldap1 finds no key after"),
    ],
)
def test_a_wrong_file_is_refused_before_any_fault(splitbrain_run, project, tmp_path, right, wrong, says):
    (tmp_path / "wrong.toml").write_text((EXAMPLES / "openldap.toml").read_text().replace(right, wrong))
    with pytest.raises(sb.SetupError, match=says):
        splitbrain_run(tmp_path / "wrong.toml", compose=project, nemesis="kill", options={"T": 1})
    assert run_in_first_node(project, "ldapsearch -x -LLL -b o=example dn").strip() == "dn: o=example"
