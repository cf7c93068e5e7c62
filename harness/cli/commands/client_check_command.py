"""`splitbrain client-check`: tests a client program against a running node, one protocol line at a time.

The contract is defined in `contract.py` of the `program` target. The exit code is 0 if the program follows it, otherwise 1.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.cli.client_option import read_client_option
from splitbrain.harness.cli.options import parse_key_values
from splitbrain.harness.cli.system_files import check_origin
from splitbrain.harness.clusters.survey.admission import CONSENT_HINT, NOTHING_WRITTEN, is_agreed, print_notices
from splitbrain.harness.clusters.survey.client_site import site_at_addresses
from splitbrain.harness.core.decisions.system_files import has_step_load, has_toml_suffix
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target


def client_check_command(program: str, address: str, settings: list[str], confirmed: bool) -> int:
    """Ask for consent, run the contract's steps, print the outcome of each, and return the exit code."""
    host, _, port = address.rpartition(":")
    if not host or not port.isdigit():
        raise UsageError(f"{address!r} is not a valid node address", way_out="use HOST:PORT, such as 127.0.0.1:6379")
    site_at_addresses([address], {})  # called only to validate the address
    target = _make_client_target(program, int(port), parse_key_values(settings, "-o"))
    print_notices([f"this check writes to {address} through your program, and leaves data whose names begin with splitbrain-check-"])
    if not confirmed and not is_agreed(f"{address} may be a production system. Continue?"):
        raise UsageError(f"{address} may be a production system, and this was not confirmed", NOTHING_WRITTEN, CONSENT_HINT)
    return asyncio.run(_run_contract(target.client_class(), address))


def _make_client_target(program: str, port: int, options: Mapping[str, Any]) -> Target:
    """Return the target of a client program, or of the system file that names one."""
    if not has_toml_suffix(program):
        return make_target(Plan("program", target_options={**options, **read_client_option(program), "port": port}))
    check_origin(program, allow_code=False)
    target = make_target(Plan(program, target_options=dict(options)))
    if has_step_load(target):
        raise UsageError(f"{escape_line(program)} has no `client`", way_out="`splitbrain run` tries each of its steps before the load")
    return target


async def _run_contract(client: type, address: str) -> int:
    failures = warnings = 0
    async for step, problem, warning in find("contracts", "client")(client, address):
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
