"""Reaches a pod's ports through `kubectl port-forward`, for commands that create nothing in the cluster.

kubectl exits at the first connection that the pod refuses or resets, so it is started again when needed. It also exits when this process
does. It connects from inside the pod, so no NetworkPolicy applies, but only to the pod's loopback address.
"""

from __future__ import annotations

import contextlib
import re
import subprocess
import tempfile
import threading
import time
from collections.abc import Collection
from pathlib import Path

from splitbrain.harness.clusters.kubernetes.kubectl import REQUEST_TIMEOUT_S, TIMEOUT_EXIT_CODE, Kubectl
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.util.command_record import get_temporary_prefix
from splitbrain.harness.core.util.deadlines import Deadline

LOOPBACK, POLL_INTERVAL_S = "127.0.0.1", 0.02
FORWARDING = re.compile(r"Forwarding from 127\.0\.0\.1:(\d+) -> (\d+)\n")
# A background job waits for the end of stdin, and then kills the process group, which the command leads.
EXIT_ON_EOF_SCRIPT = 'exec 3<&0 </dev/null; { read -r line <&3; kill -9 0; } >/dev/null 2>&1 & exec "$@" 3<&-'


class PodForward:
    """Forwards local ports to the ports of one pod."""

    def __init__(self, kubectl: Kubectl, pod: str) -> None:
        self._kubectl, self._pod = kubectl, pod
        self._forwards: dict[int, tuple[subprocess.Popen[bytes], int]] = {}  # the pod's port -> (kubectl, local port)
        self._processes: list[subprocess.Popen[bytes]] = []
        self._lock = threading.Lock()

    def open(self, ports: Collection[int]) -> dict[int, tuple[str, int]]:
        """Return port -> its local address. Raise KubectlError if the API refuses."""
        with self._lock:
            if missing := {port for port in ports if port not in self._forwards or self._forwards[port][0].poll() is not None}:
                self._start(missing)
            return {port: (LOOPBACK, self._forwards[port][1]) for port in ports}

    def _start(self, ports: set[int]) -> None:
        words = ("port-forward", f"pod/{self._pod}", f"--address={LOOPBACK}", *(f":{port}" for port in sorted(ports)))
        argv, deadline = ["sh", "-c", EXIT_ON_EOF_SCRIPT, "sh", *self._kubectl.argv(*words)], Deadline(REQUEST_TIMEOUT_S)
        # kubectl prints a line for each connection, which would fill a pipe.
        with tempfile.NamedTemporaryFile(prefix=get_temporary_prefix()) as output:
            process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=True)
            self._processes.append(process)
            while True:
                code, text = process.poll(), Path(output.name).read_text(errors="replace")
                local_ports = {int(port): int(local) for local, port in FORWARDING.findall(text)}
                if local_ports.keys() == ports:
                    break
                if code is not None or not deadline.left():
                    raise self._kubectl.explain_failure(words, Completed(TIMEOUT_EXIT_CODE if code is None else code, "", text))
                time.sleep(POLL_INTERVAL_S)
        self._forwards |= {port: (process, local) for port, local in local_ports.items()}

    def close(self) -> None:
        """End all forwarding."""
        for process in self._processes:
            assert process.stdin is not None
            with contextlib.suppress(OSError):
                process.stdin.close()
            process.kill()
            process.wait()
