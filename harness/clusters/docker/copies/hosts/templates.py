"""Fills in Swarm's templates, such as {{.Task.Slot}}. Swarm does so in host names, variables and mounts.

https://docs.docker.com/reference/cli/docker/service/create/#create-services-using-templates
"""

from __future__ import annotations

import hashlib
import re

FIELD = r"\.(Service\.(?:ID|Name)|Node\.(?:ID|Hostname)|Task\.(?:ID|Name|Slot))"
STACK_LABEL = r'index\s+\.Service\.Labels\s+\\?"com\.docker\.stack\.namespace\\?"'  # also within JSON
TEMPLATE = re.compile(rf"\{{\{{-?\s*(?:{FIELD}|{STACK_LABEL})\s*-?\}}\}}")
ID_LENGTH = 25


def list_template_values(stack: str, name: str, slot: str, host: str) -> dict[str, str]:
    """Return the value of each template for one task of the service with this name."""
    service = f"{stack}_{name}"
    task_id = make_id(f"{service}.{slot}")
    return {
        "Stack": stack,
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
    return TEMPLATE.sub(lambda template: values[template[1] or "Stack"], text)


def differs_for_each_task(text: str) -> bool:
    """Return whether the text gets another value when a task is replaced."""
    return not {"Task.ID", "Task.Name"}.isdisjoint(TEMPLATE.findall(text))


def make_id(name: str) -> str:
    """Return an id that is the same in each copy."""
    return hashlib.sha256(name.encode()).hexdigest()[:ID_LENGTH]
