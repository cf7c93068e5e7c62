"""Keeps a copy's packets from the Engine's host, which even an internal network can reach, and with it every published port.

The rules name the copy's bridges, so they are in place before any of the user's containers exists. They have no lease: the containers of a
killed run stay confined until `heal` removes them. An empty volume records that there is a table to remove.

A reboot erases the rules, and Docker would then start the containers without them. So each container takes its /dev/null from a link that
is created after the rules, and that a reboot erases too. Without it, the Engine refuses to start the container.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.engine.engine import LABEL, ROLE, RUN, Engine, run_labels
from splitbrain.harness.clusters.docker.engine.helper import HelperResult, run_once
from splitbrain.harness.clusters.docker.engine.images import HOME
from splitbrain.harness.clusters.docker.engine.volumes import find_helper_image
from splitbrain.harness.core.errors import SetupError

FIREWALL_ROLE = "firewall"
TABLE_PREFIX = f"{LABEL}_copy_"
# The agent's function also works on hosts whose own sets make nft crash.
NFT_SCRIPT = f"import sys; sys.path.append('{HOME}'); from agent.network.nft import run_nft; run_nft(['-f', '-'], sys.argv[1])"
LINK_SCRIPT = f"import sys; sys.path.append('{HOME}'); from agent.boot_links import create_link; print(create_link(*sys.argv[1:]))"
UNLINK_SCRIPT = f"import sys; sys.path.append('{HOME}'); from agent.boot_links import remove_links; remove_links(*sys.argv[1:])"
NULL_DEVICE = "/dev/null"
NFT_FAILED = 3
RULES = """
table {table} {{
    chain input {{
        type filter hook input priority -10;
        iifname != "{bridges}" accept
        ct direction reply accept
        icmpv6 type nd-neighbor-solicit accept
        icmpv6 type nd-neighbor-advert accept
        drop
    }}
    chain forward {{
        type filter hook forward priority -10;
        iifname "{bridges}" oifname != "{bridges}" drop
        oifname "{bridges}" iifname != "{bridges}" drop
    }}
}}
"""


def install_firewall(engine: Engine, copy_id: str) -> str:
    """Let the copy only answer connections from the host. Raise SetupError if that is not possible. Docker's exceptions propagate.

    Return the *guard*: the entry of `devices` with which a container starts only while the rules exist.
    """
    record = engine.api.create_volume(f"sb-{copy_id}-{FIREWALL_ROLE}", labels=run_labels(copy_id, 0, FIREWALL_ROLE))
    add_rules = _quote_call(NFT_SCRIPT, RULES.format(table=_name_table(copy_id), bridges=f"{make_bridge_prefix(copy_id)}*"))
    add_link = _quote_call(LINK_SCRIPT, copy_id, FIREWALL_ROLE, NULL_DEVICE)
    result = _run_shell(engine, copy_id, f"{add_rules} || exit {NFT_FAILED}; {add_link}")
    if not result.code:
        return f"{result.out.strip()}:{NULL_DEVICE}:rwm"
    if result.code == NFT_FAILED:  # nft changes all or nothing, and a removal would fail for the same reason
        engine.api.remove_volume(record["Name"])
    hint = "use an Engine whose kernel has nftables, or start the project yourself and attach to it: --compose PROJECT"
    raise SetupError(f"the copy cannot be kept from reaching the Engine's host: {_quote_error(result)}", "nothing was started", hint)


def guard_services(model: Model, guard: str) -> None:
    """Let no service start without the firewall. One that had devices of its own has been left out."""
    for service in model["services"].values():
        service["devices"] = [guard]


def is_firewall_record(volume: Mapping[str, Any]) -> bool:
    """Return True if the volume stands for a copy's table."""
    return (volume["Labels"] or {}).get(ROLE) == FIREWALL_ROLE


def remove_firewall(engine: Engine, copy_id: str) -> str:
    """Remove the table of a copy that has no networks any more. Return why it stays, or ""."""
    if engine.api.networks(filters={"label": [f"{RUN}={copy_id}"]}):
        return "it still confines a network"
    if not find_helper_image(engine):
        return "the fault agent's image is missing (splitbrain prepare builds it)"
    table = _name_table(copy_id)
    remove_rules = _quote_call(NFT_SCRIPT, f"add table {table}\ndelete table {table}\n")  # after a reboot there is none
    result = _run_shell(engine, copy_id, f"{_quote_call(UNLINK_SCRIPT, copy_id, FIREWALL_ROLE)}; {remove_rules}")
    return _quote_error(result) if result.code else ""


def _name_table(copy_id: str) -> str:
    return f"inet {TABLE_PREFIX}{copy_id}"


def _quote_call(script: str, *arguments: str) -> str:
    return shlex.join(["python3", "-I", "-c", script, *arguments])


def _run_shell(engine: Engine, copy_id: str, commands: str) -> HelperResult:
    return run_once(engine, ["sh", "-c", commands], run_labels(copy_id, 0, "once"), image=find_helper_image(engine))


def _quote_error(result: HelperResult) -> str:
    last_line = result.err.strip().rpartition("\n")[2]
    return last_line.rpartition("NftError: ")[2] or f"exit code {result.code}"


def make_bridge_prefix(copy_id: str) -> str:
    """Return how the names of a copy's bridges begin. The firewall knows them by it, before they exist."""
    return f"sbc{copy_id}-"
