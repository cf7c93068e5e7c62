"""What the manual says about each failure, in Markdown. `tools/reference.py` makes docs/reference/failures.md of it.

Links are relative to that page. What concerns one system belongs in its section of docs/systems/index.md.
"""

from __future__ import annotations

from typing import NamedTuple


class Description(NamedTuple):
    """A failure's entry in the manual.

    summary  what happens, for the table of all failures
    details  how it is played and judged, if the summary does not say all; it then gets a section of its own
    limits   what it cannot see
    """

    summary: str
    details: str = ""
    limits: str = ""


APPLY = Description(
    "Only with `--apply FILE`: [that override is applied](../guides/apply-a-fix.md#rehearse-a-change), as by `docker compose up -d`."
)
REPLICA_RESTART = Description("A replica is stopped as by `docker stop`, and started again.")
PRIMARY_STOP = Description("The primary is stopped in the same way, and killed after its `stop_grace_period`.")
PRIMARY_KILL = Description("The primary gets SIGKILL.")
PRIMARY_ISOLATION = Description(
    "The primary is cut off from the other containers, while the clients still reach it. "
    "If it has the only replica, it is cut off from the clients too."
)
PRIMARY_FREEZE = Description(
    "The primary is paused until another node has taken over, and then resumes. It is not played if nothing can take over."
)
CONTROLLER_KILL = Description(
    "The active controller gets SIGKILL, unless it is the primary. Only [Kafka](../systems/index.md#kafka) names one."
)

ODD_MEMBER = Description(
    "Each member that is set up differently from the others is stopped, and after its return killed.",
    details="""
    The row compares the data nodes' images, commands, variables and mounts. A setting whose value no two members share, such as a name or
    an id, makes no difference unless a member lacks it. One member of each set-up is hit, except the commonest set-up and the only
    primary, which other rows hit. Between two steps, the system gets 30 s and one failover time to recover.

    This finds a member that founds a new cluster at every start. `fix.yaml` gives it no restart policy, which would only repeat its crash.
    """,
    limits="It does not compare the content of the members' files.",
)

PRIMARY_CRASH = Description(
    "The primary's process dies, and its [restart policy](#restart-policies) brings it back at once. It needs such a policy.",
    details="""
    The process is killed from the host, since `docker kill` would cancel the policy. The primary is back before any failover, and keeps its
    role. So a server without persistence returns empty, and its replicas copy that. On a running project, the row uses up one retry of
    `on-failure:N`.
    """,
)

NEW_ADDRESS = Description(
    "The primary is stopped, and returns at another IP address, while its peers, managers and proxies keep running.",
    details="""
    Docker gives a starting container the lowest free address, so a deployment can move a server. A placeholder container takes the
    primary's address, refuses connections, and notes who attempts them. The row is invalid if writes do not resume, a node does not rejoin,
    two primaries remain, or a proxy still calls the old address after 75 s. If a failover begins during the few seconds for which the
    primary is away, the row also shows what the returning primary loses.

    The finding names who remembers the address. None of these fixes goes into `fix.yaml`:

    | who remembers it | fix |
    |---|---|
    | HAProxy | a `resolvers` section, and `resolvers NAME` on each server |
    | nginx | `resolver 127.0.0.11 valid=10s`, and the server's name in a variable |
    | ProxySQL | `mysql-monitor_local_dns_cache_ttl=10000`; by default it keeps an address for 5 minutes |
    | anything | `ipv4_address` for each server, on a network with a subnet |

    The row is not played if the primary has an `ipv4_address`, or if a single server has neither a known proxy nor a load through another
    container.
    """,
    limits="""
    A proxy or application that sends nothing during the row is not tested, so name it with `--via` if the load
    [takes another way](../guides/copies.md#proxies-and-poolers). Replicas and coordinators are not moved.
    """,
)

REPLICA_ABSENCE = Description(
    "A replica is stopped until the primary has recycled its log, and started again.",
    details="""
    The primary is made to do at once what time and load would do. No setting is changed, and nothing is dropped that a slot, an archive or
    a setting keeps. The row is invalid if the replica never replicates again, and the verdict quotes its log. If something has held the
    log, the row passes and the verdict names it.
    """,
    limits="""
    It is played only for [PostgreSQL](../systems/index.md#postgresql) and [Redis](../systems/index.md#redis). A longer absence can still
    exceed what a setting keeps.
    """,
)

RESTART_WHILE_AWAY = Description(
    "While the primary is stopped, the proxies restart, and then one container of each other kind.",
    details="""
    Owners restart things because something is down. The row stops the primary, and waits until another node takes writes, if any can. It
    then restarts the proxies, a replica, a coordinator, and each application that uses the store. Containers are of one kind if they are
    set up alike. The new primary restarts only if no replica is left. Where nothing takes over, the proxies restart while a replica is away
    instead. `--max-outage` does not apply to the time for which the node is kept away.

    - A node fails as `erases-data` if a file that the run has put into its data folder is gone, and it does not serve without the primary.
      The fix is to clone only into an empty folder. It gets only a warning if it has copied a peer's data, erases only once the primary is
      back, or the system has no primary.
    - A proxy fails as `stays-down` if the store takes writes, but the proxy exits, or passes no request on for 20 s. HAProxy needs
      `resolvers` and `init-addr last,libc,none`.
    - A service fails as `stays-down` if it is not back once the node is. That is only a cost if no service has a restart policy.
    - The row is valid if writes stop for lack of a majority, a service waits or loops until the node is back, or a job finishes.

    Of these fixes, only a restart policy goes into `fix.yaml`.
    """,
    limits="A script that deletes only certain files is missed, and so is a folder in which the node was not seen to write.",
)

COORDINATOR_DOWN = Description(
    "What chooses the primary is unreachable for longer than its lease: Patroni's etcd, the Sentinels, or Kafka's ZooKeeper.",
    details="""
    All its containers are cut off from the others for one failover time plus 5 s, or until the primary is demoted. Sentinels are paused
    instead, and promote nobody for 30 s afterwards. The row does not apply if a coordinator shares its container with a server.

    Writes that stop are a cost. With `--max-outage`, the failure lasts longer by that limit, so such an outage exceeds it. Lost writes, or
    a system that does not recover, make the row invalid.
    """,
)

PROXY_RESTART = Description(
    "Each [proxy or pooler](../guides/copies.md#proxies-and-poolers) of the store is stopped as by `docker stop`, and started again.",
    details="""
    The row restarts each service through which the store could be read, one after the other, whichever way the load takes. Within
    `ready_timeout`, each must accept a write again, or answer a read if it was read-only. One that does not is `not-recovered`, and the
    finding quotes its log. A typical cause is a pid file that is left because the stop signal never reached the proxy.
    """,
    limits="A proxy that refuses Splitbrain's login is not restarted; give one that both accept, with `-o user` and `-o password`.",
)

CLOCK_STEP = Description(
    "The primary's wall clock jumps ahead, and back.",
    details="""
    The clock goes ahead by the failover time plus 5 s, and back after a third of the failover time. If nothing can take over, the step is
    3 s. The row then waits for the length of the step, since a program that schedules by the wall clock sleeps that long. Monotonic time,
    the other containers and the host keep the true time.

    A failover manager that sleeps lets its lease run out while its server still takes writes. If that loses writes, the fix is synchronous
    replication. Patroni's replicas ask the primary before they take over, so it passes.

    PostgreSQL, MySQL, MariaDB, Redis and MongoDB are asked for their time. If that has not moved, the row is not played. If a process
    cannot be [patched](faults.md#processes-resources-and-clocks), the verdict is also UNKNOWN.
    """,
    limits="""
    It does not show keys or certificates that expire early. Other systems are not asked for their time, so one that reads the clock by a
    raw system call would not notice the step.
    """,
)

DISK_FULL = Description(
    "The primary's disk fills up until the server has met that. Then it is freed, and the server is restarted.",
    details="""
    The row fills the primary's [disks in the copy](../guides/copies.md#the-disks-of-a-copy), and takes no space on the host. PostgreSQL,
    MySQL, MariaDB, Redis, MongoDB, etcd, NATS and S3 stores get requests that need new space. RabbitMQ is asked for its disk alarm, and
    other systems get only the load. Once the server reports that it lacks space, or exits, the disk stays full for 2 s, or until another
    node has had the time to take over.

    Some damage shows only at the next start. So once the system has recovered and the load has ended, the server is restarted before the
    final reads. That counts towards neither the outage nor the recovery. A system that has not recovered is not restarted.

    | what the server does | verdict |
    |---|---|
    | It refuses writes, or exits and is restarted. | valid |
    | It exits, and Docker would not start it again. | a cost, which a restart policy avoids |
    | It exits with acknowledged writes in its memory. | invalid |
    | It does not come back from the restart, or comes back without its writes. | invalid |
    | It stays broken until it is restarted. | invalid; the operator's steps are not in `fix.yaml` |
    """,
    limits="""
    It is not played if the server never notices, as with a large preallocated log. A disk that stays full for longer can use up the
    retries of `on-failure:N`.
    """,
)

HOST_CRASH = Description(
    "Only [with several hosts](../guides/hosts.md): the primary's host loses power with all that runs on it, and later boots.",
    details="""
    The host's servers lose what they have not synced, and its other containers are killed with them. It stays down until another node has
    taken over, if any can. Then [what Docker would start](#restart-policies) is started.

    If the system should fail over, the row also takes a host that has half of the coordinators or more, or all servers, for three failover
    times plus 10 s. That is invalid as `no-failover` unless a node takes over, even if the primary is elsewhere and keeps serving. Where
    the members vote themselves, as in MongoDB, it is invalid if writes stop.
    """,
    limits="""
    The peers see their connections close, whereas a dead host is silent; `host-isolation` covers that. Only the servers' disks lose data.
    Swarm's tasks are not moved meanwhile.
    """,
)

HOST_ISOLATION = Description(
    "Only with several hosts: the same hosts are cut off. Their own containers still reach each other, and the clients reach both sides.",
    details="""
    A primary that is cut off together with a Sentinel or a proxy may keep taking writes that are lost afterwards. A host with a majority
    of the coordinators fails the row only if no primary is left, and writes stop.
    """,
    limits="Swarm would also start a second instance of each task that is not tied to the host. The row does not.",
)

RESCHEDULE = Description(
    "Only in a stack: the primary's task is killed, and returns 15 s later without its local volumes, as on another host.",
    details="""
    Swarm needs about that long, or longer, to replace the task of a lost host. If nothing has taken over by then, the replicas may copy
    the empty primary. The row is not played if the service is [tied to a host](../guides/hosts.md#say-which-services-share-a-host), or if
    its data may be on shared storage. The fix is a constraint, which `fix.yaml` lacks, since only you know which host has the data.
    """,
    limits="After a mere crash, Swarm may move a task within 5 s, before a failover that this row waits for. So that is always a warning.",
)

UPDATE = Description(
    "Only in a stack: the primary's service gets new containers, in the order that its `update_config` gives.",
    details="""
    The tasks are replaced `parallelism` at a time, and keep their named volumes. With `start-first`, the old task is stopped only once
    the new one runs, and has passed its health check if it has one. Two servers then use one data folder, and the fix is `stop-first`.
    If the new one exits meanwhile, as on a lock, the row has no verdict.

    The next tasks follow `delay` after the new ones have first passed their health checks, whether or not they have caught up. After a
    failed check, the update goes no further.
    """,
    limits="The image stays the same, each task stays on its host, and `delay` is cut to 60 s.",
)

REBOOT = Description(
    "All containers are stopped cleanly. Only [what Docker would start](#restart-policies) is started, all at once.",
    details="""
    At a boot, Docker ignores `depends_on` and health checks, and may assign other addresses. Splitbrain starts the other containers only
    when the restart policies have had their chance.
    """,
    limits="""
    It cannot see a daemon that is not enabled at boot, or a disk that is mounted late. An application that stays up without its database
    needs a health check to be noticed.
    """,
)

POWER_CUT = Description(
    "All containers are killed, and the nodes' disks drop what was not synced.",
    details="""
    The other containers are killed right after the nodes. Then [those that Docker would start](#restart-policies) are started, at their old
    addresses. The nodes, and what they depend on, are started in any case, so that their data can be checked.
    """,
    limits="Only the nodes' [disks](../guides/copies.md#the-disks-of-a-copy) lose what was not synced.",
)

RECREATE = Description(
    "`docker compose down`, and then `up`, in another subnet. Only named volumes and bind mounts keep their data.",
    details="""
    Anonymous volumes, an image's `VOLUME`, tmpfs and a container's own files do not survive, even if the copy has put them on a disk.
    One-shot services run again. Whatever `up` leaves down stays down.

    The row is invalid if acknowledged writes are gone. The finding names the data folder, what holds it, and where your volume is mounted
    instead. `fix.yaml` mounts a new named volume there, and [its steps](../guides/apply-a-fix.md#keep-the-data) move the data into it. If
    `down` has already run on your project, an anonymous volume still has the data until it is pruned:
    `docker volume ls -f dangling=true` lists it.

    `down` also removes the networks, and anything that starts meanwhile can take their subnets. So each network gets another subnet, unless
    your file pins one or it is external. A cluster that remembers addresses then fails, and needs an `ipv4_address` for each node. New
    containers also get new host names. If a server's data depends on that name, the finding advises `hostname:`.

    If no node has kept any data, your set-up command and a system file's `setup` run again, so that the loss can be counted. Otherwise they
    do not, and a cluster that has forgotten its set-up is a finding.
    """,
    limits="It keeps the images, so it misses a tag that has moved. It reads only the run's own writes.",
)

RESTART_AFTER_FAILOVER = Description(
    "The primary is stopped until another node has accepted writes. Then come [`down` and `up`](#recreate).",
    details="""
    If the old primary leads again, as when the roles are on the command line, all writes since the failover are lost. Keep the servers' and
    the failover manager's configuration files in volumes. What the failover itself loses also fails the row, but is blamed on the
    replication. `--max-outage` does not apply to the time for which the node is kept away.

    The row is not played if no other node takes writes. If an earlier row has replaced the first primary already, this row and
    `restart-while-away` use that copy and stop that former primary, so they need no further failover.
    """,
)
