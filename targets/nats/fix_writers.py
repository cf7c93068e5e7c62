"""Changes NATS's `jetstream` block, for which there are no flags. A new file includes the user's, so that no secret is copied."""

from __future__ import annotations

import posixpath
from collections.abc import Sequence

from splitbrain.harness.run.overrides.flags import Flags, add_flags
from splitbrain.harness.run.overrides.preludes import WRITABLE_FOLDER, add_config, add_prelude, can_write_files, format_writing
from splitbrain.harness.run.overrides.services import Service, make_digest
from splitbrain.harness.run.overrides.writers import FixWriter
from splitbrain.targets.nats.server_programs import PROGRAM, NatsServer

FLAGS = Flags((PROGRAM,), may_lack_shell=True)
# NATS's parser tells keys apart by their case, but the server does not.
ADDED_BLOCK = """include "{path}"

# A block with the same spelling would replace the included one. This one adds to it.
JetSTREAM"""


class NatsWriter(FixWriter):
    """Writes the fixes of NATS."""

    program = NatsServer.name
    servers = (PROGRAM,)
    memory_loss = "streams may be only in memory"  # each stream's client chooses its storage

    def write(self, service: Service, settings: Sequence[str]) -> None:
        """Give JetStream these settings, each as NAME=VALUE."""
        has_prelude = can_write_files(service)  # the official image has no shell, unlike its variant for Alpine
        folder, path = WRITABLE_FOLDER if has_prelude else "/", service.launch.config_path
        block = ADDED_BLOCK.format(path=posixpath.relpath(path, folder)) if path else "jetstream"  # NATS takes no absolute path there
        lines = "".join(f"  {setting.replace('=', ': ', 1)}\n" for setting in settings)
        content = f"{block} {{\n{lines}}}\n"
        target = posixpath.join(folder, f"fix-{make_digest(content)}.conf")
        add_flags(service, FLAGS, f"--config {target}")
        if has_prelude:
            add_prelude(service, format_writing(target, content))
        else:
            add_config(service, target, content)


FIX_WRITERS = (NatsWriter(),)
