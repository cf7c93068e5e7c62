"""Kills rocksdict while it opens a database, after it has emptied rocksdict-config.json. Needs rocksdict and strace.

python killed.py            the database cannot be opened again
python killed.py control    after a kill when the file has been written, it can
"""

import subprocess
import sys
import tempfile

from rocksdict import Rdict

with tempfile.TemporaryDirectory() as folder:
    database = Rdict(folder)
    database["key"] = "committed"
    database.close()
    kill = "inject=close:signal=KILL:when=2" if "control" in sys.argv else "inject=write:signal=KILL"
    strace = ["strace", "-o", "/dev/null", "-e", kill, "-P", f"{folder}/rocksdict-config.json"]
    print(
        "exit code",
        subprocess.run([*strace, sys.executable, "-c", f"import rocksdict; rocksdict.Rdict({folder!r})"], check=False).returncode,
    )
    try:
        print(Rdict(folder)["key"])
    except Exception as error:
        print(repr(error))
