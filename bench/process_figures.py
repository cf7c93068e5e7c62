"""Measures clock faults by the time that programs report, and adds rows to the table of faults.

    ./dev bench process_figures [PROGRAM ...]

The programs are python, redis, java, node and go; their clocks are changed as on the local cluster. Without a name it measures all of them,
and also how long a clock change takes. It needs root.
"""

from __future__ import annotations

import os
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median
from typing import Any

from fault_table import add_fault_row
from validation import TOP

sys.path.insert(0, str(TOP))

from testkit.nemeses import clock_programs as languages
from testkit.nemeses.lab import AGENT, Lab, bare_agent

NS_PER_S = 1_000_000_000
UPDATES = 50
PROGRAMS = ("python", "redis", "java", "node", "go")


def measure_updates(ask: Any, lab: Any) -> None:
    """Measure how long a clock change takes in an already patched process, without the agent's verification."""
    nodes = {"n1": lab.places()["n1"]}
    ask("skew", token="0", clocks={"n1": {"offset_ns": NS_PER_S}}, nodes=nodes)
    took = [ask("skew", token="1", clocks={"n1": {"offset_ns": i * NS_PER_S}}, nodes=nodes)["took_ms"] for i in range(UPDATES)]
    seen = lab.ask("n1")["skew"] / NS_PER_S
    ask("undo", token="1")
    ask("undo", token="0")
    measured = (
        f"{UPDATES} updates of a node: median {median(took):.2f} ms, at most {max(took):.2f} ms; the last shows {seen:.3f} s of {UPDATES} s"
    )
    add_fault_row("clock (update)", "local", "vDSO patch", measured, f"{lab.ask('n1')['skew'] / NS_PER_S:.4f} s")


def measure_programs(names: Sequence[str]) -> None:
    """Bump, drift and strobe each program's clock, and add a row with what the program reports."""
    for name in names:
        with tempfile.TemporaryDirectory() as folder:
            try:
                program = languages.start_program(name, Path(folder))
            except BaseException as error:  # includes pytest's skip, raised if the tool is not installed
                print(f"  clock of {name}: {error}", flush=True)
                continue
            try:
                with bare_agent([sys.executable, "-I", "-u", str(AGENT)]) as ask:
                    ask("open", run=f"fig{os.getpid()}", links=False)
                    nodes = {"n1": {"pids": [program.process.pid], "netns": "", "addresses": []}}
                    shown = []
                    for offset in (3600, -5.25):
                        ask("skew", token="1", clocks={"n1": {"offset_ns": round(offset * NS_PER_S)}}, nodes=nodes)
                        shown.append(f"{offset:+g} s: {languages.measure_offset(program):+.4f} s")
                        ask("undo", token="1")
                    ask("skew", token="2", clocks={"n1": {"rate": 3.0}}, nodes=nodes)
                    first, start = languages.measure_offset(program), time.monotonic()
                    time.sleep(0.5)
                    rate = 1 + (languages.measure_offset(program) - first) / (time.monotonic() - start)
                    ask("undo", token="2")
                    ask("skew", token="3", clocks={"n1": {"strobe_ns": 10 * NS_PER_S, "strobe_period_ns": NS_PER_S // 5}}, nodes=nodes)
                    offsets = sorted({round(program.now() - time.time()) for _ in range(60) if not time.sleep(0.007)})
                    ask("undo", token="3")
                    measured = f"{', '.join(shown)}; rate 3: {rate:.2f}; strobe of 10 s shows {offsets} s"
                    add_fault_row(f"clock ({name})", "local", "vDSO patch", measured, f"{languages.measure_offset(program):+.4f} s")
            finally:
                program.process.kill()
                program.process.wait()


def main() -> int:
    """Measure the programs that the command line names, or everything."""
    if not sys.argv[1:]:
        lab = Lab()
        try:
            with bare_agent(lab.agent_argv()) as ask:
                ask("open", run=lab.run_id, links=False)
                measure_updates(ask, lab)
        finally:
            lab.close()
    measure_programs(sys.argv[1:] or PROGRAMS)
    return 0


if __name__ == "__main__":
    sys.exit(main())
