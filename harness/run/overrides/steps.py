"""Lists the steps that apply an override to a project with data, where a plain `up` could lose some, or leave a setting as it was."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from splitbrain.harness.clusters.attached.data_folders import is_within
from splitbrain.harness.core.verdicts.fix_steps import Step
from splitbrain.harness.core.verdicts.fixes import Change
from splitbrain.harness.run.overrides.erasure import Loss, Replaced, Storage, describe_losses
from splitbrain.harness.run.overrides.services import Service
from splitbrain.harness.run.overrides.writers import FixWriter, find_writer, list_writers

UP = Step("up", "Start the project")


class Applied(NamedTuple):
    """A change, and the services that get it."""

    change: Change
    services: Sequence[Service]

    @property
    def writer(self) -> FixWriter:
        """The one that writes the change."""
        return find_writer(self.change.program)


def list_steps(changes: Sequence[Applied], replaced: Sequence[Replaced], storage: Storage, unlock: Step) -> list[Step]:
    """Return the steps in their order, or none if a plain `up` is enough. They have `unlock` if anything must precede the `up`."""
    losses = [loss for service in replaced for loss in storage.list_losses(service)]
    before = [*_ask_for_dumps(losses), *_prepare_servers(changes, replaced, storage)]
    before += [step for applied in changes for step in applied.writer.list_steps_before(applied.services, applied.change.settings)]
    before.sort(key=lambda step: step.kind != "confirm")  # until then, nothing is changed
    saves, restores = _move_data(losses, replaced)
    saves += [step for service in replaced if storage.may_have_other_files(service) for step in _keep_files(service)]
    if saves or restores:
        before += [Step("stop", "Stop the services, so that their files are complete", tuple(each.name for each in replaced)), *saves]
    after = [step for applied in changes for step in applied.writer.list_steps_after(applied.services, applied.change.settings)]
    if before:
        return list(dict.fromkeys([*before, unlock, *restores, UP, *after]))
    return list(dict.fromkeys([UP, *after])) if after else []


def _ask_for_dumps(losses: Sequence[Loss]) -> Iterator[Step]:
    if unsaved := [loss for loss in losses if not loss.saved_path]:
        says = f"No step can keep this: {describe_losses(unsaved)}. Dump what you need of it, and load that afterwards"
        yield Step("confirm", says, tuple(dict.fromkeys(loss.service for loss in unsaved)))


def _prepare_servers(changes: Sequence[Applied], replaced: Sequence[Replaced], storage: Storage) -> Iterator[Step]:
    """Yield the steps that check each replaced server, and then those that make it store its data."""
    servers = []
    for writer in list_writers():
        changed = {service.name for applied in changes if applied.writer is writer for service in applied.services}
        servers += [(writer, service) for service in replaced if service.name in changed or storage.has_server(service.name, writer)]
    for writer, service in servers:
        yield from writer.list_checks(storage.launches[service.name], service.containers)
    for writer, service in servers:
        if service.starts_storing:
            yield from writer.list_saves(storage.launches[service.name], service.containers)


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
