"""Fills in Swarm's templates, such as {{.Task.Slot}}. Swarm does so in host names, variables, mounts, configs and secrets.

https://docs.docker.com/reference/cli/docker/service/create/#create-services-using-templates
The functions of a file's template are in `template/context.go` of https://github.com/moby/swarmkit.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Mapping

FIELD = r"\.(Service\.(?:ID|Name)|Node\.(?:ID|Hostname)|Task\.(?:ID|Name|Slot))"
STACK_LABEL = r'index\s+\.Service\.Labels\s+\\?"com\.docker\.stack\.namespace\\?"'  # also within JSON
SPACE = r"[ \t\r\n]"
OPEN, CLOSE = rf"\{{\{{(?:-{SPACE})?", rf"(?:{SPACE}-\}}\}}{SPACE}*|\}}\}})"  # a hyphen removes the white space beside the action
TEMPLATE = re.compile(rf"(?:{SPACE}+(?=\{{\{{-))?{OPEN}\s*(?:{FIELD}|{STACK_LABEL})\s*{CLOSE}")
ACTION = re.compile(
    rf"{OPEN}(?:/\*(?:(?!\*/).)*\*/"  # a comment
    rf"|\s*(?:{FIELD}|(?P<stack>{STACK_LABEL})"
    rf'|(?:(?P<function>env|secret|config)\s+)?(?P<string>"[^"\\\n]*"|`[^`\r]*`))\s*){CLOSE}',
    re.DOTALL,
)
ID_LENGTH = 25


class Unfillable(Exception):
    """A task's file cannot be made as Swarm would make it. The message continues a sentence that begins with the file."""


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


def fill_file_template(text: str, values: Mapping[str, str], call: Callable[[str, str], str]) -> str:
    """Return a config or secret with these values. `call` evaluates a function with its argument. No value is taken for a template.

    Raise Unfillable for any other part of Go's language, such as a condition or a pipeline.
    """
    parts, position = [], 0
    while (opening := text.find("{{", position)) >= 0:
        action = ACTION.match(text, opening)
        if action is None:  # it is not quoted, since the file may be a secret
            line = text.count("\n", 0, opening) + 1
            raise Unfillable(f"has a template in line {line} that is more than a task's field or one call of `env`, `secret` or `config`")
        before = text[position:opening]
        parts += [before.rstrip(" \t\r\n") if action[0].startswith("{{-") else before, _evaluate(action, values, call)]
        position = action.end()
    return "".join([*parts, text[position:]])


def _evaluate(action: re.Match[str], values: Mapping[str, str], call: Callable[[str, str], str]) -> str:
    if action["string"]:
        string = action["string"][1:-1]
        return call(action["function"], string) if action["function"] else string
    field = "Stack" if action["stack"] else action[1]
    return values[field] if field else ""


def differs_for_each_task(text: str) -> bool:
    """Return whether the text gets another value when a task is replaced."""
    return not {"Task.ID", "Task.Name"}.isdisjoint(TEMPLATE.findall(text))


def make_id(name: str) -> str:
    """Return an id that is the same in each copy."""
    return hashlib.sha256(name.encode()).hexdigest()[:ID_LENGTH]
