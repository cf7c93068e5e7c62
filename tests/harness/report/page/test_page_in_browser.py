"""report.html and `splitbrain serve` in a real browser. The generated runs have scripts in their names and values."""

import contextlib
import re
import shutil
import time
from typing import Any

import pytest

from splitbrain.harness.cli.commands.open_command import ensure_report_page
from testkit.harness.stored_runs import write_stored_run
from testkit.programs import needs_programs
from tests.harness.report.browser import DESKTOP, PHONE, click, open_browser, read_texts, show_report
from tests.harness.runs import splitbrain, start_command, wait_for_phase, wait_until_false

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing, needs_programs("chromedriver")]

RUN = "run quorum_store --quiet --workload register --nemesis partition --interval 3 --healthy 2 --time-limit 8 --seed 1"
TIME_AXIS = "const t = Bokeh.documents[0].get_model_by_name('time'); return [t.start, t.end]"
LINKS_HAVE_TARGETS = "return [...document.querySelectorAll('a[href^=\"#\"]')].every(each => document.getElementById(each.hash.slice(1)))"
# The table of costs comes first, and grows with the number of faults. Nothing else may push the finding's picture down.
PICTURE_TOP_WITHOUT_COSTS = """
const costsHeight = document.getElementById("costs")?.offsetHeight ?? 0;
return document.querySelector("#lead .sb-picture").getBoundingClientRect().top + scrollY - costsHeight;
"""
LOCATE = """
const [name, lane, share] = arguments, view = Bokeh.index.find_one(Bokeh.documents[0].get_model_by_name(name));
view.el.scrollIntoView({block: "center"});
const box = view.el.getBoundingClientRect(), frame = view.frame;
return [box.left + frame.bbox.left + share * frame.bbox.width, box.top + frame.y_scale.compute(lane)];
"""
READ_TOOLTIPS = """
const all = root => [...root.querySelectorAll("*")].flatMap(each => [each, ...(each.shadowRoot ? all(each.shadowRoot) : [])]);
return all(document).filter(each => each.matches(".bk-tooltip-content")).map(each => each.innerText.trim()).join("");
"""
SET_FILTER = """
const [id, value] = arguments, control = document.getElementById(id);
control.value = value;
for (const name of ["input", "change"]) control.dispatchEvent(new Event(name));
"""
CONTROL_KEY = 2  # in the modifiers of Chromium's input events


def measure_time_axis(driver):
    start, end = driver.execute_script(TIME_AXIS)
    return end - start


def assert_plots_zoom(driver):
    whole = measure_time_axis(driver)
    x, y = driver.execute_script(LOCATE, "faults", 0, 0.5)
    wheel = {"type": "mouseWheel", "x": x, "y": y, "deltaX": 0, "deltaY": -300, "modifiers": CONTROL_KEY}
    driver.execute_cdp_cmd("Input.dispatchMouseEvent", wheel)
    assert wait_until_false(lambda: measure_time_axis(driver) >= whole, 10)
    zoomed = measure_time_axis(driver)
    click(driver, '[data-zoom="0.5"]')
    assert measure_time_axis(driver) < zoomed
    click(driver, "[data-reset]")


def hover(driver: Any, plot: str, lane: int, share: float) -> str:
    """Move the pointer to a lane of a plot, at this share of the visible x axis, and return the text of the tooltip."""
    x, y = driver.execute_script(LOCATE, plot, lane, share)
    for shift in (1, 0):
        driver.execute_cdp_cmd("Input.dispatchMouseEvent", {"type": "mouseMoved", "x": x + shift, "y": y})
        time.sleep(0.3)
    return str(driver.execute_script(READ_TOOLTIPS))


def assert_plots_have_tooltips(driver):
    assert any(hover(driver, "faults", 0, share) in ("healthy", "fault", "heal", "settle") for share in (0.5, 0.4, 0.6))
    assert any(re.search(r"#\d+, process \d+", hover(driver, "operations", 0, share)) for share in (0.1, 0.3, 0.5, 0.52, 0.7))


def assert_screen_readers_can_navigate(driver):
    nodes = driver.execute_cdp_cmd("Accessibility.getFullAXTree", {})["nodes"]
    elements = [(node.get("role", {}).get("value"), node.get("name", {}).get("value")) for node in nodes if not node.get("ignored")]
    control_names = [name for role, name in elements if role in ("button", "link", "checkbox", "searchbox", "combobox")]
    assert len(control_names) > 3
    assert all(control_names)
    assert sum(role == "heading" for role, _ in elements) > 2


def assert_page_works(folder, width=DESKTOP, scheme="light"):
    page = ensure_report_page(folder)
    assert page.stat().st_size < 3_000_000
    with open_browser(width, scheme) as driver:
        show_report(driver, page)
        assert driver.execute_script("return document.documentElement.scrollWidth <= innerWidth + 1")
        assert driver.execute_script(LINKS_HAVE_TARGETS)
        if read_texts(driver, "#lead .sb-picture"):
            assert driver.execute_script(PICTURE_TOP_WITHOUT_COSTS) < (700 if width == PHONE else 400)  # on a phone, the headline wraps
        assert_screen_readers_can_navigate(driver)
        assert_plots_zoom(driver)
        assert_plots_have_tooltips(driver)
        if read_texts(driver, ".finding [data-ops]"):
            whole = measure_time_axis(driver)
            click(driver, ".finding [data-ops]")
            assert measure_time_axis(driver) <= whole + 1e-9


@pytest.mark.parametrize(
    ("operations", "width", "scheme"),
    [(2000, DESKTOP, "light"), (2000, DESKTOP, "dark"), (2000, PHONE, "light"), (100_000, DESKTOP, "light")],
)
def test_the_page_of_a_finished_run_works(operations, width, scheme, tmp_path):
    assert_page_works(write_stored_run(tmp_path / "20260101T000000-x-abcdef", operations), width, scheme)


@contextlib.contextmanager
def run_in_background(line, store):
    with start_command(*line.split(), "--store", store) as process:
        try:
            yield process
        finally:
            process.terminate()


def test_the_page_of_a_run_that_was_killed_during_a_fault_works(tmp_path):
    with run_in_background(RUN, tmp_path) as run:
        folder = wait_for_phase(tmp_path, "fault")
        assert wait_until_false(lambda: '"injected"' not in (folder / "history.jsonl").read_text(), 60)
        run.kill()
    assert_page_works(folder)


def test_served_runs_can_be_filtered_sorted_and_compared(tmp_path):
    first = write_stored_run(tmp_path / "20260101T000000-x-000000", 400)
    splitbrain("show", first, "--json")  # stores its verdict
    for number in range(1, 20):
        shutil.copytree(first, tmp_path / f"20260101T0000{number:02}-x-{number:06x}")
    with run_in_background("serve --port 0", tmp_path) as server, open_browser() as driver:
        driver.get(server.stdout.readline().split()[0])
        for control, value, count in (("words", "running", 0), ("words", "", 20), ("verdict", "valid", 0), ("verdict", "invalid", 20)):
            driver.execute_script(SET_FILTER, control, value)
            assert read_texts(driver, "#count") == [f"{count} of 20 runs"]
        click(driver, '[data-column="1"]')
        assert read_texts(driver, "tbody a")[0] == "2026-01-01 00:00:00"
        for selector in ("tbody tr:nth-child(1) input", "tbody tr:nth-child(2) input", "#both"):
            click(driver, selector)
        assert wait_until_false(lambda: len(read_texts(driver, "section")) != 2, 60)


def test_a_served_run_is_followed_to_its_verdict(tmp_path):
    with run_in_background("serve --port 0", tmp_path) as server, open_browser() as driver, run_in_background(RUN, tmp_path):
        url = server.stdout.readline().split()[0]
        driver.get(f"{url}run/{wait_for_phase(tmp_path, 'healthy').name}")
        assert wait_until_false(lambda: "fault" not in "".join(read_texts(driver, "#phase")), 60)
        assert wait_until_false(lambda: {"VALID", "UNKNOWN"}.isdisjoint(read_texts(driver, "h1 span")), 120)
