"""Puts a helper of a rootless Engine into the network namespace that has the bridges.

Before Engine 29.5, `network_mode: host` is that namespace. Since then it is the real host's, where a rootless container has no rights.
The Engine finds its own at $ROOTLESSKIT_STATE_DIR/netns (daemon/internal/rootless/rootless_linux.go in its source). The helper's parent is
the Engine's shim, which has that variable, and sees that file.
"""

from __future__ import annotations

from collections.abc import Sequence

ENTER_SCRIPT = """folder=$(tr '\\0' '\\n' 2>/dev/null </proc/$PPID/environ | sed -n 's/^ROOTLESSKIT_STATE_DIR=//p')
namespace=/proc/$PPID/root$folder/netns
if [ -n "$folder" ] && [ -e "$namespace" ]; then exec nsenter --net="$namespace" "$@"; fi
exec "$@"
"""


def enter_engine_network(command: Sequence[str]) -> list[str]:
    """Return a command that runs this one in that namespace, as the first process of a helper."""
    return ["sh", "-c", ENTER_SCRIPT, "sh", *command]
