"""An ordinary end-to-end test of the service, which passes despite its bugs. It knows nothing of Splitbrain."""

import argparse
import json
import os
import subprocess
import time
import urllib.error
import urllib.request
import uuid

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--compose", default=os.environ.get("COMPOSE_PROJECT_NAME", "loyalty"), help="name of the running Compose project")
labels = [f"--filter=label=com.docker.compose.{label}" for label in (f"project={parser.parse_args().compose}", "service=api")]
container = subprocess.check_output(["docker", "ps", "-q", *labels], text=True).strip()
template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
address = subprocess.check_output(["docker", "inspect", "-f", template, container], text=True).strip()
opener, headers = urllib.request.build_opener(urllib.request.ProxyHandler({})), {}


def send(method, path, **body):
    request = urllib.request.Request(f"http://{address}:8080{path}", json.dumps(body).encode() if body else None, headers, method=method)
    try:
        with opener.open(request, timeout=10) as answer:
            return answer.status, json.loads(answer.read())
    except urllib.error.HTTPError as error:
        return error.code, None


headers["Authorization"] = "Bearer " + send("POST", "/login", password=os.environ.get("LOYALTY_PASSWORD", "open-sesame"))[1]["token"]
card = f"/cards/{send('POST', '/cards', owner='ann', points=0)[1]['id']}"
assert send("POST", f"{card}/purchases", receipt=uuid.uuid4().hex, points=10)[0] == 200
deadline = time.monotonic() + 30
while send("GET", card)[1]["points"] != 10:
    assert time.monotonic() < deadline, "the purchase earned no points"
    time.sleep(0.2)
assert send("POST", f"{card}/redemptions", points=10)[0] == 200
assert send("POST", f"{card}/redemptions", points=10)[0] == 409  # no points are left
