"""`splitbrain open`: opens a stored run's report.html in the browser, and writes it first if necessary.

Runs of a series (matrix, pacelc) have no report.html until it is requested. The path is printed, for users without a browser.
"""

from __future__ import annotations

import os
import sys
import tempfile
import webbrowser
from pathlib import Path

from splitbrain.harness.cli.commands.show_command import load_or_check_results
from splitbrain.harness.cli.stored_verdict import warn_about_untrusted_code
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.util.formatting import escape_line, escape_lines
from splitbrain.harness.store.files import is_regular_file, read_regular_file
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.runs import find_stored_run
from splitbrain.harness.store.trust import is_own_page, record_page


def open_command(run_name: str, store: str, allow_code: bool = False) -> int:
    """Print the page's path and open it. Return 0 even if there is no browser."""
    folder = find_stored_run(Path(store), run_name)
    results = load_or_check_results(folder, allow_code)
    if not allow_code:
        warn_about_untrusted_code(folder)
    try:
        page = ensure_report_page(folder, results)
    except SplitbrainError:
        from splitbrain.harness.report.text import format_run_verdict

        print(escape_lines(format_run_verdict(folder, results)), flush=True)
        raise
    print(escape_line(str(page)))
    if sys.platform == "darwin" or {"DISPLAY", "WAYLAND_DISPLAY"} & os.environ.keys():  # avoids a text browser in this terminal
        webbrowser.open(page.absolute().as_uri())
    return 0


def ensure_report_page(folder: Path, results: Results | None = None) -> Path:
    """Return the path of the run's report.html, writing it if it is missing, stale, or was not rendered on this machine.

    A page from elsewhere is not trusted, because it can contain any script.
    """
    from splitbrain.harness.check.case import read_recorded_case
    from splitbrain.harness.report.page.write import PAGE_FILE, render_page, write_page
    from splitbrain.harness.store.plan import is_recorded

    results = results or load_or_check_results(folder)
    path, results_file = folder / PAGE_FILE, folder / "results.json"
    if is_regular_file(results_file) and is_own_page(read_regular_file(path)) and path.stat().st_mtime >= results_file.stat().st_mtime:
        return path
    try:
        case = read_recorded_case(folder)
    except OSError as error:
        raise UsageError(f"{folder} cannot be read: {error.strerror}", way_out="splitbrain show needs only results.json") from error
    if not os.access(folder, os.W_OK):
        return _write_temporary(render_page(case, results))
    write_page(case, results)
    record_page(read_regular_file(path), lasting=is_recorded(folder / "plan.toml"))  # reading a foreign run writes nothing outside it
    return path


def _write_temporary(html: str) -> Path:
    """Write the page of a read-only run folder to a temporary file, and return its path."""
    with tempfile.NamedTemporaryFile("wb", prefix="splitbrain-", suffix=".html", delete=False) as file:
        file.write(html.encode(errors="backslashreplace"))
    return Path(file.name)
