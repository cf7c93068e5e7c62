"""Tests run reports in a real browser: no script in the data runs, there are no errors, and plots are linked. Also times the rendering.

    ./dev prove pages [RUN]...

It needs Chromium with its driver (Debian: chromium-driver) and `pip install selenium`. Given run folders, it tests only their pages. If
$PICTURES names a folder, screenshots are saved there.
"""

from __future__ import annotations

import base64
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from validation import TOP, Validation

sys.path.insert(0, str(TOP))

from splitbrain.harness.cli.commands.open_command import ensure_report_page
from splitbrain.harness.store.kinds import HISTORY_RUN, identify_run
from testkit.harness.stored_runs import write_stored_run

COMMAND = [sys.executable, "-P", "-m", "splitbrain"]
OPTIONS = {"--workload": "register", "--nemesis": "partition", "--interval": "3", "--healthy": "2", "--time-limit": "8", "--seed": "1"}
RUN = ["quorum_store", "--quiet", *(word for option in OPTIONS.items() for word in option)]
TIME_AXIS = "const t = Bokeh.documents[0].get_model_by_name('time'); return [t.start, t.end]"
WAIT_FOR_PLOTS = "const done = arguments[0], ask = () => Bokeh.documents[0]?.is_idle ? done(performance.now()) : setTimeout(ask, 5); ask()"
LINKS_HAVE_TARGETS = "return [...document.querySelectorAll('a[href^=\"#\"]')].every(each => document.getElementById(each.hash.slice(1)))"
PICTURE_TOP = "return document.querySelector('#lead .sb-picture').getBoundingClientRect().top + scrollY"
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
STYLES = {"light": (1280, "light"), "dark": (1280, "dark"), "narrow": (390, "light")}


def start_browser(width: int, scheme: str) -> Any:
    """Start a headless Chromium with this window width and colour scheme."""
    from selenium import webdriver

    options = webdriver.ChromeOptions()
    for argument in ("--headless=new", "--no-sandbox", f"--window-size={width},1600", "--enable-unsafe-swiftshader"):
        options.add_argument(argument)
    options.add_argument("--disable-background-networking")
    options.add_argument("--disable-component-update")
    options.add_argument("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost")
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    driver = shutil.which("chromedriver")  # with an explicit driver, selenium does not download one
    if driver is None:
        sys.exit("error: chromedriver is not installed.\nhint: apt-get install chromium-driver")
    chrome = webdriver.Chrome(options=options, service=webdriver.ChromeService(driver))
    chrome.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]})
    if width < 600:
        chrome.execute_cdp_cmd(
            "Emulation.setDeviceMetricsOverride", {"width": width, "height": 1600, "deviceScaleFactor": 1, "mobile": True}
        )
    return chrome


def check_page(folder: Path, width: int, scheme: str) -> dict[str, Any]:
    """Open the page of a run of any kind, use its plots, and check the first screen, links and accessible names."""
    start = time.perf_counter()
    page = ensure_report_page(folder)
    build_s, size = time.perf_counter() - start, page.stat().st_size
    driver = start_browser(width, scheme)
    run_script = driver.execute_script
    try:
        driver.get(page.as_uri())
        has_plots = identify_run(folder) is HISTORY_RUN
        drawn_ms = driver.execute_async_script(WAIT_FOR_PLOTS) if has_plots else run_script("return performance.now()")
        text_ms = run_script("return performance.getEntriesByName('first-contentful-paint')[0]?.startTime ?? -1")
        _save_screenshot(driver, f"{folder.name}-{width}-{scheme}")
        wide = run_script("return document.documentElement.scrollWidth > innerWidth + 1")
        used = _use_plots(driver) if has_plots else {}
        if run_script("return document.querySelector('#lead .sb-picture') !== null"):
            used["first screen"] = run_script(PICTURE_TOP) < (400 if width > 600 else 700)  # on a phone, the headline wraps
        used["links"] = run_script(LINKS_HAVE_TARGETS)
        used["names"] = _has_accessible_names(driver)
        errors = [entry["message"][:200] for entry in driver.get_log("browser") if entry["level"] == "SEVERE"]
        hacked = "HACKED" in driver.title
    finally:
        driver.quit()
    return {
        "passed": not errors and not hacked and not wide and all(used.values()) and size < 3_000_000,
        "errors": errors,
        "used": used,
        "megabytes": round(size / 1e6, 2),
        "made_s": round(build_s, 2),
        "text_ms": round(text_ms),
        "drawn_ms": round(drawn_ms),
    }


def _use_plots(driver: Any) -> dict[str, bool]:
    """Zoom, hover, and jump to a finding's time. Return whether each worked."""
    run_script = driver.execute_script
    full_range = run_script(TIME_AXIS)
    used = {"zoom": _can_zoom(driver), "hover": _shows_tooltip(driver), "operation": _shows_operation(driver)}
    if run_script("return document.querySelector('.finding [data-ops]') !== null"):
        run_script("document.querySelector('.finding [data-ops]').click()")
        zoomed_range = run_script(TIME_AXIS)
        used["moment"] = zoomed_range[1] - zoomed_range[0] <= full_range[1] - full_range[0] + 1e-9
    return used


def _save_screenshot(driver: Any, name: str, whole_page: bool = True) -> None:
    """Save a screenshot if $PICTURES is set."""
    if pictures := os.environ.get("PICTURES"):
        shot = driver.execute_cdp_cmd("Page.captureScreenshot", {"captureBeyondViewport": whole_page})
        Path(pictures, f"{name}.png").write_bytes(base64.b64decode(shot["data"]))


def _has_accessible_names(driver: Any) -> bool:
    """Return whether every control has a name for screen readers, and the page has headings to navigate by."""
    nodes = driver.execute_cdp_cmd("Accessibility.getFullAXTree", {})["nodes"]
    elements = [(node.get("role", {}).get("value"), node.get("name", {}).get("value")) for node in nodes if not node.get("ignored")]
    usable = [name for role, name in elements if role in ("button", "link", "checkbox", "searchbox", "combobox")]
    return all(usable) and len(usable) > 3 and sum(role == "heading" for role, _ in elements) > 2


def _find_plot(driver: Any) -> Any:
    """Scroll to the first plot, and return its canvas."""
    found = driver.execute_script(
        "const inner = (root) => { for (const each of root.querySelectorAll('*')) { if (each.matches('.bk-Canvas')) return each;"
        " const deep = each.shadowRoot && inner(each.shadowRoot); if (deep) return deep } }; return inner(document)"
    )
    driver.execute_script("arguments[0].scrollIntoView({block: 'center'})", found)
    return found


def _can_zoom(driver: Any) -> bool:
    """Return whether Ctrl with the mouse wheel over one plot, and the zoom button, both narrow the shared time axis."""
    from selenium.webdriver.common.action_chains import ActionChains
    from selenium.webdriver.common.actions.wheel_input import ScrollOrigin
    from selenium.webdriver.common.keys import Keys

    before = driver.execute_script(TIME_AXIS)
    actions = ActionChains(driver).key_down(Keys.CONTROL).scroll_from_origin(ScrollOrigin.from_element(_find_plot(driver)), 0, -300)
    actions.key_up(Keys.CONTROL).perform()
    time.sleep(0.5)
    between = driver.execute_script(TIME_AXIS)
    driver.execute_script("document.querySelector('[data-zoom=\"0.5\"]').click()")
    after = driver.execute_script(TIME_AXIS)
    driver.execute_script("document.querySelector('[data-reset]').click()")
    return bool(after[1] - after[0] < between[1] - between[0] < before[1] - before[0])


def _hover(driver: Any, plot: str, lane: int, share: float) -> str:
    """Move the pointer to a lane of a plot, at this share of the visible x axis, and return the text of the tooltip."""
    x, y = driver.execute_script(LOCATE, plot, lane, share)
    for shift in (1, 0):
        driver.execute_cdp_cmd("Input.dispatchMouseEvent", {"type": "mouseMoved", "x": x + shift, "y": y})
        time.sleep(0.3)
    return str(driver.execute_script(READ_TOOLTIPS))


def _shows_tooltip(driver: Any) -> bool:
    """Return whether hovering over a phase shows its name."""
    return any(_hover(driver, "faults", 0, share) in ("healthy", "fault", "heal", "settle") for share in (0.5, 0.4, 0.6))


def _shows_operation(driver: Any) -> bool:
    """Return whether hovering over a lane shows an operation with its number and process."""
    shown = any(re.search(r"#\d+, process \d+", _hover(driver, "operations", 0, share)) for share in (0.1, 0.3, 0.5, 0.52, 0.7))
    _save_screenshot(driver, "hover", whole_page=False)
    return shown


def check_generated_run(count: int, width: int, scheme: str) -> dict[str, Any]:
    """Test the page of a generated run with `count` operations and hostile names."""
    with tempfile.TemporaryDirectory() as store:
        return check_page(write_stored_run(Path(store) / f"20260101T000000-{count}-abcdef", count), width, scheme)


def check_killed_run(width: int, scheme: str) -> dict[str, Any]:
    """Test the page of a real run whose command is killed while a fault is active."""
    with tempfile.TemporaryDirectory() as store:
        run = subprocess.Popen([*COMMAND, "run", *RUN, "--store", store], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=TOP)
        try:
            _wait_until(lambda: any('"partition"' in path.read_text() for path in Path(store).glob("2*/history.jsonl")))
            time.sleep(2)
        finally:
            run.kill()
            run.wait()
        (folder,) = Path(store).glob("2*")
        return check_page(folder, width, scheme)


def _wait_until(true: Callable[[], bool]) -> None:
    for _ in range(600):
        if true():
            return
        time.sleep(0.1)
    raise TimeoutError("it did not happen within a minute")


def check_serve(count: int) -> dict[str, Any]:
    """Test `splitbrain serve` with `count` runs: search, filter, sort and compare them, and follow a real run to its end."""
    with tempfile.TemporaryDirectory() as store:
        first = write_stored_run(Path(store) / "20260101T000000-x-000000", 400)
        subprocess.run([*COMMAND, "show", str(first), "--json"], stdout=subprocess.DEVNULL, cwd=TOP)
        for number in range(1, count):
            shutil.copytree(first, Path(store) / f"20260101T{number // 3600:02}{number // 60 % 60:02}{number % 60:02}-x-{number:06x}")
        live = subprocess.Popen([*COMMAND, "run", *RUN, "--store", store], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=TOP)
        server = subprocess.Popen([*COMMAND, "serve", "--port", "0", "--store", store], stdout=subprocess.PIPE, text=True, cwd=TOP)
        assert server.stdout is not None
        driver = start_browser(1280, "light")
        run_script = driver.execute_script
        try:
            url = server.stdout.readline().split()[0]
            _wait_until(lambda: any('"healthy"' in path.read_text() for path in Path(store).glob("2*-quorum_store-*/events.jsonl")))
            driver.get(url)
            drawn_ms = run_script("return performance.timing.loadEventEnd - performance.timing.navigationStart")
            _save_screenshot(driver, "serve")
            found = {}
            for where, what in (("words", "running"), ("words", ""), ("verdict", "invalid"), ("verdict", "")):
                run_script("const at = document.getElementById(arguments[0]); at.value = arguments[1]; at.dispatchEvent(new "
"Event('input'));"
                    "at.dispatchEvent(new Event('change'))", where, what)  # fmt: skip
                found[what] = run_script("return document.getElementById('count').textContent")
            run_script("document.querySelector('[data-column=\"1\"]').click()")
            first_row = run_script("return document.querySelector('tbody a').textContent")
            run_script("document.querySelectorAll('tbody input').forEach((box, at) => { if (at == 1 || at == 2) box.click() })")
            run_script("document.getElementById('both').click()")
            _wait_until(lambda: run_script("return document.querySelectorAll('section').length") == 2)
            _save_screenshot(driver, "compare")
            (folder,) = Path(store).glob("2*-quorum_store-*")
            driver.get(f"{url}run/{folder.name}")
            phases: dict[str, None] = {}
            for _ in range(600):
                text = run_script(
                    "return document.getElementById('phase')?.textContent ?? document.querySelector('h1 span')?.textContent ?? ''"
                )
                if text and text.partition(",")[0] not in phases:
                    phases[text.partition(",")[0]] = None
                    _save_screenshot(driver, f"live-{len(phases)}")
                if text in ("VALID", "INVALID", "UNKNOWN"):
                    break
                time.sleep(0.1)
            errors = [entry["message"][:200] for entry in driver.get_log("browser") if entry["level"] == "SEVERE"]
        finally:
            driver.quit()
            for process in (server, live):
                process.terminate()
                process.wait()
    right = found == {
        "running": f"1 of {count + 1} runs",
        "": f"{count + 1} of {count + 1} runs",
        "invalid": f"{count} of {count + 1} runs",
    }
    followed = len(phases) > 2 and "fault" in phases and list(phases)[-1] in ("VALID", "INVALID", "UNKNOWN")
    return {
        "passed": right and followed and first_row == "2026-01-01 00:00:00" and not errors,
        "errors": errors,
        "found": found,
        "phases": list(phases),
        "drawn_ms": drawn_ms,
    }


def main() -> int:
    """Test the named runs' pages. Without names, test a small run in each style, a large run, a killed run, and a store of 200 runs."""
    validation = Validation("pages")
    folders = [Path(word).resolve() for word in sys.argv[1:] if not word.startswith("-")]
    for name, (width, scheme) in STYLES.items():
        for folder in folders:
            validation.run_case(f"{folder.name.split('-', 1)[1]}, {name}", partial(check_page, folder, width, scheme))
        if not folders:
            validation.run_case(name, partial(check_generated_run, 2_000, width, scheme))
    if not folders:
        validation.run_case("100,000 operations", partial(check_generated_run, 100_000, 1280, "light"))
        validation.run_case("a run that was killed", partial(check_killed_run, 1280, "light"))
        validation.run_case("a store of 200 runs, and one that runs", partial(check_serve, 200))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
