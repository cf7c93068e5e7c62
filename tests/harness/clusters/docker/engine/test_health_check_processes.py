"""A health check that happens to be running does not change what a container is taken for."""

import pytest

import splitbrain as sb
from splitbrain.harness.clusters.survey.entry_points import find_entry_program

NGINX, MONGOS = ("nginx:", "master", "process"), ("mongos", "--configdb", "a/b")


@pytest.mark.parametrize(
    ("processes", "program"),
    [
        ((NGINX, ("/bin/sh", "-c", "curl localhost | grep ok"), ("curl", "localhost"), ("grep", "ok")), "nginx"),
        ((NGINX, ("python3", "/app/healthcheck.py")), "nginx"),
        ((NGINX, ("[wget]", "<defunct>")), "nginx"),
        ((MONGOS, ("mongosh mongodb://127.0.0.1:27017/?directConnection=true",)), "mongos"),
        ((NGINX, ("python3", "app.py")), ""),
        ((NGINX, ("app", "--health-check-port=81")), ""),
        ((MONGOS, ("mongod",)), ""),
    ],
)
def test_only_another_server_keeps_a_proxy_from_being_an_entry_point(processes, program):
    assert find_entry_program(sb.Container(name="a", processes=processes)) == program
