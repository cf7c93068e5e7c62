"""`splitbrain open`: opens a stored run's report.html in the browser, and writes it first if necessary.

Runs of a series (matrix, pacelc) have no report.html until it is requested. The path is printed, for users without a browser.
"""

from __future__ import annotations

import os
import sys
import tempfile
import webbrowser
from pathlib import Path

from splitbrain.harness.cli.show_command import stored_results
from splitbrain.harness.cli.stored_verdict import name_needed_code
from splitbrain.harness.errors import SplitbrainError, UsageError
from splitbrain.harness.store.files import is_plain_file, read_plain
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.runs import run_folder
from splitbrain.harness.store.trust import is_own_page, record_page
from splitbrain.harness.words import printable, printable_lines


def open_command(what: str, store: str, allow_code: bool = False) -> int:
    """Print the page's path and open it. Return 0 even if there is no browser."""
    folder = run_folder(Path(store), what)
    results = stored_results(folder, allow_code)
    if not allow_code:
        name_needed_code(folder)
    try:
        page = made_page(folder, results)
    except SplitbrainError:
        from splitbrain.harness.report.text import run_text

        print(printable_lines(run_text(folder, results)), flush=True)
        raise
    print(printable(str(page)))
    if sys.platform == "darwin" or {"DISPLAY", "WAYLAND_DISPLAY"} & os.environ.keys():  # avoids a text browser in this terminal
        webbrowser.open(page.absolute().as_uri())
    return 0


def made_page(folder: Path, results: Results | None = None) -> Path:
    """Return the path of the run's report.html, writing it if it is missing, stale, or was not rendered on this machine.

    A page from elsewhere is not trusted, because it can contain any script.
    """
    from splitbrain.harness.judge.case import read_record
    from splitbrain.harness.report.page.write import NAME, page, write_page
    from splitbrain.harness.store.plan import is_recorded

    results = results or stored_results(folder)
    path, stored = folder / NAME, folder / "results.json"
    if is_plain_file(stored) and is_own_page(read_plain(path)) and path.stat().st_mtime >= stored.stat().st_mtime:
        return path
    try:
        case = read_record(folder)
    except OSError as error:
        raise UsageError(f"{folder} cannot be read: {error.strerror}", way_out="splitbrain show needs only results.json") from error
    if not os.access(folder, os.W_OK):
        return _write_temporary(page(case, results))
    write_page(case, results)
    record_page(read_plain(path), lasting=is_recorded(folder / "plan.toml"))  # reading a foreign run writes nothing outside it
    return path


def _write_temporary(html: str) -> Path:
    """Write the page of a read-only run folder to a temporary file, and return its path."""
    with tempfile.NamedTemporaryFile("wb", prefix="splitbrain-", suffix=".html", delete=False) as file:
        file.write(html.encode(errors="backslashreplace"))
    return Path(file.name)
