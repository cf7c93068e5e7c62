"""What the `use.py` scripts share. They run on the host, as `python use.py PROJECT`, and know nothing of Splitbrain."""

import contextlib
import subprocess
import sys
import time
from typing import Any

import requests

START_S, TIMEOUT_S = 300, 60


class User(requests.Session):
    """One user's browser or API client. It takes paths, follows no redirect, and raises unless the status is the expected one."""

    def __init__(self, address: str, host: str = "localhost") -> None:
        super().__init__()
        self.address, self.trust_env = address, False
        self.headers["Host"] = host

    def call(self, method: str, path: str, status: int = 200, **options: Any) -> requests.Response:
        answer = self.request(method, f"http://{self.address}{path}", allow_redirects=False, timeout=TIMEOUT_S, **options)
        assert answer.status_code == status, f"{method} {path} got {answer.status_code}: {answer.text[:300]}"
        return answer


def wait_for_service(service: str, port: int, path: str) -> str:
    """Return the address of a service of the project that the command line names, once a GET of `path` succeeds."""
    labels = [f"--filter=label=com.docker.compose.{label}" for label in (f"project={sys.argv[1]}", f"service={service}")]
    if not (containers := subprocess.check_output(["docker", "ps", "-q", *labels], text=True).split()):
        sys.exit(f"the project {sys.argv[1]} has no running service {service}")
    template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
    address = subprocess.check_output(["docker", "inspect", "-f", template, containers[0]], text=True).strip() + f":{port}"
    deadline = time.monotonic() + START_S
    while time.monotonic() < deadline:
        with contextlib.suppress(requests.RequestException, AssertionError):
            User(address).call("GET", path)
            return address
        time.sleep(1)
    sys.exit(f"{service} did not answer GET {path} within {START_S} s")
