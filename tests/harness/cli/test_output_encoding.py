"""An output that cannot encode a character changes neither the exit code nor the data."""

import json
import os
import subprocess
import sys

ROWS = ["0,invoke,write,Köln😀", "0,ok,write,Köln😀", "0,invoke,write,Graz", "0,ok,write,Graz", "1,invoke,read,", "1,ok,read,Köln😀"]


def test_a_character_that_the_output_lacks_is_escaped(tmp_path):
    path = tmp_path / "history.csv"
    path.write_text("\n".join(["process,type,f,value", *ROWS, ""]), "utf-8")
    command = [sys.executable, "-P", "-m", "splitbrain", "check", path]

    done = subprocess.run(command, env=os.environ | {"PYTHONIOENCODING": "ascii"}, capture_output=True, timeout=60)

    assert done.returncode == 1
    assert json.dumps("Köln😀").strip('"') in done.stdout.decode("ascii")
