"""Small stores, and the command that sweeps their crash points."""

import json
from pathlib import Path

from tests.harness.runs import splitbrain

EXAMPLES = Path(__file__).parents[4] / "examples" / "crashes"

IN_PLACE = """
from pathlib import Path
class Store:
    survives = "kill"
    def __init__(self, folder):
        self.folder = Path(folder)
    def put(self, key, value):
        (self.folder / key).write_text(value)
    def get(self, key):
        return (self.folder / key).read_text() or None if (self.folder / key).exists() else None
"""

RENAMING = IN_PLACE.replace(
    "(self.folder / key).write_text(value)", "(new := self.folder / 'new').write_text(value); new.rename(self.folder / key)"
)

# A log that ignores failed writes, and whose `rewrite` is not atomic.
LOG = """
import contextlib, os
class Store:
    survives = "{survives}"
    def __init__(self, folder):
        self.path = folder + "/log"
        self.fd = os.open(self.path, os.O_CREAT | os.O_WRONLY | os.O_APPEND)
        os.fsync(os.open(folder, os.O_RDONLY))
        was_busy = os.path.exists(self.path + ".busy")
        {opening}
    def append(self, value):
        open(self.path + ".busy", "w").close()
        with contextlib.suppress(OSError):
            os.write(self.fd, value.encode() + b"\\n")
        os.fsync(self.fd)
        os.unlink(self.path + ".busy")
    def values(self):
        return open(self.path).read().split("\\n")[:-1]
    def compact(self):
        {compaction}
    def rewrite(self):
        text = open(self.path, "rb").read()
        os.ftruncate(self.fd, 0)
        os.write(self.fd, text)
"""


def make_log(survives="kill", opening="pass", compaction="pass"):
    return LOG.format(survives=survives, opening=opening, compaction=compaction)


def list_arguments(folder, store, *options):
    if "\n" in store:
        (folder / "store.py").write_text(store)
        store = folder / "store.py"
    return ["search", "embedded", "-o", f"store={store}", "--crash-points", "--seed", 1, "--store", folder / "runs", *options]


def sweep(folder, store, *options):
    done = splitbrain(*list_arguments(folder, store, "--json", *options), timeout=280)
    result = json.loads(done.stdout)
    assert done.returncode == {True: 0, False: 1, "unknown": 2}[result["valid"]]
    return result
