"""Fakes the containers of a Docker Compose project."""

import contextlib
import hashlib
from types import SimpleNamespace


class FakeEngine:
    """A fake Docker Engine with these containers. `restart` maps a service to its restart policy."""

    def __init__(self, *containers, **restart):
        self.found, self.restart, self.asked = list(containers), restart, []
        self.api = SimpleNamespace(containers=lambda all: self.found, inspect_container=self.inspect)

    def translate_errors(self, what):
        return contextlib.nullcontext()

    def inspect(self, ident):
        (found,) = [each for each in self.found if each["Id"] == ident]
        self.asked.append(ident)
        policy = self.restart.get(found["Labels"].get("com.docker.compose.service", ""), "no")
        state = {"Restarting": False, "Running": found["State"] == "running", "FinishedAt": found.get("ended")}
        return {"HostConfig": {"RestartPolicy": {"Name": policy}}, "RestartCount": 0, "State": state}


def make_container(service, number=1, status="Up 5 minutes", project="shop", command="server --port 1", **more):
    state = {"Up": "running", "Exited": "exited", "Created": "created", "Restarting": "restarting", "Dead": "dead"}[status.split()[0]]
    labels = {f"com.docker.compose.{key}": value for key, value in (("project", project), ("service", service))}
    labels |= {"com.docker.compose.container-number": str(number), "com.docker.compose.oneoff": "False", **more.pop("labels", {})}
    ident = hashlib.sha256(f"{project}{service}{number}".encode()).hexdigest()
    names = [f"/{project}_{service}_{number}"]
    if "(Paused)" in status:
        state = "paused"
    return {"Id": ident, "Names": names, "State": state, "Status": status, "Labels": labels, "Command": command, **more}


THREE_REDIS = [make_container("redis", number) for number in (1, 2, 3)]
