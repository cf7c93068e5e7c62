"""Changes NATS's `jetstream` block, for which there are no flags. A new file includes the user's, so that no secret is copied."""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.harness.run.overrides.flags import add_flags
from splitbrain.harness.run.overrides.services import Service, name_file

# NATS's parser tells keys apart by their case, but the server does not.
ADDED_BLOCK = """include ".{path}"

# A block with the same spelling would replace the included one. This one adds to it.
JetSTREAM"""


def set_in_jetstream(service: Service, settings: Sequence[str]) -> None:
    """Give JetStream these settings, each as NAME=VALUE."""
    path = service.launch.config_path
    block = ADDED_BLOCK.format(path=path) if path else "jetstream"
    lines = "".join(f"  {setting.replace('=', ': ', 1)}\n" for setting in settings)
    content = f"{block} {{\n{lines}}}\n"
    target = f"/{name_file(content, '.conf')}"  # an included path is always relative to the file's folder
    add_flags(service, "nats", f"--config {target}")
    service.files[target] = content
