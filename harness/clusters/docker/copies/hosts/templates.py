"""Fills in Swarm's templates, such as {{.Task.Slot}}. Swarm does so in host names, variables and mounts.

https://docs.docker.com/reference/cli/docker/service/create/#create-services-using-templates
"""

from __future__ import annotations

import hashlib
import re

TEMPLATE = re.compile(r"\{\{-?\s*\.(Service\.(?:ID|Name)|Node\.(?:ID|Hostname)|Task\.(?:ID|Name|Slot))\s*-?\}\}")
ID_LENGTH = 25


def list_template_values(service: str, slot: str, host: str) -> dict[str, str]:
    """Return the value of each template for one task. `service` has the name of its stack in front."""
    task_id = make_id(f"{service}.{slot}")
    return {
        "Service.ID": make_id(service),
        "Service.Name": service,
        "Node.ID": make_id(host),
        "Node.Hostname": host,
        "Task.ID": task_id,
        "Task.Name": f"{service}.{slot}.{task_id}",
        "Task.Slot": slot,
    }


def fill_templates(text: str, values: dict[str, str]) -> str:
    """Return the text with these values."""
    return TEMPLATE.sub(lambda template: values[template[1]], text)


def differs_for_each_task(text: str) -> bool:
    """Return whether the text gets another value when a task is replaced."""
    return not {"Task.ID", "Task.Name"}.isdisjoint(TEMPLATE.findall(text))


def make_id(name: str) -> str:
    """Return an id that is the same in each copy."""
    return hashlib.sha256(name.encode()).hexdigest()[:ID_LENGTH]
