"""Tests reading a container's host pids from Docker and Podman, and finding the secrets to mask in its log."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot, Inspector

DOCKER, PODMAN = ([{"Name": name}] for name in ("Engine", "Podman Engine"))
SEEN = ContainerSnapshot("c1", True, False, 4242, None, "running", False, (), {}, {}, False, "")


def make_inspector(components, answers):
    """Return an inspector whose Engine gives `answers` to `top` for each ps_args, as seen on Docker 20.10 and Podman 4.3."""
    engine = object.__new__(Engine)
    engine.api = SimpleNamespace(version=lambda: {"Components": components}, top=lambda _, ps_args: answers[ps_args])
    return Inspector(engine)


@pytest.mark.parametrize(
    ("components", "answers", "pids"),
    [
        (DOCKER, {"-eo pid": {"Titles": ["PID"], "Processes": [["4242"], ["4250"]]}}, [4242, 4250]),
        (None, {"-eo pid": {"Titles": ["PID"], "Processes": [["4242"]]}}, [4242]),
        (DOCKER, {"-eo pid": {"Titles": ["PID"], "Processes": [["7"]]}}, []),  # the pid was reused: ours has exited
        (
            PODMAN,
            {
                "-eo pid": {"Titles": ["PID"], "Processes": [["1"], ["10"]]},  # ps in the container: its own count
                "hpid": {"Titles": ["HPID"], "Processes": [["4242"], ["4250"]]},
            },
            [4242, 4250],
        ),
    ],
    ids=["Docker", "an old Engine", "ended", "Podman"],
)
def test_pids_are_those_of_the_host(components, answers, pids):
    assert make_inspector(components, answers).pids(SEEN) == pids


@pytest.mark.parametrize(("components", "bridge"), [(DOCKER, "br-95d87468bac8"), (PODMAN, "podman1")])
def test_the_bridge_of_a_compose_network_has_the_engines_own_name(components, bridge):
    inspector = make_inspector(components, {})
    podmans_answer = SimpleNamespace(ok=True, json=lambda: {"network_interface": "podman1"})
    vars(inspector._engine.api).update(base_url="", timeout=1, get=lambda url, timeout: podmans_answer)
    inspector._engine.api.inspect_network = lambda network: {"Driver": "bridge", "Options": {}}
    assert inspector._network("95d87468bac877ea8cda") == (bridge, False)
