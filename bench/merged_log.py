"""Times the merged log of a generated run, and tests its section of report.html in a real browser.

    ./dev bench merged_log [LINES]      default: a million

It needs what `./dev prove pages` needs. The lines imitate etcd's, and every thousandth is HTML with scripts.
"""

from __future__ import annotations

import contextlib
import random
import resource
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from prove_pages import WAIT_FOR_PLOTS, start_browser

from splitbrain.harness.cli.commands.show_command import load_or_check_results
from splitbrain.harness.report.kinds import make_report
from testkit.harness.stored_runs import HOSTILE_TEXT, write_stored_run

NODES, RUN_S = ("n1", "n2", "n3"), 28
READ_VISIBLE_ROWS = """
const view = document.getElementById("log-lines"), top = view.scrollTop;
const rows = [...view.children].filter(row => row.offsetTop + row.offsetHeight > top && row.offsetTop < top + view.clientHeight);
return rows.map(row => [...row.children].map(cell => cell.textContent));
"""
ACT_AND_AWAIT_ROWS = """
const [selector, value, done] = arguments, control = document.querySelector(selector);
new MutationObserver(() => requestAnimationFrame(() => done())).observe(document.getElementById("log-lines"), { childList: true });
if (value === null) return control.click();
control.value = value;
control.dispatchEvent(new Event("input", { bubbles: true }));
"""
SCROLL = """
const [share, done] = arguments, view = document.getElementById("log-lines");
view.scrollTop += share * view.clientHeight;
requestAnimationFrame(() => requestAnimationFrame(() => done()));
"""


@contextlib.contextmanager
def print_time(step: str) -> Iterator[None]:
    """Print how long the block takes."""
    start = time.perf_counter()
    yield
    print(f"{step}: {time.perf_counter() - start:.2f} s", flush=True)


def write_logs(folder: Path, count: int) -> None:
    """Spread this many lines evenly over the nodes and the run."""
    rng = random.Random(1)
    for position, node in enumerate(NODES):
        (folder / "logs" / node).mkdir(exist_ok=True)
        with (folder / "logs" / node / "service.log").open("w") as file:
            for number in range(position, count, len(NODES)):
                stamp = f"00:00:{number / count * RUN_S:09.6f}"
                text = f"I | etcdserver: request {rng.getrandbits(64):016x} took {rng.random():.4f}s to apply at index {number}"
                file.write(f"{stamp[:-3]} 2026-01-01 {stamp} {text if number % 1000 else HOSTILE_TEXT}\n")


def use_log(driver: Any) -> dict[str, bool]:
    """Use each control of the log. Return whether each had its effect."""

    def act(step: str, selector: str, value: str | None = None) -> Any:
        with print_time(step):
            driver.execute_async_script(ACT_AND_AWAIT_ROWS, selector, value)
        return driver.execute_script(READ_VISIBLE_ROWS)

    passed = {}
    rows = act("first click on a finding", "[data-log-finding]")
    passed["finding"] = any(source == "[finding]" for _, source, _ in rows)
    passed["scrolling"] = scrolls_without_gaps(driver, 0.8) and scrolls_without_gaps(driver, -0.8)
    rows = act("finding's previous line", '[data-log-step="-1"]')
    passed["step"] = any(source == "[op]" for _, source, _ in rows)
    rows = act("go to a second", "#log-second", "25")
    passed["second"] = float(rows[0][0]) < 25 <= float(rows[-1][0])
    rows = act("filter by text", "#log-text", "[X](JavaScript")
    passed["text"] = {"<img" in text for _, source, text in rows if ":" in source} == {True}
    rows = act("filter by node", '#log-filter [value="n1"]')
    passed["node"] = {source[:2] for _, source, _ in rows if ":" in source} == {"n2", "n3"}
    rows = act("hide the faults", "#log-own", "none")
    passed["own lines"] = all(":" in source for _, source, _ in rows)
    rows = act("show a line in context", "#log-lines a")
    passed["context"] = any("etcdserver" in text for *_, text in rows)
    rows = act("go to the end", '[data-log-second="Infinity"]')
    passed["end"] = float(rows[-1][0]) >= RUN_S
    passed["text stays text"] = "HACKED" not in driver.title
    passed["no errors"] = not any(entry["level"] == "SEVERE" for entry in driver.get_log("browser"))
    return passed


def scrolls_without_gaps(driver: Any, share: float) -> bool:
    """Return whether each of several screens continues the one before, beyond the rows that were drawn at first."""
    before = driver.execute_script(READ_VISIBLE_ROWS)
    for _ in range(8):
        driver.execute_async_script(SCROLL, share)
        rows = driver.execute_script(READ_VISIBLE_ROWS)
        if rows == before or not any(row in before for row in rows):
            return False
        before = rows
    return True


def main() -> int:
    """Print the times and sizes. Return 1 if a control does not work."""
    with tempfile.TemporaryDirectory() as store:
        folder = write_stored_run(Path(store, "run"), 2000, RUN_S)
        write_logs(folder, int(sys.argv[1]) if sys.argv[1:] else 1_000_000)
        report, page = make_report(load_or_check_results(folder)), folder / "report.html"
        with print_time("write merged.log"):
            report.write_log()
        with print_time("write report.html"):
            page.write_text(report.render_page())
        for path in (folder / "merged.log", page):
            print(f"{path.name}: {path.stat().st_size / 1e6:.1f} MB")
        print(f"peak memory: {resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024:.0f} MiB")
        with start_browser(1280, "light") as driver:
            with print_time("load the page and its plots"):
                driver.get(page.as_uri())
                driver.execute_async_script(WAIT_FOR_PLOTS)
            passed = use_log(driver)
            print(driver.execute_script("return document.getElementById('log-status').textContent"))
    failed = [name for name, has_passed in passed.items() if not has_passed]
    print(f"failed: {', '.join(failed)}" if failed else f"all {len(passed)} checks passed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
