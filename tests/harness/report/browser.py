"""A headless Chromium that resolves no name but loopback's. Debian's package is chromium-driver."""

import contextlib

import pytest

from testkit.programs import require_program

ARGUMENTS = (
    "--headless=new",
    "--no-sandbox",
    "--enable-unsafe-swiftshader",
    "--disable-background-networking",
    "--disable-component-update",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
)
DESKTOP, PHONE = 1280, 390  # widths in pixels
HEIGHT = 1600
WAIT_FOR_PLOTS = "const done = arguments[0], ask = () => Bokeh.documents[0]?.is_idle ? done(performance.now()) : setTimeout(ask, 5); ask()"


@contextlib.contextmanager
def open_browser(width=DESKTOP, scheme="light"):
    """Yield the driver. Afterwards assert that the console has no error, and that no script in a run's data was executed."""
    webdriver = pytest.importorskip("selenium.webdriver")
    service = webdriver.ChromeService(require_program("chromedriver"))  # with a path, selenium downloads nothing
    options = webdriver.ChromeOptions()
    for argument in (*ARGUMENTS, f"--window-size={width},{HEIGHT}"):
        options.add_argument(argument)
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    with webdriver.Chrome(options=options, service=service) as driver:
        driver.set_script_timeout(120)
        driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]})
        if width == PHONE:
            metrics = {"width": width, "height": HEIGHT, "deviceScaleFactor": 1, "mobile": True}
            driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
        yield driver
        assert not [entry["message"] for entry in driver.get_log("browser") if entry["level"] == "SEVERE"]
        assert "HACKED" not in driver.title


def show_report(driver, page):
    driver.get(page.as_uri())
    driver.execute_async_script(WAIT_FOR_PLOTS)


def click(driver, selector):
    driver.execute_script("document.querySelector(arguments[0]).click()", selector)


def read_texts(driver, selector):
    return driver.execute_script("return [...document.querySelectorAll(arguments[0])].map(each => each.textContent)", selector)
