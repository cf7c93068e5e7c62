"""The steps and conditions of the failures in which Swarm replaces a task: `reschedule` and `update`."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from splitbrain.harness.core.failures.declaration import Step
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.failures.steps import RESTART_S
from splitbrain.harness.core.records.hosts import RESCHEDULE, RESCHEDULE_S, START_FIRST, STOP_FIRST, Storage, Task

MAX_DELAY_S = 60.0  # between two turns of an update; by then a sound system has recovered
FAULT = "membership"


def reschedule_primary(layout: Layout) -> list[Step]:
    """Return the step that kills the primary, and starts it again without its local volumes."""
    task = layout.hosts.find_movable_task()
    if task is None:
        return [{"fault": FAULT, "target": "one"}]
    return [{"fault": FAULT, "how": RESCHEDULE, "target": task.container, "data": _join([task], ("local", "new")), "for": RESCHEDULE_S}]


def explain_no_reschedule(layout: Layout) -> str:
    """Return why Swarm is not known to start the primary without its data, or ""."""
    hosts = layout.hosts
    if not hosts.tasks or hosts.find_movable_task() is not None:
        return "" if hosts.tasks else hosts.no_task
    task = hosts.list_leading_tasks()[0]
    if task.placement.host:
        return f"{task.placement.service} is tied to {task.placement.host}"
    return f"the data of {task.placement.service} {'is' if task.storage == 'shared' else 'may be'} on shared storage"


def update_service(layout: Layout) -> list[Step]:
    """Return a step for each turn of the update.

    Swarm's delay begins once the new tasks run, and have passed their health checks if they have any. They need not have caught up.
    """
    tasks = layout.hosts.list_updated_tasks()
    if not tasks:
        return [{"fault": FAULT, "target": "one"}]
    update = tasks[0].placement.update
    size = update.parallelism or len(tasks)
    pause: Step = {"after": min(update.delay_s, MAX_DELAY_S)}
    steps: list[Step] = []
    for first in range(0, len(tasks), size):
        turn = tasks[first : first + size]
        # A new task without the old one's data shares nothing with it, so their overlap cannot matter.
        is_emptied = any(task.storage == "new" for task in turn)
        how = START_FIRST if update.order == START_FIRST and not is_emptied else STOP_FIRST
        step: dict[str, object] = {"fault": FAULT, "how": how, "target": [task.container for task in turn], "for": RESTART_S}
        if is_emptied:
            step["data"] = _join(turn, ["new"])
        if how == STOP_FIRST and tasks[0].has_health_check and first + size < len(tasks):
            step["await_health"] = True
        steps.append({**step, **pause} if steps else step)
    return steps


def explain_no_update(layout: Layout) -> str:
    """Return why no update can be played on one Engine, or ""."""
    tasks = layout.hosts.list_updated_tasks()
    if not tasks:
        return layout.hosts.no_task
    placement = tasks[0].placement
    if placement.update.order == START_FIRST and placement.update.is_exclusive:
        return f"{placement.service} starts its new task first, and Swarm cannot put that on the old one's host"
    return ""


def _join(tasks: Sequence[Task], kinds: Collection[Storage]) -> str:
    """Return the mount points with these kinds of storage."""
    return ",".join(sorted({point for task in tasks for point, storage in task.points.items() if storage in kinds}))
