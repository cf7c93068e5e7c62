"""Tells for which services the copy's files may differ from the original's in owner or layout. A failure there proves nothing."""

from __future__ import annotations

from collections import Counter

from splitbrain.harness.clusters.docker.compose.model import Model


def list_storage_differences(model: Model, has_original: bool) -> dict[str, str]:
    """Return service -> one such reason, as a clause. The model must still have the original's volumes and mounts."""
    services = model["services"]
    if has_original:
        return dict.fromkeys(services, "its volumes exist already, and may have been prepared by hand")
    if any(service.get("volumes_from") for service in services.values()):
        return dict.fromkeys(services, "services share their volumes, and another may prepare those later")
    users = Counter(volume for service in services.values() for volume in _list_writable_sources(service, "volume"))
    differences = {}
    for name, service in services.items():
        if _list_writable_sources(service, "bind"):
            differences[name] = "the copy has replaced a bind mount"
        elif any(users[volume] > 1 for volume in _list_writable_sources(service, "volume")):
            differences[name] = "another service shares a volume, and may prepare it later"
    return differences


def _list_writable_sources(service: Model, mount_type: str) -> set[str]:
    mounts = [mount for mount in service.get("volumes", ()) if mount["type"] == mount_type and not mount.get("read_only")]
    return {mount["source"] for mount in mounts if mount.get("source")}
