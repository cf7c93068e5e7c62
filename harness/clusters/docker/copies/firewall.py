"""Keeps a copy's packets from the Engine's host, which even an internal network can reach, and with it every published port.

The rules name the copy's bridges, so they are in place before any network or container exists. They have no lease: the containers of a
killed run stay confined until `heal` removes them. An empty volume records that there is a table to remove.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from splitbrain.harness.clusters.docker.copies.networks import make_bridge_prefix
from splitbrain.harness.clusters.docker.engine import LABEL, ROLE, RUN, Engine, run_labels
from splitbrain.harness.clusters.docker.helper import TIMED_OUT, HelperResult, run_once
from splitbrain.harness.clusters.docker.images import HOME
from splitbrain.harness.clusters.docker.volumes import find_helper_image
from splitbrain.harness.core.errors import SetupError

FIREWALL_ROLE = "firewall"
# The agent's function also works on hosts whose own sets make nft crash.
NFT_SCRIPT = f"import sys; sys.path.append('{HOME}'); from agent.network.nft import run_nft; run_nft(['-f', '-'], sys.argv[1])"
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


def install_firewall(engine: Engine, copy_id: str) -> None:
    """Let the copy only answer connections from the host. Raise SetupError if that is not possible. Docker's exceptions propagate."""
    record = engine.api.create_volume(f"sb-{copy_id}-{FIREWALL_ROLE}", labels=run_labels(copy_id, 0, FIREWALL_ROLE))
    result = _run_nft(engine, copy_id, RULES.format(table=_name_table(copy_id), bridges=f"{make_bridge_prefix(copy_id)}*"))
    if not result.code:
        return
    if result.code != TIMED_OUT:  # nft changes all or nothing, and a removal would fail for the same reason
        engine.api.remove_volume(record["Name"])
    hint = "use an Engine whose kernel has nftables, or start the project yourself and attach to it: --compose PROJECT"
    raise SetupError(f"the copy cannot be kept from reaching the Engine's host: {_quote_error(result)}", "nothing was started", hint)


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
    result = _run_nft(engine, copy_id, f"add table {table}\ndelete table {table}\n")  # after a reboot there is none
    return _quote_error(result) if result.code else ""


def _name_table(copy_id: str) -> str:
    return f"inet {LABEL}_copy_{copy_id}"


def _run_nft(engine: Engine, copy_id: str, commands: str) -> HelperResult:
    command = ["python3", "-I", "-c", NFT_SCRIPT, commands]
    return run_once(engine, command, run_labels(copy_id, 0, "once"), image=find_helper_image(engine))


def _quote_error(result: HelperResult) -> str:
    last_line = result.err.strip().rpartition("\n")[2]
    return last_line.rpartition("NftError: ")[2] or f"exit code {result.code}"
