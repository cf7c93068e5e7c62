"""Creates program targets and finds their processes."""

import sys
from pathlib import Path

from splitbrain.harness.clusters.survey.client_site import site_at_addresses
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.program.client import build_client_class

CLIENT_TEMPLATE = """#!{python}
import json, os, sys
for line in sys.stdin:
    request = json.loads(line)
    answer = {{"id": request["id"], "ok": None}}
    if request["do"] == "describe": answer["ok"] = ["Set", "Counter"]
    {more}
    print(json.dumps(answer), flush=True)
"""


def write_program(folder, more="pass", text=None):
    path = folder / "client"
    path.write_text(text if text is not None else CLIENT_TEMPLATE.format(python=sys.executable, more=more))
    path.chmod(0o755)
    return str(path)


async def open_client(path, cls=None):
    site = site_at_addresses(["127.0.0.1:7"], {"port": 7})
    client = (cls or build_client_class(path))(Access(site.nodes[0], site, site.options, 1.0))
    await client.open()
    return client


def find_processes(path):
    """Yield the /proc entries of the processes whose command line contains this path."""
    for each in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            if path.encode() in each.read_bytes():
                yield each
        except OSError:
            continue
