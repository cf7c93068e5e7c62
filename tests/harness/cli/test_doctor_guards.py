"""`doctor` calls a cluster good only if a run would work there, and says what is missing. Docker and the hosts are mocks."""

import contextlib
import io
import json
import re
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pytest

from splitbrain.harness.clusters.docker.cleanup import leftovers as on_docker
from splitbrain.harness.clusters.docker.engine.images import BASE
from splitbrain.harness.clusters.local import leftovers as on_this_machine
from splitbrain.harness.clusters.ssh import leftovers as on_hosts
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Completed, Diagnosis, Ssh

DESCRIPTION = "27.1 (API 1.46) on Debian, kernel 6.1, at the socket"
GOOD_ENGINE = Diagnosis("Docker Engine", True, DESCRIPTION)
GOOD_IMAGES = [Diagnosis("base image", True, BASE), Diagnosis("fault agent's image", True, "helper:1")]
ROOTLESS = Diagnosis(
    "root",
    False,
    "rootless: the fault agent has no rights on the host, whatever its capabilities",
    "for the faults marked below, use an Engine that runs as root",
)


@pytest.fixture
def engine(monkeypatch):
    """An Engine that runs as root and has both images. `programs` are those on this machine."""
    engine = MagicMock(endpoint="the socket", is_podman=False, is_rootless=False, images={BASE: "1", "helper:1": "2"}, programs={})
    engine.translate_errors.return_value = contextlib.nullcontext()
    engine.image_id = engine.images.get
    engine.api.version.return_value = {"Version": "27.1", "ApiVersion": "1.46"}
    engine.api.info.return_value = {"OperatingSystem": "Debian", "KernelVersion": "6.1"}
    monkeypatch.setattr(on_docker, "Engine", lambda: engine)
    monkeypatch.setattr(on_docker, "helper_tag", lambda: "helper:1")
    monkeypatch.setattr(on_docker, "shutil", SimpleNamespace(which=engine.programs.get))
    return engine


def test_a_working_engine_is_described_and_closed(engine):
    assert on_docker.diagnose() == [GOOD_ENGINE, *GOOD_IMAGES]
    engine.translate_errors.assert_called_once_with("querying the Docker Engine")
    engine.close.assert_called_once_with()


def test_podman_is_named_and_unknown_facts_are_marked(engine):
    engine.is_podman = True
    engine.api.info.return_value = {}
    assert on_docker.diagnose()[0] == Diagnosis("Docker Engine", True, "Podman 27.1 (API 1.46) on ?, kernel ?, at the socket")


def test_an_engine_that_does_not_answer_is_the_only_line(monkeypatch):
    monkeypatch.setattr(on_docker, "Engine", MagicMock(side_effect=SetupError("no socket", way_out="start Docker")))
    assert on_docker.diagnose() == [Diagnosis("Docker Engine", False, "no socket", "start Docker")]


def test_an_engine_that_fails_after_connecting_is_not_good(engine):
    engine.api.info.side_effect = SetupError("it hangs", way_out="restart Docker")
    assert on_docker.diagnose() == [Diagnosis("Docker Engine", False, "it hangs", "restart Docker")]
    engine.close.assert_called_once_with()


@pytest.mark.parametrize(
    ("is_rootless", "cgroup_version", "limits"),
    [(False, "1", []), (True, "2", [ROOTLESS]), (True, "1", [ROOTLESS])],
)
def test_the_limits_of_a_rootless_engine_are_named(engine, is_rootless, cgroup_version, limits):
    engine.is_rootless = is_rootless
    engine.api.info.return_value["CgroupVersion"] = cgroup_version
    assert on_docker.diagnose() == [GOOD_ENGINE, *limits, *GOOD_IMAGES]


def test_missing_images_are_no_problem_if_they_can_be_built(engine):
    engine.images.clear()
    engine.programs["mmdebstrap"] = "/usr/bin/mmdebstrap"
    assert on_docker.diagnose()[1:] == [
        Diagnosis("base image", True, f"{BASE} is missing; it will be pulled, or built by mmdebstrap"),
        Diagnosis("fault agent's image", True, "not built yet; `run` and `prepare` build it"),
    ]


def test_a_missing_base_image_is_a_problem_without_mmdebstrap(engine):
    del engine.images[BASE]
    problem = f"{BASE} is missing, and so is mmdebstrap, in case it cannot be pulled"
    fix = f"docker pull {BASE}; without a registry: apt-get install mmdebstrap"
    assert on_docker.diagnose()[1:] == [Diagnosis("base image", False, problem, fix), GOOD_IMAGES[1]]


DISK = {"works": True, "fs": "ext4"}
MACHINE = "6.1 x86_64, root, Python 3.11.2; a separate machine"


def answer(**mechanisms):
    """Return the output of an agent that has these mechanisms, and that prints more lines afterwards."""
    return Completed(0, json.dumps({"ok": {"mechanisms": mechanisms}}) + "\n{}\n{}\n", "")


class Hosts:
    """Hosts whose programs print what they are given. `steps` has the calls on each host's connection and its uploads."""

    def __init__(self):
        self.steps = {}

    def add(self, name, *outputs, accepted="", **facts):
        usual = {"kernel": "6.1", "machine": "x86_64", "root": True, "user": "ann", "version": (3, 11, 2), "container": ""}
        usual |= {"python": "python3", "connection": ("ours", 22), "has": {"nft"}}
        host = self.steps[name] = MagicMock(facts=SimpleNamespace(**usual | facts), accepted=accepted)
        host.run.side_effect = [*outputs, None]
        return host

    def add_working(self, name, probe, **options):
        return self.add(name, Completed(0, json.dumps(DISK), ""), probe, **options)

    @property
    def ssh(self):
        return Ssh(hosts=tuple(self.steps))

    def connect(self, name, ssh):
        assert ssh == self.ssh
        return self.steps[name]

    def diagnose(self):
        return on_hosts.diagnose_hosts(self.ssh)

    def heal(self):
        said = []
        return on_hosts.heal_hosts(self.ssh, False, said.append), said


@pytest.fixture
def hosts(monkeypatch):
    hosts = Hosts()
    facts = SimpleNamespace(gather_facts=lambda host: host.facts, require_prerequisites=lambda host, facts: host.require(facts))
    facts.NFT_HINT = "install it"
    monkeypatch.setattr(on_hosts, "parse_hosts", list)
    monkeypatch.setattr(on_hosts, "Connection", hosts.connect)
    monkeypatch.setattr(on_hosts, "facts_of", facts)
    monkeypatch.setattr(on_hosts, "SftpSession", lambda host: host.uploads)
    monkeypatch.setattr(on_hosts, "agent_archive", lambda: b"the agent")
    monkeypatch.setattr(on_hosts, "read_module_source", {"sweep": b"the sweep"}.__getitem__)
    return hosts


def list_visit(host, *runs):
    """Return the calls of a visit that runs these commands, in which FOLDER stands for its temporary folder."""
    folder = host.uploads.make_directory.call_args.args[0]
    assert re.fullmatch(r"/var/tmp/\.splitbrain-visit-[0-9a-f]{12}", folder)
    return [
        call.require(host.facts),
        call.uploads.make_directory(folder),
        call.uploads.write(f"{folder}/agent.zip", b"the agent"),
        call.uploads.write(f"{folder}/sweep.py", b"the sweep"),
        call.uploads.close(),
        *(call.run(command.replace("FOLDER", folder).split(), stdin, limit_s) for command, stdin, limit_s in runs),
        call.run(["rm", "-rf", "--", folder]),
        call.close(),
    ]


def test_a_host_without_nft_cannot_be_used(hosts):
    hosts.add("a", has=set())
    assert [line.good for line in hosts.diagnose()] == [False, False]


def test_a_host_is_probed_by_an_agent_that_spares_our_own_connection(hosts):
    host = hosts.add_working("a", answer())
    assert hosts.diagnose() == [Diagnosis("hosts", True, "1 can be used", "see below"), Diagnosis("a", True, MACHINE)]
    line = host.run.mock_calls[1].args[1]
    request = json.loads(line)
    assert line.endswith(b"}\n") and re.fullmatch("doctor[0-9a-f]{6}", request.pop("run"))
    assert request == {"id": 1, "do": "open", "links": "receiver", "keep": [["ours", 22]], "volumes": DISK}
    disk_trial = ("python3 -I -u FOLDER/agent.zip volume try FOLDER", b"", 30)
    assert host.mock_calls == list_visit(host, disk_trial, ("python3 -I -u FOLDER/agent.zip", line, 30))


@pytest.mark.parametrize(("trial", "why"), [(Completed(1, "", "no loop device"), "no loop device"), (Completed(7, "", ""), "exit code 7")])
def test_the_agent_learns_why_the_host_has_no_volumes(hosts, trial, why):
    host = hosts.add("a", trial, answer())
    hosts.diagnose()
    volumes = json.loads(host.run.mock_calls[1].args[1])["volumes"]
    assert (volumes["works"], volumes["why"]) == (False, f"separate file systems for nodes could not be created: {why}")


def test_sudo_a_container_and_a_newly_accepted_key_are_named(hosts):
    hosts.add_working("a", answer(), root=False, container="lxc", accepted="its key was added")
    assert hosts.diagnose()[1:] == [
        Diagnosis("a", True, "6.1 x86_64, ann, root through sudo, Python 3.11.2; a container (lxc): it shares its host's clock"),
        Diagnosis("a: host key", True, "its key was added"),
    ]


@pytest.mark.parametrize(
    ("mechanism", "line"),
    [
        ({}, (True, "", "")),
        ({"name": "nft"}, (True, "nft", "")),
        ({"works": True, "name": "routes", "why": "no nft", "mend": "install it"}, (True, "routes (no nft)", "install it")),
        ({"works": False, "name": "nft", "why": "not allowed", "mend": "allow it"}, (False, "not allowed", "allow it")),
        ({"works": False, "name": "nft"}, (False, "nft", "")),
    ],
)
def test_a_mechanism_is_named_if_it_works_and_otherwise_the_reason(hosts, mechanism, line):
    hosts.add_working("a", answer(links=mechanism))
    assert hosts.diagnose()[2:] == [Diagnosis("a: links", *line)]


@pytest.mark.parametrize(
    ("probe", "says"),
    [
        (Completed(1, "noise", " it crashed\n"), "it crashed"),
        (Completed(0, '{"error": 1}\n', ""), '{"error": 1}'),
        (Completed(9, "", ""), "exited with code 9"),
        (Completed(1, "", "a" + "b" * 200), "b" * 200),
    ],
)
def test_an_agent_without_an_answer_is_a_problem_with_the_end_of_its_output(hosts, probe, says):
    hosts.add_working("a", probe)
    assert hosts.diagnose()[1:] == [Diagnosis("a", True, MACHINE), Diagnosis("a: fault agent", False, says)]


def test_what_all_hosts_share_is_said_once_and_before_what_differs(hosts):
    hosts.add_working("a", answer(pause={"name": "signal"}, links={"name": "nft"}, clock={"name": "vdso"}))
    hosts.add_working("b", answer(pause={"name": "signal"}, links={"name": "routes"}, clock={"name": "vdso"}))
    assert hosts.diagnose() == [
        Diagnosis("hosts", True, "2 can be used", "see below"),
        Diagnosis("a", True, MACHINE),
        Diagnosis("b", True, MACHINE),
        Diagnosis("all hosts: clock", True, "vdso"),
        Diagnosis("all hosts: pause", True, "signal"),
        Diagnosis("a: links", True, "nft"),
        Diagnosis("b: links", True, "routes"),
    ]


def test_one_unusable_host_makes_the_cluster_unusable(hosts):
    hosts.add("a").require.side_effect = SetupError("no sudo", way_out="allow it")
    hosts.add_working("b", answer(links={"name": "nft"}))
    hosts.add("c", SetupError("it hung up"))
    hosts.add_working("d", answer(links={"name": "nft"}))
    assert hosts.diagnose() == [
        Diagnosis("hosts", False, "a, c cannot be used", "see below"),
        Diagnosis("a", False, "no sudo", "allow it"),
        Diagnosis("b", True, MACHINE),
        Diagnosis("c", False, "it hung up"),
        Diagnosis("d", True, MACHINE),
        Diagnosis("all usable hosts: links", True, "nft"),
    ]


def test_a_host_without_the_prerequisites_gets_no_upload(hosts):
    host = hosts.add("a")
    host.require.side_effect = SetupError("no Python")
    assert hosts.diagnose() == [Diagnosis("hosts", False, "a cannot be used", "see below"), Diagnosis("a", False, "no Python")]
    assert host.mock_calls == [call.require(host.facts), call.close()]


SWEPT = Completed(0, json.dumps({"removed": ["a table"], "left": [], "living": []}), "")


def test_a_host_is_healed_in_one_visit_also_if_the_temporary_folder_cannot_be_removed(hosts):
    first, second = hosts.add("a", SWEPT, SetupError("it hung up")), hosts.add("b", SWEPT)
    assert hosts.heal() == ((2, 0), ["ssh, a: a table", "ssh, b: a table"])
    for host in (first, second):
        assert host.mock_calls == list_visit(host, ("python3 -I -u FOLDER/sweep.py FOLDER/agent.zip", b"", 120))


@pytest.mark.parametrize(
    ("output", "problem"),
    [
        (SetupError("no route"), "not checked: no route"),
        (Completed(1, "noise\n", ""), "the search for leftovers failed: noise"),
        (Completed(1, "noise", "a" + "b" * 200), "the search for leftovers failed: " + "b" * 200),
    ],
)
def test_a_host_that_was_not_searched_is_a_failure(hosts, output, problem):
    hosts.add("a", output)
    assert hosts.heal() == ((0, 1), [f"error: ssh, a: {problem}"])


APPARMOR = "kernel/apparmor_restrict_unprivileged_userns"
CLONE = "kernel/unprivileged_userns_clone"
COUNT = "user/max_user_namespaces"
AS_ROOT = "run as root; in a container, run without its seccomp and AppArmor profiles"
NFT_HINT = "apt-get install nftables; without it, partitions use policy routing rules"


@pytest.fixture
def machine(monkeypatch):
    """A machine with `settings` below /proc/sys, and nft in the folders `with_nft`."""
    machine = SimpleNamespace(settings={}, user=1000, environ={"PATH": "/opt"}, with_nft={"/opt"}, searched=set())

    def open_setting(path):
        if (name := path.removeprefix("/proc/sys/")) not in machine.settings:
            raise FileNotFoundError(path)
        return io.StringIO(f"{machine.settings[name]}\n")

    def which(name, path):
        machine.searched.add(path)
        return name if name == "nft" and machine.with_nft.intersection(path.split(":")) else None

    monkeypatch.setattr(on_this_machine, "open", open_setting, raising=False)
    monkeypatch.setattr(on_this_machine, "os", SimpleNamespace(geteuid=lambda: machine.user, environ=machine.environ))
    monkeypatch.setattr(on_this_machine, "shutil", SimpleNamespace(which=which))
    return machine


@pytest.mark.parametrize("folder", ["/opt", "/usr/sbin", "/sbin"])
def test_nft_is_also_found_in_the_folders_that_a_users_path_lacks(machine, folder):
    machine.with_nft = {folder}
    assert on_this_machine.diagnose("") == [
        Diagnosis("local nodes", True, "Linux"),
        Diagnosis("network namespaces", True, "one per node"),
        Diagnosis("nft", True, "partitions on the bridge, with packet counters", NFT_HINT),
    ]


def test_a_machine_without_nft_and_without_a_path_says_so(machine):
    machine.environ.clear()
    assert on_this_machine.diagnose("")[2] == Diagnosis("nft", False, "absent", NFT_HINT)
    assert machine.searched == {":/usr/sbin:/sbin"}


@pytest.mark.parametrize(
    ("settings", "user", "changes"),
    [
        ({APPARMOR: 1}, 1000, "kernel.apparmor_restrict_unprivileged_userns=0"),
        ({APPARMOR: 0, CLONE: 0, COUNT: 0}, 1000, "kernel.unprivileged_userns_clone=1 user.max_user_namespaces=15000"),
        ({APPARMOR: 0, CLONE: 1, COUNT: 1}, 1000, ""),
        ({APPARMOR: 1}, 0, ""),
        ({}, 1000, ""),
    ],
)
def test_only_the_settings_that_forbid_a_users_namespaces_are_named(machine, settings, user, changes):
    machine.settings, machine.user = settings, user
    hint = f"allow user namespaces (sudo sysctl {changes}), or run as root" if changes else AS_ROOT
    says = "no: denied; nodes run on loopback behind relays, and partitions block only TCP"
    assert on_this_machine.diagnose("denied")[1] == Diagnosis("network namespaces", False, says, hint)
