"""Implements `splitbrain heal` and `splitbrain doctor` for the ssh hosts that the user names.

`sweep.py` removes leftovers, and the fault agent's probes show what works on a host. Both are copied into a temporary directory there.
"""

from __future__ import annotations

import contextlib
import json
import secrets
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from splitbrain.harness.clusters.install import volumes
from splitbrain.harness.clusters.ssh import facts as facts_of
from splitbrain.harness.clusters.ssh.connection import Connection
from splitbrain.harness.clusters.ssh.files import SftpSession, agent_archive, read_module_source
from splitbrain.harness.clusters.ssh.hosts import Host, parse_hosts
from splitbrain.harness.core.errors import SetupError, SplitbrainError, format_error
from splitbrain.harness.core.protocols.cluster import Completed, Diagnosis, Say, Ssh

SWEEP_TIMEOUT_S = 120.0
PROBE_TIMEOUT_S = 30.0
MAX_CONCURRENT_HOSTS = 16


def heal_hosts(ssh: Ssh, everyone: bool, say: Say) -> tuple[int, int]:
    """Remove the leftovers of dead runs on these hosts, or with `everyone` of all runs. Return the counts (removed, failed).

    Each live run that is skipped is named.
    """
    removed = failed = 0
    hosts = parse_hosts(ssh.hosts)
    with ThreadPoolExecutor(MAX_CONCURRENT_HOSTS) as pool:
        answers = pool.map(lambda host: _heal(host, ssh, everyone), hosts)
        for host, (removed_messages, failure_messages, live_runs) in zip(hosts, answers, strict=True):
            for run in live_runs:
                say(f"ssh, {host}: kept run {run}, which is still running there; --all ends it too")
            for message in removed_messages:
                say(f"ssh, {host}: {message}")
            for message in failure_messages:
                say(format_error(f"ssh, {host}: {message}"))
            removed, failed = removed + len(removed_messages), failed + len(failure_messages)
    return removed, failed


def _heal(host: Host, ssh: Ssh, everyone: bool) -> tuple[list[str], list[str], list[str]]:
    """Return what was removed, what failed, and the ids of the live runs that were skipped."""
    try:
        with _open_session(host, ssh) as session:
            done = session.run("sweep.py", f"{session.directory}/agent.zip", *(["all"] if everyone else []), limit_s=SWEEP_TIMEOUT_S)
    except SplitbrainError as error:
        return [], [f"not checked: {error.seen}" + (f"\nhint: {error.way_out}" if error.way_out else "")], []
    try:
        answer = json.loads(done.stdout)
    except ValueError:
        return [], [f"the search for leftovers failed: {(done.stderr or done.stdout).strip()[-200:]}"], []
    return answer["removed"], answer["left"], answer["living"]


def diagnose_hosts(ssh: Ssh) -> Sequence[Diagnosis]:
    """Return the lines of `splitbrain doctor` for these hosts. The first says whether a run would work on all of them."""
    hosts = parse_hosts(ssh.hosts)
    with ThreadPoolExecutor(MAX_CONCURRENT_HOSTS) as pool:
        lines_by_host = list(pool.map(lambda host: _diagnose(host, ssh), hosts))
    unusable = [str(host) for host, lines in zip(hosts, lines_by_host, strict=True) if not lines[0].good]
    description = f"{len(hosts)} can be used" if not unusable else f"{', '.join(unusable)} cannot be used"
    return [Diagnosis("hosts", not unusable, description, "see below"), *_merge_equal_lines(hosts, lines_by_host)]


def _merge_equal_lines(hosts: Sequence[Host], lines_by_host: Sequence[Sequence[Diagnosis]]) -> list[Diagnosis]:
    """Return each host's own line, then once what all usable hosts have in common, then what differs."""
    details = {
        str(host): [line._replace(what=line.what.removeprefix(f"{host}: ")) for line in lines[1:]]
        for host, lines in zip(hosts, lines_by_host, strict=True)
        if lines[0].good
    }
    common = [line for line in next(iter(details.values()), []) if len(details) > 1 and all(line in own for own in details.values())]
    everyone = "all hosts" if len(details) == len(hosts) else "all usable hosts"
    return [
        *(lines[0] for lines in lines_by_host),
        *(line._replace(what=f"{everyone}: {line.what}") for line in common),
        *(line._replace(what=f"{host}: {line.what}") for host, own in details.items() for line in own if line not in common),
    ]


def _diagnose(host: Host, ssh: Ssh) -> list[Diagnosis]:
    try:
        with _open_session(host, ssh) as session:
            facts = session.facts
            if "nft" not in facts.has:
                return [Diagnosis(str(host), False, "it has no nft, which closes the service's ports to other machines", facts_of.NFT_HINT)]
            kind = f"a container ({facts.container}): it shares its host's clock" if facts.container else "a separate machine"
            how = "root" if facts.root else f"{facts.user}, root through sudo"
            python = ".".join(map(str, facts.version))
            lines = [Diagnosis(str(host), True, f"{facts.kernel} {facts.machine}, {how}, Python {python}; {kind}")]
            if note := session.connection.accepted:
                lines.append(Diagnosis(f"{host}: host key", True, note))
            disk_trial = session.run("agent.zip", "volume", "try", session.directory, limit_s=PROBE_TIMEOUT_S)
            disk = volumes.parse_volume_report(disk_trial.code, disk_trial.stdout, disk_trial.stderr)
            request = {"id": 1, "do": "open", "run": f"doctor{secrets.token_hex(3)}", "links": "receiver", "keep": [list(facts.connection)]}
            request["volumes"] = disk
            done = session.run("agent.zip", stdin=json.dumps(request).encode() + b"\n", limit_s=PROBE_TIMEOUT_S)
    except SplitbrainError as error:
        return [Diagnosis(str(host), False, error.seen, error.way_out)]
    try:
        mechanisms = json.loads(done.stdout.partition("\n")[0])["ok"]["mechanisms"]
    except (ValueError, KeyError):
        return [
            *lines,
            Diagnosis(f"{host}: fault agent", False, (done.stderr or done.stdout).strip()[-200:] or f"exited with code {done.code}"),
        ]
    for effect, mechanism in sorted(mechanisms.items()):
        works, name, why = mechanism.get("works", True), mechanism.get("name", ""), mechanism.get("why", "")
        description = (name + (f" ({why})" if why else "")) if works else why or name
        lines.append(Diagnosis(f"{host}: {effect}", works, description, mechanism.get("mend", "")))
    return lines


class _HostSession:
    """A connection to a host, with our programs in a temporary directory there."""

    def __init__(self, host: Host, ssh: Ssh) -> None:
        self.connection = Connection(host, ssh)
        self.directory = f"/var/tmp/.splitbrain-visit-{secrets.token_hex(6)}"
        try:
            self.facts = facts_of.gather_facts(self.connection)
            facts_of.require_prerequisites(self.connection, self.facts)
            uploads = SftpSession(self.connection)
            uploads.make_directory(self.directory)
            uploads.write(f"{self.directory}/agent.zip", agent_archive())
            uploads.write(f"{self.directory}/sweep.py", read_module_source("sweep"))
            uploads.close()
        except BaseException:
            self.connection.close()
            raise

    def run(self, name: str, *arguments: str, stdin: bytes = b"", limit_s: float) -> Completed:
        """Run one of our programs there as root."""
        argv = [self.facts.python, "-I", "-u", f"{self.directory}/{name}", *arguments]
        return self.connection.run(argv if self.facts.root else ["sudo", "-n", "--", *argv], stdin, limit_s)


@contextlib.contextmanager
def _open_session(host: Host, ssh: Ssh) -> Iterator[_HostSession]:
    session = _HostSession(host, ssh)
    try:
        yield session
    finally:
        with contextlib.suppress(SetupError):
            session.connection.run(["rm", "-rf", "--", session.directory])
        session.connection.close()
