"""`splitbrain client-check`: tests a client program against a running node, one protocol line at a time.

The contract is defined in `contract.py` of the `program` target. The exit code is 0 if the program follows it, otherwise 1.
"""

from __future__ import annotations

import asyncio
import os

from splitbrain.harness.clusters.survey.admission import CONSENT_HINT, NOTHING_WRITTEN, is_agreed, print_notices
from splitbrain.harness.clusters.survey.client_site import site_at_addresses
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.util.formatting import format_count


def client_check_command(program: str, address: str, confirmed: bool) -> int:
    """Ask for consent, run the contract's steps, print the outcome of each, and return the exit code."""
    host, _, port = address.rpartition(":")
    if not host or not port.isdigit():
        raise UsageError(f"{address!r} is not a valid node address", way_out="use HOST:PORT, such as 127.0.0.1:6379")
    site_at_addresses([address], {})  # called only to validate the address
    print_notices([f"this check writes to {address} through your program, and leaves data whose names begin with splitbrain-check-"])
    if not confirmed and not is_agreed(f"{address} may be a production system. Continue?"):
        raise UsageError(f"{address} may be a production system, and this was not confirmed", NOTHING_WRITTEN, CONSENT_HINT)
    return asyncio.run(_run_contract(os.path.abspath(program), address))


async def _run_contract(program: str, address: str) -> int:
    failures = warnings = 0
    async for step, problem, warning in find("contracts", "client")(program, address):
        if problem:
            failures += 1
            print(f"WRONG  {step}: {problem}", flush=True)
        elif warning:
            warnings += 1
            print(f"warn   {step}: {warning}", flush=True)
        else:
            print(f"ok     {step}", flush=True)
    if failures:
        print(f"{format_count(failures, 'check')} failed")
        return 1
    print(f"no check failed, but {warnings} gave a warning" if warnings else "the client follows the protocol")
    return 0
