"""Rewrites a resolved stack file, so that Compose runs it on one Engine as Swarm would on several.

What `docker stack deploy` reads, and what it ignores, is in `cli/compose/convert/service.go` of https://github.com/docker/cli.
"""

from __future__ import annotations

import json
import math
import re
from collections import Counter

from msgspec.structs import replace

from splitbrain.harness.clusters.docker.compose.model import AFTER_ANY_EXIT, Model
from splitbrain.harness.clusters.docker.copies.hosts.placements import check_host_count, read_duration_s
from splitbrain.harness.clusters.docker.copies.hosts.task_files import list_made_up_secrets
from splitbrain.harness.clusters.docker.copies.hosts.tasks import divide_into_tasks
from splitbrain.harness.clusters.docker.copies.project.resolve import NOTES
from splitbrain.harness.core.records.hosts import Hosting
from splitbrain.harness.core.records.restarts import ANY_EXIT, ON_FAILURE

IGNORED_KEYS = (
    "cgroup_parent", "container_name", "depends_on", "devices", "domainname", "external_links", "ipc", "links", "mac_address",
    "network_mode", "pid", "privileged", "restart", "security_opt", "shm_size", "tmpfs", "userns_mode",
)  # fmt: skip
SWARM_DELAY, DOCKER_FIRST_DELAY_S = "5s", 0.1  # before a restart


def translate_stack(model: Model, count: int) -> Hosting:
    """Rewrite the project in place, and return where its services run. `count` is the number of hosts, or 0 if that is not known."""
    model.update(json.loads(json.dumps(model)))  # YAML's anchors may have made several services share one object
    stacks, limits = _guess_stack_names(model), {}
    for name, service in model["services"].items():
        limits[name] = _set_restart_policy(service)
        for key in IGNORED_KEYS:
            service.pop(key, None)
        _add_names(service, [name, *(f"{stack}_{name}" for stack in stacks)])
    if made_up := list_made_up_secrets(model):
        model.setdefault(NOTES, []).append(f"external secrets have made-up values in the copy: {', '.join(made_up)}")
    placements = divide_into_tasks(model, stacks[0], count)
    placements = {task: replace(each, max_restarts=limits[each.service]) for task, each in placements.items()}
    return check_host_count(Hosting(True, count, placements))


def _guess_stack_names(model: Model) -> list[str]:
    """Return the names under which the stack may be deployed, the likeliest first. Only host names such as shop_db can tell."""
    settings = [[each.get(key) for key in ("environment", "command", "entrypoint", "healthcheck")] for each in model["services"].values()]
    services = "|".join(map(re.escape, model["services"]))
    mentions = re.findall(rf"(tasks\.)?\b([a-z0-9][a-z0-9_-]*?)_(?:{services})(?![\w-])(:\d)?", json.dumps(settings))
    certain = Counter(stack for tasks, stack, port in mentions if tasks or port)
    return list(dict.fromkeys([*(stack for stack, _ in certain.most_common()), model["name"], *(stack for _, stack, _ in mentions)]))


def _set_restart_policy(service: Model) -> int:
    """Give a service the nearest of Docker's policies. Return after how many restarts since its last update Swarm gives up, or 0.

    Swarm restarts a task however it ends, unless its policy says otherwise. Without one, it heeds only `restart: on-failure`.
    Its limit holds for every condition (`shouldRestart` in https://github.com/moby/swarmkit), but Docker's only for `on-failure`.
    """
    deploy = service.setdefault("deploy", {})
    name, _, count = str(service.get("restart", "")).partition(":")
    given = deploy.get("restart_policy") or ({"condition": name, "max_attempts": count} if name == ON_FAILURE else {})
    is_job = str(deploy.get("mode")).endswith("-job")
    condition = given.get("condition") or ANY_EXIT
    policy: Model = {"condition": ON_FAILURE if is_job and condition == ANY_EXIT else condition}
    deploy["restart_policy"] = policy
    attempts = int(given.get("max_attempts") or 0)
    delay_s, window_s = read_duration_s(given.get("delay") or SWARM_DELAY), read_duration_s(given.get("window", ""))
    # Only the restarts within the window count. If the delays alone fill it, there are never enough of them.
    if condition not in (ANY_EXIT, ON_FAILURE) or attempts <= 0 or 0 < window_s <= attempts * delay_s:
        return 0
    if policy["condition"] == ANY_EXIT:
        policy[AFTER_ANY_EXIT] = True
    policy.update(condition=ON_FAILURE, max_attempts=_match_attempts(attempts, delay_s))
    return 0 if window_s else attempts


def _match_attempts(attempts: int, delay_s: float) -> int:
    """Return how many of Docker's restarts last about as long as these of Swarm. Docker begins with a short delay, and doubles it."""
    return max(attempts, round(math.log2(1 + attempts * delay_s / DOCKER_FIRST_DELAY_S)))


def _add_names(service: Model, names: list[str]) -> None:
    """Give a service Swarm's names for it and its tasks. Swarm chooses all addresses."""
    service["networks"] = {
        key: {"aliases": list(dict.fromkeys([*settings.get("aliases", ()), *names, *(f"tasks.{name}" for name in names)]))}
        for key, settings in (service.get("networks") or {"default": {}}).items()
    }
