"""A project as its owner uses it: assessed on a copy, started with Compose, and changed by the steps that the verdict has printed."""

import contextlib
import json
import re
import subprocess
import time
import uuid
from pathlib import Path

from splitbrain.harness.clusters.docker.compose.program import Compose
from testkit.harness.copies import run_splitbrain

LIMIT_S, RETRY_S = 120, 60
PRINTED_STEPS = re.compile(r"^ *steps +(.*?)^ *try the fix", re.MULTILINE | re.DOTALL)


def run(*words):
    return subprocess.run(words, check=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, timeout=LIMIT_S).stdout.strip()


def retry(attempt):
    """Return the result of the first attempt that raises nothing, as a server that is starting needs."""
    deadline = time.monotonic() + RETRY_S
    while True:
        try:
            return attempt()
        except Exception:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.3)


class OwnedProject:
    """The project in the current folder. Its name must be in COMPOSE_PROJECT_NAME while it runs."""

    def __init__(self):
        self.name, self.printed = f"steps{uuid.uuid4().hex[:8]}", ""
        self._volumes = set()

    def assess(self, rows, *options):
        options = ("--jobs", "1", "--rate", "50", "--no-html", "--details", *options)
        done = run_splitbrain(Path.cwd(), "run", "--nemesis", f"assess,{rows}", *options)
        self.printed = done.stdout + done.stderr
        assert Path("store/latest/fix.yaml").is_file()

    @contextlib.contextmanager
    def keep_up(self):
        try:
            run(*Compose().program, "up", "-d")
            yield
        finally:
            self._note_volumes()
            run(*Compose().program, "-f", "compose.yaml", "-f", "store/latest/fix.yaml", "down", "--volumes", "--rmi=local", "--timeout=1")
            if self._volumes:
                run("docker", "volume", "rm", "--force", *self._volumes)

    def follow_steps(self):
        """Give a shell the printed steps, and then run the usual `up`."""
        self._note_volumes()
        print(run("sh", "-c", PRINTED_STEPS.search(self.printed)[1]))
        run(*Compose().program, "up", "-d")

    def find_address(self, service):
        (container,) = self.inspect(f"--filter=label=com.docker.compose.service={service}")
        (network,) = container["NetworkSettings"]["Networks"].values()
        assert network["IPAddress"], f"{service} is not running"
        return network["IPAddress"]

    def inspect(self, *filters):
        ids = run("docker", "ps", "-aq", f"--filter=label=com.docker.compose.project={self.name}", *filters).split()
        return json.loads(run("docker", "inspect", *ids)) if ids else []

    def _note_volumes(self):
        """`down` leaves the anonymous volumes of the containers that the steps have removed."""
        self._volumes.update(mount["Name"] for each in self.inspect() for mount in each["Mounts"] if mount["Type"] == "volume")
