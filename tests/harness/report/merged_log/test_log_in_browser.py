"""The controls of the log in report.html, in a real browser. Every thousandth line of the log is HTML with scripts."""

import random
from pathlib import Path
from typing import Any

import pytest

from splitbrain.harness.cli.commands.open_command import ensure_report_page
from testkit.harness.stored_runs import HOSTILE_TEXT, write_stored_run
from testkit.programs import needs_programs
from tests.harness.report.browser import open_browser, show_report

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing, needs_programs("chromedriver")]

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


@pytest.fixture
def driver(tmp_path):
    folder = write_stored_run(tmp_path / "run", 2000, RUN_S)
    write_logs(folder, 30_000)
    with open_browser() as driver:
        show_report(driver, ensure_report_page(folder))
        yield driver


def use_control(driver, selector, value=None):
    """Click a control or enter a value, and return the visible rows as (second, source, text)."""
    driver.execute_async_script(ACT_AND_AWAIT_ROWS, selector, value)
    return driver.execute_script(READ_VISIBLE_ROWS)


def test_the_log_jumps_scrolls_and_filters(driver):
    assert any(source == "[finding]" for _, source, _ in use_control(driver, "[data-log-finding]"))
    assert scrolls_without_gaps(driver, 0.8)
    assert scrolls_without_gaps(driver, -0.8)
    assert any(source == "[op]" for _, source, _ in use_control(driver, '[data-log-step="-1"]'))
    rows = use_control(driver, "#log-second", "25")
    assert float(rows[0][0]) < 25 <= float(rows[-1][0])

    rows = use_control(driver, "#log-text", "[X](JavaScript")
    assert {"<img" in text for _, source, text in rows if ":" in source} == {True}
    rows = use_control(driver, '#log-filter [value="n1"]')
    assert {source[:2] for _, source, _ in rows if ":" in source} == {"n2", "n3"}
    assert all(":" in source for _, source, _ in use_control(driver, "#log-own", "none"))

    assert any("etcdserver" in text for *_, text in use_control(driver, "#log-lines a")), "a line is shown in its context"
    assert float(use_control(driver, '[data-log-second="Infinity"]')[-1][0]) >= RUN_S
