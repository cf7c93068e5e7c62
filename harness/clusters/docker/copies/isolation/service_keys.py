"""Decides which settings of a service a copy may have. A key that is not listed here is refused, since its effect is unknown."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from splitbrain.harness.clusters.docker.compose.model import Model

# These affect only the service's own containers.
KEPT = frozenset({
    "attach", "blkio_config", "cap_drop", "command", "cpu_count", "cpu_percent", "cpu_period", "cpu_quota", "cpu_rt_period",
    "cpu_rt_runtime", "cpu_shares", "cpus", "cpuset", "depends_on", "dns", "dns_opt", "dns_search", "domainname", "entrypoint", "env_file",
    "environment", "expose", "extra_hosts", "group_add", "healthcheck", "hostname", "init", "links", "mac_address", "mem_limit",
    "mem_reservation", "mem_swappiness", "memswap_limit", "oom_kill_disable", "oom_score_adj", "pids_limit", "platform", "read_only",
    "restart", "scale", "shm_size", "stdin_open", "stop_grace_period", "stop_signal", "storage_opt", "sysctls", "tmpfs", "tty", "ulimits",
    "umask", "user", "working_dir",
})  # fmt: skip
# Other modules make these private.
REWRITTEN = frozenset({
    "build", "configs", "container_name", "image", "labels", "logging", "networks", "ports", "pull_policy", "pull_refresh_after", "secrets",
    "volumes",
})  # fmt: skip
# These tie a container to something outside, and it runs the same without them.
DROPPED = frozenset({"annotations", "cgroup_parent", "develop", "label_file", "volume_driver"})
REFUSED = {
    "credential_spec": "gives it an account outside the copy",
    "device_cgroup_rules": "opens the host's devices to it",
    "devices": "opens the host's devices to it",
    "external_links": "names a container outside the copy",
    "gpus": "opens the host's devices to it",
    "models": "needs a service outside the copy",
    "privileged": "gives it control of the host",
    "provider": "runs a program outside the copy",
    "use_api_socket": "gives it control of Docker",
}
# For each namespace, the values beside service:NAME that keep it within the copy.
PRIVATE_MODES = {
    "cgroup": ("private",),
    "ipc": ("private", "shareable", "none"),
    "network_mode": ("none", "bridge", "default"),
    "pid": (),
    "userns_mode": (),
    "uts": (),
}
# Docker's default capabilities, and those that end at the container's own namespaces and limits.
CONFINED_CAPABILITIES = frozenset({
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW", "SETFCAP", "SETGID",
    "SETPCAP", "SETUID", "SYS_CHROOT", "IPC_LOCK", "IPC_OWNER", "NET_ADMIN", "NET_BROADCAST", "SYS_NICE", "SYS_PTRACE", "SYS_RESOURCE",
})  # fmt: skip
SECURITY_OPTIONS = ("no-new-privileges", "seccomp", "apparmor", "label")
DEPLOY_KEYS = (
    "endpoint_mode",
    "labels",
    "mode",
    "placement",
    "replicas",
    "resources",
    "restart_policy",
    "rollback_config",
    "update_config",
)
HOOK_KEYS = ("command", "environment", "user", "working_dir")
# A `pre_start` hook has a container of its own. It loses its own values of these keys, and so inherits the service's private ones.
DROPPED_FROM_HOOKS = DROPPED | {"dns", "labels", "logging", "pull_policy", "pull_refresh_after"}
# These are made private, or followed to another service, only where a service has them.
ONLY_OF_SERVICES = frozenset({"configs", "ipc", "network_mode", "networks", "pid", "secrets", "volumes", "volumes_from"})
UNKNOWN = "is not known to stay within the copy"


def find_refused_settings(service: Model) -> Iterator[tuple[str, str]]:
    """Yield each setting that could reach outside the copy, with the reason."""
    for key, value in service.items():
        if key in KEPT or key in REWRITTEN or key in DROPPED:
            continue
        if key in REFUSED:
            if value:
                yield key, REFUSED[key]
        elif key in PRIVATE_MODES:
            if value and value not in PRIVATE_MODES[key] and not value.startswith("service:"):
                yield f"{key}: {value}", "shares a namespace with something outside the copy"
        else:
            yield from _find_refused_values(key, value)


def _find_refused_values(key: str, value: Any) -> list[tuple[str, str]]:
    match key:
        case "cap_add":
            refused = [name for name in value if name.upper().removeprefix("CAP_") not in CONFINED_CAPABILITIES]
            return [(f"cap_add: {name}", "lets it act on the host") for name in refused]
        case "volumes_from":
            foreign = [entry for entry in value if entry.startswith("container:")]
            return [(f"volumes_from: {entry}", "mounts the data of a container outside the copy") for entry in foreign]
        case "security_opt":
            settings = [f"security_opt: {option}" for option in value if not option.startswith(SECURITY_OPTIONS)]
        case "runtime":
            settings = [] if value in ("runc", "crun") else [f"runtime: {value}"]
        case "post_start" | "pre_stop":
            settings = [f"{key}.{name}" for hook in value for name in hook if hook[name] and name not in HOOK_KEYS]
        case "pre_start":
            return [(f"{key}.{setting}", reason) for hook in value for setting, reason in _find_refused_hook_settings(hook)]
        case "isolation":  # Linux has no other
            settings = [] if value in ("", "default") else [f"isolation: {value}"]
        case "deploy":
            settings = _list_refused_deploy_keys(value)
        case _:
            settings = [key]
    return [(setting, UNKNOWN) for setting in settings]


def _find_refused_hook_settings(hook: Model) -> Iterator[tuple[str, str]]:
    """Judge what a `pre_start` hook does not inherit from its service."""
    own = {key: value for key, value in hook.items() if value and key != "per_replica"}
    yield from ((key, "is made private only on a service, from which its hooks inherit") for key in own if key in ONLY_OF_SERVICES)
    yield from find_refused_settings({key: value for key, value in own.items() if key not in ONLY_OF_SERVICES})


def _list_refused_deploy_keys(deploy: Model) -> list[str]:
    refused = [f"deploy.{key}" for key in deploy if key not in DEPLOY_KEYS and not key.startswith("x-")]
    if deploy.get("resources", {}).get("reservations", {}).get("devices"):
        refused.append("deploy.resources.reservations.devices")
    return refused
