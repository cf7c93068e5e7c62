"""Support for an etcd that is already running: detection, the preflight check, and removal of a run's keys.

Users have etcd in their compose projects, alone or beside the system that it coordinates, and should not have to describe it. Its settings
are read from flags and the equivalent ETCD_… variables. The status and count requests used here change nothing.

A run never compacts an attached etcd: that would discard the history of the owner's keys too, and cancel watchers that lag.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.consequences import FAILOVER_CAUSES, Consequence
from splitbrain.harness.core.protocols.containers import DEFAULT_FAULTS, Container, Instance, OfferedLogin, Survey, find_option_value
from splitbrain.harness.core.protocols.site import Access, Node, Site
from splitbrain.harness.core.settings.urls import is_by_url
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.targets.database import display_name, display_names
from splitbrain.targets.etcd.client import CLIENT_PORT, QUOTA_METRIC, EtcdClient, encode_key
from splitbrain.targets.etcd.quota import MIB, is_nearly_full
from splitbrain.targets.etcd.standing_risks import COMPACTED_METRIC, read_compaction_setting
from splitbrain.targets.logins import NO_LOGIN, offer_logins
from splitbrain.targets.membership import list_absent_members
from splitbrain.targets.preflight_errors import NOTHING_TOUCHED, AccessError, diagnose_no_answer

QUERY_TIMEOUT_S = 3.0
MAX_LEASES_INSPECTED = 50
WARN_BELOW_BYTES = 256 * MIB
KUBERNETES_PREFIXES = ("/registry/namespaces/", "compact_rev_key")  # its API server writes the second whatever --etcd-prefix is
WATCHERS_METRIC = "etcd_debugging_mvcc_watcher_total"
LOGIN_HINT = "export ETCD_PASSWORD=…; add -o user=root -o password=env:ETCD_PASSWORD"
SPACE_HINT = "raise --quota-backend-bytes, or free space with etcdctl compact and etcdctl defrag"


class _Member(NamedTuple):
    """A member's status and metrics, the number of its keys, and whether Kubernetes keeps its state there."""

    status: Mapping[str, Any]
    metrics: Mapping[str, int]
    keys: int
    serves_kubernetes: bool

    @property
    def quota(self) -> int:
        """Its quota in bytes; 0 if that is unknown."""
        return self.metrics.get(QUOTA_METRIC, 0)

    @property
    def free(self) -> int:
        return self.quota - int(self.status.get("dbSize", 0))

    @property
    def nearly_full(self) -> bool:
        return is_nearly_full(self.quota, self.status)

    @property
    def alarm(self) -> str:
        return next((str(text).strip() for text in self.status.get("errors", ()) if "alarm" in text), "")


def detect_etcd(container: Container) -> Instance | None:
    """Return the etcd member that runs in the container, or None."""
    argv = container.process("etcd")
    if argv is None:
        return None
    words = [*argv, *container.words()]
    urls = find_option_value(words, "--listen-client-urls", "-listen-client-urls") or container.env.get("ETCD_LISTEN_CLIENT_URLS", "")
    client_urls = [urlsplit(url.strip()) for url in urls.split(",") if url.strip().startswith("http")]
    # Prefer a URL without TLS, which needs no certificate.
    client_url = next((url for url in client_urls if url.scheme == "http"), client_urls[0] if client_urls else None)
    port = client_url.port if client_url is not None else None
    options: dict[str, Any] = {}
    if client_url is not None and client_url.scheme == "https":
        options["tls"] = True
    if _skips_fsync(argv, container.env):
        options["unsafe_no_fsync"] = True
    logins = []
    if password := container.env.get("ETCD_ROOT_PASSWORD"):  # Bitnami's variable, which other images ignore
        logins = [OfferedLogin({"user": "root", "password": password}), NO_LOGIN]
    member = Instance("etcd", ports={"client": port or CLIENT_PORT}, options=options, settings=read_compaction_setting(container, argv))
    return offer_logins(member, logins)


def _skips_fsync(argv: Sequence[str], env: Mapping[str, str]) -> bool:
    """Return whether --unsafe-no-fsync is on. As a boolean flag of Go, it takes a value only after `=`."""
    value = env.get("ETCD_UNSAFE_NO_FSYNC", "")
    for word in argv:
        name, _, given = word.partition("=")
        if name in ("--unsafe-no-fsync", "-unsafe-no-fsync"):
            value = given or "true"
    return value.lower() in ("1", "t", "true")


async def inspect_etcd(site: Site, options: Mapping[str, Any]) -> Survey:
    """Query all members. Raise UsageError for several clusters or a refused login, and SetupError if a member does not answer."""
    members = await asyncio.gather(*(_inspect_member(node, site, options) for node in site.nodes))
    statuses = {node.name: member.status for node, member in zip(site.nodes, members, strict=True)}
    if len({status["header"]["cluster_id"] for status in statuses.values()}) > 1:
        names = display_names(site.nodes)
        raise UsageError(f"{names} belong to different clusters", "nothing was touched", "select one with --service")
    leaderless = [display_name(node) for node in site.nodes if not int(statuses[node.name].get("leader", 0))]
    key_count = max(member.keys for member in members)
    harms: dict[str, str] = {Consequence.SKEWS_CLOCK: ""}  # leases expire by the monotonic clock
    if key_count and not leaderless and not is_by_url(options) and await _may_have_leased_keys(site, options):
        harms |= dict.fromkeys(FAILOVER_CAUSES, "keys with a lease are deleted if their owner's member cannot renew it in time")
    report = Survey(
        roles={name: "primary" if each["header"]["member_id"] == each.get("leader") else "replica" for name, each in statuses.items()},
        versions={name: str(status["version"]) for name, status in statuses.items()},
        holds=format_count(key_count, "key") if key_count else "",
        trouble=f"{', '.join(leaderless)} has no leader" if leaderless else "",
        faults=DEFAULT_FAULTS,
        endangered_by=harms,
        absent_members=() if is_by_url(options) else await _find_absent_members(site, options),
    )
    if any(member.serves_kubernetes for member in members):
        message = "it holds the state of a Kubernetes cluster, whose control plane would suffer a run's load and faults"
        return report._replace(
            unsafe=message,
            safe_on_copy=True,
            way_out="test a copy (etcdctl snapshot restore) after deleting /registry/ and compact_rev_key",
        )
    return _add_quota(_add_reach(report, members), {display_name(node): member for node, member in zip(site.nodes, members, strict=True)})


async def delete_run_keys(site: Site, options: Mapping[str, Any], prefix: str) -> int:
    """Delete all keys with this prefix through the first member that answers, and return how many there were."""
    errors: list[str] = []
    for node in site.nodes:
        client = EtcdClient(Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)))
        try:
            await client.open()
            return await client.remove_prefix(prefix)
        except (OSError, Definite, Indefinite) as error:
            errors.append(f"{display_name(node)}: {str(error) or name_error(error)}")
        finally:
            client.close()
    raise Indefinite("; ".join(errors))


async def _find_absent_members(site: Site, options: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the members that are not among the nodes, also those that have never started; () if the list is refused."""
    client = EtcdClient(Access(site.nodes[0], site, options, scale_limit(QUERY_TIMEOUT_S)))
    try:
        await client.open()
        members = (await client.call("cluster/member/list", {})).get("members", [])
    except (Definite, Indefinite, OSError):
        return ()
    finally:
        client.close()
    return list_absent_members([url for member in members for url in member.get("peerURLs", [])[:1]], site.nodes)


async def _may_have_leased_keys(site: Site, options: Mapping[str, Any]) -> bool:
    """Return True unless all leases are shown to have no keys, like those that an earlier run has left."""
    client = EtcdClient(Access(site.nodes[0], site, options, scale_limit(QUERY_TIMEOUT_S)))
    try:
        await client.open()
        leases = (await client.call("lease/leases", {})).get("leases", [])
        for lease in leases[:MAX_LEASES_INSPECTED]:
            if (await client.call("lease/timetolive", {"ID": lease["ID"], "keys": True})).get("keys"):
                return True
        return len(leases) > MAX_LEASES_INSPECTED
    except (Definite, Indefinite, OSError):
        return True
    finally:
        client.close()


async def check_login(access: Access, port: str) -> None:
    """Raise AccessError unless this user may log in and write."""
    await _inspect_member(access.node, access.site, access.options)


async def _inspect_member(node: Node, site: Site, options: Mapping[str, Any]) -> _Member:
    """Read a member's status, key count and quota, and check that the user may write."""
    access, node_name = Access(node, site, options, scale_limit(QUERY_TIMEOUT_S)), display_name(node)
    client = EtcdClient(access)
    try:
        await client.open()
        if (status := await client.status()).get("isLearner"):
            raise Definite("it is a learner")
        serves_kubernetes = any([await client.count(prefix) for prefix in KUBERNETES_PREFIXES])
        member = _Member(status, await client.read_metrics(), await client.count(), serves_kubernetes)
        if member.alarm or member.nearly_full:  # older versions raise the alarm for any transaction
            return member
        try:
            key, has_leader = site.run_id or "splitbrain", int(member.status.get("leader", 0))
            if has_leader and not options.get("user"):  # without authentication there are no permissions; this read needs a quorum
                await client.call("kv/range", {"key": encode_key(key), "count_only": True})
            elif has_leader and not await client.may_write(key):
                raise AccessError(f"this user may not write on {node_name}", NOTHING_TOUCHED, LOGIN_HINT)
        except Indefinite:  # it may just have lost its quorum; if so, its status says so by now
            member = member._replace(status=await client.status())
            if int(member.status.get("leader", 0)):
                raise
        return member
    except (Definite, Indefinite, OSError) as error:
        if "learner" in str(error):
            hint = "promote it (etcdctl member promote), or select the voting members with --service"
            raise AccessError(f"{node_name} is a learner, which accepts no writes", NOTHING_TOUCHED, hint) from error
        if "permission denied" in str(error):
            raise AccessError(f"this user may not read the status or all keys of {node_name}", NOTHING_TOUCHED, LOGIN_HINT) from error
        if "CommonName" in str(error):
            message = f"{node_name} has authentication enabled, so its JSON gateway rejects a client certificate with a common name (CN)"
            raise AccessError(
                message, NOTHING_TOUCHED, f"pass a certificate without a CN: -o cert=FILE -o key=FILE; {LOGIN_HINT}"
            ) from error
        if "authentication is not enabled" in str(error):
            raise AccessError(
                f"{node_name} does not have authentication enabled", NOTHING_TOUCHED, "omit -o user and -o password"
            ) from error
        if any(word in str(error) for word in ("etcdserver: auth", "auth token", "user name")):
            raise AccessError(f"{node_name} rejects the login: {error}", NOTHING_TOUCHED, LOGIN_HINT) from error
        raise await diagnose_no_answer(access, node.port("client", CLIENT_PORT), error) from error
    finally:
        client.close()


def _add_reach(report: Survey, members: Sequence[_Member]) -> Survey:
    """Return the survey with what the members' metrics say about history and watchers."""
    reaches, hidden = [], []
    if all(member.metrics.get(COMPACTED_METRIC, 1) <= 0 for member in members):
        reaches.append("it has never been compacted: a run's revisions stay in its history, and count against its quota, until it is")
    if not all(member.quota for member in members):
        hidden.append("its quota and watchers are unknown, since /metrics is not served on the client port: a run cannot avoid filling it")
    if count := sum(member.metrics.get(WATCHERS_METRIC, 0) for member in members):
        hidden.append(
            f"it has {format_count(count, 'watcher')} and does not show their keys: one on all keys, as of a mirror, gets a run's"
        )
    return report._replace(reaches=tuple(reaches), hidden=tuple(hidden))


def _add_quota(report: Survey, members: Mapping[str, _Member]) -> Survey:
    """Return the survey with the consequences of alarms and quotas added. `members` is keyed by container name."""
    if alarm := next((member.alarm for member in members.values() if member.alarm), ""):
        hint = f"{SPACE_HINT}; then: etcdctl alarm disarm" if "NOSPACE" in alarm else ""
        return report._replace(trouble=f"it refuses writes because of an alarm: {alarm}", way_out=hint)
    limited = [name for name, member in members.items() if member.quota]
    if not limited:
        return report
    name = min(limited, key=lambda each: members[each].free)
    member = members[name]
    message = (
        f"{name} has {max(member.free, 0) / MIB:.1f} of {member.quota / MIB:.1f} MiB left (quota-backend-bytes): once that is used "
        "up, the cluster refuses all writes until its alarm is disarmed, so a run stops writing before"
    )
    if member.nearly_full:
        return report._replace(unsafe=message, way_out=SPACE_HINT)
    return report._replace(warnings=(message,)) if member.free < WARN_BELOW_BYTES else report
