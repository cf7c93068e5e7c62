"""Writes 50 times a second, and prints each outage with the acknowledged writes that are missing after it."""

import itertools
import time
from collections.abc import Callable

PAUSE_S, MIN_OUTAGE_S = 0.02, 0.7


def watch(write: Callable[[int], None], read_all: Callable[[], set[int]]) -> None:
    """Run for ever. A write that raises is not acknowledged, and is not repeated."""
    acknowledged: set[int] = set()
    last_success = 0.0
    for number in itertools.count():
        time.sleep(PAUSE_S)
        try:
            write(number)
            down_s = time.time() - last_success
            if last_success and down_s > MIN_OUTAGE_S:
                lost = acknowledged - read_all()
                print(f"OUTAGE at {time.strftime('%T', time.gmtime(last_success))}: down {down_s:.1f} s, lost {len(lost)}", flush=True)
                acknowledged -= lost
        except Exception:  # each driver has errors of its own
            continue
        acknowledged.add(number)
        last_success = time.time()
