"""A crash is printed while the run goes on, and is a violation at which it can stop."""

import json

import pytest

from testkit.harness.copies import run_splitbrain

pytestmark = [pytest.mark.cluster, pytest.mark.timing, pytest.mark.slow]
TARGET = """
import splitbrain as sb

elements = []

class Client:
    def __init__(self, access): ...
    async def open(self): ...
    async def close(self): ...
    async def add(self, name, element, ext=None): elements.append(element)
    async def elements(self, name, ext=None): return elements

class Store(sb.Target):
    name, workloads = "store", ("set",)
    def client_class(self): return Client
    def ready(self, access): ...
    def recipe(self): return sb.Recipe(binaries=("sh", "sleep"))
    def service(self, node, site):
        return sb.Service([site.program("sh"), "-c", site.program("sleep") + " 3; echo 'panic: the index is full'; exit 2"])
"""


def test_a_crash_is_printed_at_once_and_stops_the_run(tmp_path):
    (tmp_path / "target.py").write_text(TARGET)
    done = run_splitbrain(tmp_path, "run", "target.py", "--nodes", "1", "--stop-on-anomaly", "--time-limit", "25", "--no-html")
    events = map(json.loads, (tmp_path / "store/latest/events.jsonl").read_text().splitlines())
    assert [event["type"] for event in events if event["event"] == "proved"] == ["unexpected-exit"]
    assert done.returncode == 1 and done.stdout.index("the index is full") < done.stdout.index("cleaning up")
