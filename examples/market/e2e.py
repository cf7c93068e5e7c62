"""An ordinary end-to-end test of the shop, which passes despite its bugs. It knows nothing of Splitbrain."""

import argparse
import json
import os
import subprocess
import time
import urllib.error
import urllib.request

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--compose", default=os.environ.get("COMPOSE_PROJECT_NAME", "market"), help="name of the running Compose project")
project = parser.parse_args().compose


def find_address():
    """Return the address of nginx. The shop publishes no port, so that several copies can run."""
    labels = [f"--filter=label=com.docker.compose.{label}" for label in (f"project={project}", "service=nginx")]
    container = subprocess.check_output(["docker", "ps", "-q", *labels], text=True).strip()
    template = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
    return subprocess.check_output(["docker", "inspect", "-f", template, container], text=True).strip()


def send(method, path, **body):
    request = urllib.request.Request(shop + path, json.dumps(body).encode() if body else None, method=method)
    try:
        with opener.open(request, timeout=10) as answer:
            return answer.status, json.loads(answer.read() or "null")
    except urllib.error.HTTPError as error:
        return error.code, None


shop, opener = f"http://{find_address()}", urllib.request.build_opener(urllib.request.ProxyHandler({}))
deadline = time.monotonic() + 60
while send("GET", "/health")[0] != 200:
    assert time.monotonic() < deadline, "the shop did not start"
    time.sleep(0.5)

wallet = f"/wallets/{send('POST', '/wallets')[1]['id']}"
send("POST", f"{wallet}/deposits", amount=5)
assert send("GET", wallet)[1]["balance"] == 5

product = f"/products/{send('POST', '/products', price=10, stock=1)[1]['id']}"
send("PUT", f"{product}/price", price=20)
assert send("GET", f"{product}/price")[1]["price"] == 20
assert send("POST", f"{product}/orders", customer="ann")[0] < 300
assert send("POST", f"{product}/orders", customer="bob")[0] >= 400  # sold out
