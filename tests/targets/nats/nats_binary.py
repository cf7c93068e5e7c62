"""Locates the NATS server program."""

import shutil
import sys
from pathlib import Path

PROGRAM = shutil.which("nats-server", path=f"{Path(sys.executable).parent}:/usr/sbin:/usr/bin")
