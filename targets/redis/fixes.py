"""The settings with which Redis loses writes: its persistence, and replication that clients do not wait for.

https://redis.io/docs/latest/operate/oss_and_stack/management/persistence/
https://redis.io/docs/latest/operate/oss_and_stack/management/replication/
"""

from __future__ import annotations

from collections import Counter

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Change, Risk
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.redis import topology

SYNC_EVERY_WRITE = ("persistence=aof-always",)
SYNC_COST = "each write waits for the disk, and Redis exits if the disk is full"
WAIT_TIMEOUT_MS = 1000
# https://github.com/redis/redis/issues/5177
DAMAGED_END = "a real one can also damage the file's end, and Redis then starts only after redis-check-aof --fix"
NO_APPEND_ONLY_FILE = Risk(
    ("crash",),
    "appendonly is no, so a primary restarts with at most its last snapshot, which any replicas then copy",
    # A server that is restarted with a changed file ignores its snapshot, and starts empty. So does one that is killed during that rewrite.
    "Set appendonly yes, first by CONFIG SET and, once its rewrite has finished, in the configuration: with appendfsync everysec, "
    "a power cut still loses about a second of writes, and with appendfsync always, none",
    SYNC_EVERY_WRITE,
    f"with always, {SYNC_COST}",
    Change("redis", ("appendonly=yes", "appendfsync=always")),
    saved_line=r"\d:[MS] .* DB saved on disk",  # by the server itself, as at a shutdown; a background save has the role C
)
NO_SYNC_DURING_SAVE = Risk(
    ("power-cut",),
    "no-appendfsync-on-rewrite is yes, so nothing is synced during a save or a rewrite, whatever appendfsync says",
    "Set no-appendfsync-on-rewrite no",
    cost="writes may stall while a save keeps the disk busy",
    change=Change("redis", ("no-appendfsync-on-rewrite=no",)),
)
# After a short write, Redis truncates the file but keeps its position, and a rewrite opens the file without O_APPEND.
# With appendfsync always, it exits instead of writing again.
FIRST_VERSION_WITH_GAPS = 7
GAP_AFTER_FULL_DISK = Risk(
    ("full-disk",),
    "a full disk can leave a gap in the append-only file, which Redis notices only at its next start, and then refuses to start",
    "Set appendfsync always; until then, run BGREWRITEAOF after a disk was full, before any restart",
    SYNC_EVERY_WRITE,
    SYNC_COST,
    Change("redis", ("appendfsync=always",)),
)
REPLICA_READS = Risk(
    ("replica-read",),
    "clients read from replicas, which lag behind",
    "Read from the primary",
    ("reads=primary",),
    cost="the primary serves all reads, and they stop during a failover",
)


async def read_server_risks(access: Access) -> list[Risk]:
    """Return the risks in this server's persistence."""
    risks = [NO_SYNC_DURING_SAVE] if await _read_if_allowed(access, "no-appendfsync-on-rewrite") == "yes" else []
    # Many users may run INFO, but not CONFIG.
    if (await topology.read_info(access, "persistence")).get("aof_enabled") == "0":
        return [NO_APPEND_ONLY_FILE, *risks]
    _, policy = await topology.ask(access, "CONFIG", "GET", "appendfsync")
    if policy == "always":
        return risks
    version = (await topology.read_info(access, "server"))["redis_version"]
    if int(version.partition(".")[0]) >= FIRST_VERSION_WITH_GAPS:
        risks.append(GAP_AFTER_FULL_DISK)
    says = f"appendfsync is {policy}, so a power cut loses the writes since the last sync; {DAMAGED_END}"
    change = Change("redis", ("appendfsync=always",))
    return [Risk(("power-cut",), says, "Set appendfsync always", SYNC_EVERY_WRITE, SYNC_COST, change), *risks]


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risks in how many replicas clients wait for, and in where they read."""
    risks = [REPLICA_READS] if access.options["reads"] == "own" else []
    awaited = access.options["wait"]
    replicas, fewest = await _count_replicas(access)
    if awaited >= replicas:
        return risks
    if awaited:
        says = f"clients wait for {awaited} of {replicas} replicas, so a failover may promote one that is behind"
    else:
        says = f"replication is asynchronous, so a failover may promote a replica that is behind; {await _describe_bound(access)}"
    # Any replica may be promoted, so a write must be on all of them.
    action = (
        f"Have clients follow each write with WAIT {replicas} {WAIT_TIMEOUT_MS} and check that it returns {replicas}, "
        "which makes a loss rare but not impossible"
    )
    cost = (
        "each write waits for every replica; while one is down, or after a failover until the old primary is back, "
        "writes take effect but are not confirmed"
    )
    options = (f"wait={replicas}",) if replicas == fewest else ()  # the option applies to every shard
    return [*risks, Risk(("failover",), says, action, options, cost)]


async def _count_replicas(access: Access) -> tuple[int, int]:
    """Return how many replicas this node's shard has, and how many the shard with the fewest has."""
    if access.options["topology"] != "cluster":
        replicas = len(serving_nodes(access.site)) - 1
        return replicas, replicas
    sizes: Counter[str] = Counter()
    own_shard = ""
    for line in str(await topology.ask(access, "CLUSTER", "NODES")).splitlines():
        node_id, _, flags, primary_id, *_ = line.split()
        shard = node_id if primary_id == "-" else primary_id
        if "fail" not in flags.split(","):
            sizes[shard] += 1
        if "myself" in flags:
            own_shard = shard
    return sizes[own_shard] - 1, min(sizes.values()) - 1


async def _describe_bound(access: Access) -> str:
    """Name the setting that stops an isolated primary, with its value if this user may read it."""
    name = "cluster-node-timeout" if access.options["topology"] == "cluster" else "min-replicas-to-write"
    value = await _read_if_allowed(access, name)
    if name == "min-replicas-to-write" and value == "0":
        return f"raising {name} from 0 to 1 limits the loss, but cannot prevent it"
    current = f" (now {value})" if value else ""
    return f"{name}{current} can only limit the loss"


async def _read_if_allowed(access: Access, name: str) -> str:
    """Return a setting, or "" if the server lacks it or this user may not read it."""
    try:
        reply = await topology.ask(access, "CONFIG", "GET", name)
    except Definite:
        return ""
    return str(reply[1]) if reply else ""
