"""Lists the steps that apply an override to a project with data, where a plain `up` could lose some, or leave a setting as it was."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.attached.data_folders import is_within
from splitbrain.harness.core.fix_steps import Step
from splitbrain.harness.core.fixes import Change
from splitbrain.harness.run.overrides import kafka, redis
from splitbrain.harness.run.overrides.erasure import Loss, Replaced, Storage, describe_losses
from splitbrain.harness.run.overrides.services import Service

FSYNC = ("fsync=on", "postgresql.parameters.fsync=on")
STORED_BY_PATRONI = "bootstrap.dcs."
UP = Step("up", "Start the project. From now on, name the override in each Compose command, or move its settings into your own file")


class Applied(NamedTuple):
    """A change, and the services that get it."""

    change: Change
    services: Sequence[Service]


def list_steps(changes: Sequence[Applied], replaced: Sequence[Replaced], storage: Storage, unlock: Step) -> list[Step]:
    """Return the steps in their order, or none if a plain `up` is enough. They have `unlock` if anything must precede the `up`."""
    losses = [loss for service in replaced for loss in storage.list_losses(service)]
    with_redis = {service.name for applied in changes if applied.change.program == "redis" for service in applied.services}
    with_redis |= {name for name, launch in storage.launches.items() if launch.server in redis.SERVERS}
    servers = [service for service in replaced if service.name in with_redis]
    before = list(_ask_for_dumps(losses))
    before += [step for server in servers for step in redis.list_checks(storage.launches[server.name], server.containers)]
    for server in servers:
        if server.gets_append_only_file:
            before += redis.list_rewrites(storage.launches[server.name], server.containers)
    before += [step for applied in changes for step in _change_stored_settings(applied)]
    before.sort(key=lambda step: step.kind != "confirm")  # until then, nothing is changed
    saves, restores = _move_data(losses, replaced)
    saves += [step for service in replaced if storage.may_have_other_files(service) for step in _keep_files(service)]
    if saves or restores:
        before += [Step("stop", "Stop the services, so that their files are complete", tuple(each.name for each in replaced)), *saves]
    after = [step for applied in changes for step in _sync_disks(applied)]
    if before:
        return list(dict.fromkeys([*before, unlock, *restores, UP, *after]))
    return list(dict.fromkeys([UP, *after])) if after else []


def _ask_for_dumps(losses: Sequence[Loss]) -> Iterator[Step]:
    if unsaved := [loss for loss in losses if not loss.saved_path]:
        says = f"No step can keep this: {describe_losses(unsaved)}. Dump what you need of it, and load that afterwards"
        yield Step("confirm", says, tuple(dict.fromkeys(loss.service for loss in unsaved)))


def _change_stored_settings(applied: Applied) -> Iterator[Step]:
    """Yield the steps for a cluster that has stored its settings, and ignores those in its files."""
    change = applied.change
    if change.program == "patroni":
        yield from _edit_stored_config(applied.services[0], change.settings)
    elif change.program == "kafka":
        yield from kafka.list_stored_settings_steps(applied.services, change.settings)


def _edit_stored_config(service: Service, settings: Sequence[str]) -> Iterator[Step]:
    config = ["-c", service.launch.config_path] if service.launch.config_path else []
    for setting in settings:
        if setting.startswith(STORED_BY_PATRONI):
            assignment = setting.removeprefix(STORED_BY_PATRONI)
            arguments = ("patronictl", *config, "edit-config", "--force", "--set", assignment)
            yield Step("exec", f"Set {assignment} in the configuration that the cluster has stored", (service.name,), arguments)


def _sync_disks(applied: Applied) -> Iterator[Step]:
    if any(setting in FSYNC for setting in applied.change.settings):
        name = applied.services[0].name  # `sync` covers all disks of the host
        yield Step("exec", "Write to disk what was stored without fsync", (name,), ("sync",))


def _keep_files(service: Replaced) -> Iterator[Step]:
    image = "-".join([*re.findall("[a-z0-9]+", service.name.lower()), "before-fix"])
    says = f"Keep all that {service.name} has written outside volumes in the image {image}. Remove that if you miss nothing"
    for index in range(1, service.containers + 1):
        yield Step("commit", says, (service.name,), index=index, file=image)


def _move_data(losses: Sequence[Loss], replaced: Sequence[Replaced]) -> tuple[list[Step], list[Step]]:
    """Return the steps that take the data out of the old containers, and those that put it into new ones before these start."""
    paths = list(dict.fromkeys((loss.service, loss.saved_path) for loss in losses if loss.saved_path))
    saves, restores = [], []
    for service, path in paths:
        if any(other != (service, path) and other[0] == service and is_within(path, other[1]) for other in paths):
            continue
        file = re.sub(r"[^\w.-]+", "-", f"{service}{path}.tar", flags=re.ASCII)
        says = f"Save {path} of {service}. Keep {file} until you have checked the data"
        saves.append(Step("save", says, (service,), folder=path, file=file))
        restores.append(Step("restore", f"Restore {path} in the new container of {service}", (service,), folder=path, file=file))
    steps = []
    # Compose 1 would mount the old anonymous volume beside the new one, and fail.
    if with_new_volumes := tuple(service.name for service in replaced if service.new_volumes):
        steps.append(Step("remove", "Remove the old containers, but not their volumes", with_new_volumes))
    if restores:  # all at once: Compose 1 replaces a stopped container again when it replaces a dependency
        steps.append(Step("create", "Create the new containers, without starting them", tuple(service.name for service in replaced)))
    return saves, [*steps, *restores]
