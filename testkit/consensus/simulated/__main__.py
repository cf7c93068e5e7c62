"""python -m testkit.consensus.simulated run SERVER BUG --seed N --store FOLDER [OPTION]...

Makes one run with these options of `splitbrain run`, and prints what that command does.
"""

import argparse
import sys
from pathlib import Path

from testkit.consensus.simulated.running import run

parser = argparse.ArgumentParser(usage=__doc__, allow_abbrev=False)
parser.add_argument("command", choices=["run"])
parser.add_argument("server")
parser.add_argument("bug")
parser.add_argument("--seed", type=int, default=1)
parser.add_argument("--store", type=Path, required=True)
options, words = parser.parse_known_args()
finished = run(options.store, options.server, options.bug, *words, seed=options.seed)
print(finished.printed, end="")
sys.exit(finished.exit_code)
