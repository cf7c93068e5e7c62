"""A helper of a rootless Engine enters the namespace that RootlessKit has detached. The namespaces are real, and the Engine is imitated."""

import os
import subprocess
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.engine.helper import create_helper

# As RootlessKit with --detach-netns, and the Engine's shim. It prints the detached namespace, and starts a helper without its variables.
SHIM = """
if [ "$DETACH" ]; then
  touch "$ROOTLESSKIT_STATE_DIR/netns"
  unshare --net="$ROOTLESSKIT_STATE_DIR/netns" readlink /proc/self/ns/net
else
  readlink /proc/self/ns/net
fi
env -i PATH="$PATH" unshare --mount sh -c 'umount "$0/netns" 2>/dev/null; exec "$@"' "$ROOTLESSKIT_STATE_DIR" "$@"
exit
"""
UNSHARE = ["unshare", "--map-root-user", "--mount"]


@pytest.mark.parametrize("is_detached", [True, False])
def test_a_helper_runs_where_the_bridges_are(is_detached, tmp_path):
    if not os.path.isdir("/proc/self") or subprocess.run([*UNSHARE, "--net", "true"], capture_output=True).returncode:
        pytest.skip("no user namespaces")
    variables = {**os.environ, "ROOTLESSKIT_STATE_DIR": str(tmp_path), "DETACH": "1" * is_detached}
    engine = MagicMock(is_rootless=True, api=MagicMock(api_version="1.54"))
    create_helper(engine, "sb-helper", ["readlink", "/proc/self/ns/net"], {})
    _, helper = engine.api.create_container.call_args.args
    done = subprocess.run([*UNSHARE, "sh", "-c", SHIM, "sh", *helper], env=variables, capture_output=True, text=True, check=True)
    of_bridges, of_helper = done.stdout.split()
    assert of_helper == of_bridges
    assert (of_helper != os.readlink("/proc/self/ns/net")) is is_detached
