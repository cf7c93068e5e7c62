"""Inspections of imitated Compose containers, and running projects made of them."""

from splitbrain.harness.clusters.docker.engine.labels import CONFIG_FILES, NUMBER, ONEOFF, PROJECT, SERVICE, WORKING_DIR
from splitbrain.harness.clusters.docker.restart_trial.original import RunningProject


def inspect_service(service, project="shop", file=__file__, number=1, **fields):
    labels = {PROJECT: project, SERVICE: service, NUMBER: str(number), ONEOFF: "False", CONFIG_FILES: str(file), WORKING_DIR: "/"}
    return {
        "Id": f"{project}_{service}",
        "Name": f"/{project}_{service}",
        "Created": "2025-01-01",
        "Image": "sha256:1",
        "Path": "serve",
        "Args": [],
        "Mounts": [],
        "Config": {"Labels": labels, "Image": "store:1"},
        "HostConfig": {"RestartPolicy": {"Name": ""}},
        "State": {"Running": True, "Status": "running", "StartedAt": 0, "ExitCode": 0},
        **fields,
    }


def make_project(nodes, others=(), outsiders=(), dependents=None, **options):
    """Return the project `shop`, with one container for each of these services."""
    containers = {f"shop_{service}": inspect_service(service, **options) for service in (*nodes, *others)}
    names = [f"shop_{service}" for service in nodes]
    return RunningProject(names, containers, outsiders, dict.fromkeys(containers, (80,)), dict.fromkeys(names, ()) | (dependents or {}), {})
