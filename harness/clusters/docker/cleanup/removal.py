"""Removes the containers, networks and volumes of one run from the Engine."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import Any

from docker.errors import APIError

from splitbrain.harness.clusters.docker.engine import volumes as docker_volumes
from splitbrain.harness.clusters.docker.engine.anonymous_volumes import remove_claimed_volume
from splitbrain.harness.clusters.docker.engine.engine import LABEL, RUN, Engine, format_api_error
from splitbrain.harness.clusters.docker.engine.helper import RESIDENT_ROLE, remove_container, stop_helper
from splitbrain.harness.clusters.docker.network.firewall import is_firewall_record, remove_firewall
from splitbrain.harness.clusters.docker.nodes import record as docker_record


def remove_run(engine: Engine, run_id: str) -> tuple[int, list[str]]:
    """Remove everything with a run's label except its record. Return the number removed and a message for each failure."""
    api, filters = engine.api, {"label": [f"{RUN}={run_id}"]}
    removed, failures = 0, []
    # Remove in order of dependency: containers, then networks and loop devices, and last the volumes, one of which holds the
    # devices' images.
    # Compose gives the container of a copy's `pre_start` hook only its own labels, and keeps one that has failed.
    of_hooks = {"label": [f"com.docker.compose.project=sb-{run_id}", "com.docker.compose.hook"]}
    listed = [*api.containers(all=True, filters=of_hooks), *api.containers(all=True, filters=filters)]
    containers = {each["Id"]: (each.get("Names") or [each["Id"][:12]])[0].lstrip("/") for each in listed}
    for container_id, name in containers.items():
        try:
            if _is_helper(api, container_id):
                stop_helper(engine, container_id)
            removed += remove_container(engine, container_id)
        except APIError as error:
            if error.status_code != 404:
                failures.append(f"container {name}: {format_api_error(error)}")
    volumes = api.volumes(filters=filters)["Volumes"] or ()
    with ThreadPoolExecutor(1) as pool:  # the disks and the firewall each wait for a helper container
        freeing = pool.submit(docker_volumes.free_disks, engine, run_id)
        network_count, networks_left = _remove_networks(engine, run_id)
        firewall_problem = remove_firewall(engine, run_id) if any(map(is_firewall_record, volumes)) else ""
        freed, not_freed = freeing.result()
    removed += network_count + freed
    failures += networks_left + not_freed
    for volume in volumes:
        if docker_record.is_record(volume) or (not_freed and docker_volumes.is_disk_image_volume(volume)):
            continue  # kept so that the next heal finds what is still broken or down
        if is_firewall_record(volume) and firewall_problem:
            failures.append(f"the copy's firewall: {firewall_problem}")
            continue
        try:
            remove_claimed_volume(engine, volume)
            api.remove_volume(volume["Name"])
            removed += 1
        except APIError as error:
            if error.status_code != 404:
                failures.append(f"volume {volume['Name']}: {_explain_kept_volume(error)}")
    return removed, failures


def _explain_kept_volume(error: APIError) -> str:
    """After a crash of the host, an older Engine's count of a device's mounts falls below zero (moby/moby issue 46508)."""
    message = format_api_error(error)
    if "has active mounts" in message:
        return f"{message}; this Engine has miscounted them, so heal again after its next restart"
    return message


def _remove_networks(engine: Engine, run_id: str) -> tuple[int, list[str]]:
    removed, failures = 0, []
    for network in engine.api.networks(filters={"label": [f"{RUN}={run_id}"]}):
        try:
            engine.api.remove_network(network["Id"])
            removed += 1
        except APIError as error:
            if error.status_code != 404:
                failures.append(f"network {network['Name']}: {format_api_error(error)}")
    return removed, failures


def _is_helper(api: Any, container_id: str) -> bool:
    inspection = api.inspect_container(container_id)
    return bool(inspection["State"]["Running"]) and bool(inspection["Config"]["Labels"].get(f"{LABEL}.role") in ("helper", RESIDENT_ROLE))
