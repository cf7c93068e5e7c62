"""Tests that programs in several languages see the skewed clock: Redis (C), Java, Node.js, Python and Go, where installed."""

import sys
import time

import pytest

from testkit.nemeses.clock_programs import measure_offset, start_program
from testkit.nemeses.lab import AGENT, bare_agent

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

S = 1_000_000_000
TOLERANCE_S = 0.05


@pytest.fixture(params=["python", "redis", "java", "node", "go"])
def said(request, tmp_path):
    made = start_program(request.param, tmp_path)
    yield made
    made.process.kill()
    made.process.wait()


@pytest.mark.slow
def test_program_sees_bump_drift_and_strobe_until_they_are_undone(said):
    with bare_agent([sys.executable, "-I", "-u", str(AGENT)]) as ask:
        found = ask("open", run="langs", links=False)["mechanisms"]["clock"]
        if not found["works"]:
            pytest.skip(found["why"])
        places = {"n1": {"pids": [said.process.pid], "netns": "", "addresses": []}}

        def skew(token, **change):
            shown = ask("skew", token=token, clocks={"n1": change}, nodes=places)
            assert shown["in_place"], shown

        for offset in (3600, -5.25):
            skew("bump", offset_ns=round(offset * S))
            assert abs(measure_offset(said) - offset) < TOLERANCE_S
            assert ask("undo", token="bump")["exercised"]
            assert abs(measure_offset(said)) < TOLERANCE_S
        skew("drift", rate=3.0)
        first, start = measure_offset(said), time.monotonic()
        time.sleep(0.3)
        assert abs((measure_offset(said) - first) - 2 * (time.monotonic() - start)) < 2 * TOLERANCE_S
        ask("undo", token="drift")
        skew("strobe", strobe_ns=10 * S, strobe_period_ns=S // 5)
        assert {round(said.now() - time.time()) for _ in range(60) if not time.sleep(0.007)} == {0, 10}
        ask("undo", token="strobe")
        assert abs(measure_offset(said)) < TOLERANCE_S and ask("traces") == {"traces": []}
