"""A system that one package declares gets its files read, its log line explained and its fixes written, with no change to the harness."""

import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.harness.clusters.attached.facts import add_named_files
from splitbrain.harness.clusters.docker.copies.disks.disks_folders import guess_data_folders
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.decisions.target_loading import find_target_for_url, load_target_class
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.settings import registry
from splitbrain.harness.core.verdicts.fixes import Change
from tests.harness.clusters.docker.made_up_launches import record_launches
from tests.harness.core.made_up_run import NODES, Run
from tests.harness.run.overrides.made_up_parts import go_without_compose, make_part, read_changed, write

PACKAGE = {
    "ledgerd-1.dist-info/METADATA": "Name: ledgerd\nVersion: 1\n",
    "ledgerd-1.dist-info/entry_points.txt": "[splitbrain.targets]\nledgerd = ledgerd.target:Ledgerd\n",
    "ledgerd/__init__.py": "",
    "ledgerd/target.py": """
import splitbrain as sb

class Ledgerd(sb.Target):
    name = "ledgerd"

    @classmethod
    def recognise(cls, container):
        if container.process("ledgerd"):
            return sb.Instance("Ledgerd", settings=dict(text.split("=") for text in container.files.values()))
""",
    "ledgerd/server_programs.py": """
import splitbrain as sb

class Server(sb.ServerProgram):
    name = "ledgerd"
    default_folders = {"ledgerd": "/var/ledger"}

    def find_config(self, argv):
        return argv[1] if argv[0] == "ledgerd" else None

SERVER_PROGRAMS = [Server()]
""",
    "ledgerd/known_repairs.py": """
import re
import splitbrain as sb

CHANGE = sb.Change("ledgerd", ("sync=always",))
REPAIRS = [sb.Repair(re.compile("journal ends early"), "torn-file", "the journal was torn", "Sync it", CHANGE, "slower writes")]
""",
    "ledgerd/fix_writers.py": """
import splitbrain as sb

class Writer(sb.FixWriter):
    program = "ledgerd"
    flags = sb.Flags(("ledgerd",))

    def write(self, service, settings):
        super().write(service, settings)
        service.set_variable("BASE_CONFIG", service.launch.config_path)

FIX_WRITERS = [Writer()]
""",
}
COMMAND, FILES = "ledgerd ledger.ini", {"/srv/ledger.ini": "sync=never"}


def forget_packages():
    for cached in (registry._read_entry_points, registry._get_entry_points, registry.collect_from_targets, registry._warn_once):
        cached.cache_clear()


@pytest.fixture(autouse=True)
def installed(tmp_path, monkeypatch):
    for name, text in PACKAGE.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    go_without_compose(monkeypatch)
    forget_packages()
    yield
    forget_packages()
    for name in [name for name in sys.modules if name.partition(".")[0] == "ledgerd"]:
        del sys.modules[name]


def test_its_setting_is_read_from_the_file_that_it_was_started_with():
    container = Container(name="db", service="db", image="db", processes=(tuple(COMMAND.split()),))
    (system,) = detect_systems({"n1": add_named_files(container, lambda path, limit: FILES.get(path), "/srv")})
    assert (system.target, system.instances["n1"].settings) == ("ledgerd", {"sync": "never"})


def test_its_data_folder_is_known():
    assert guess_data_folders({"command": COMMAND}, {}) == ["/var/ledger"]


def test_its_log_line_is_explained_and_the_fix_is_written(tmp_path, monkeypatch):
    Path("compose.yaml").write_text("services:\n" + "".join(f"  {node}: {{image: db, command: {COMMAND}}}\n" for node in NODES))
    Path("run/logs/n2").mkdir(parents=True)
    Path("run/logs/n2/service.log").write_text("00:00:13.000 fatal: the journal ends early\n")
    run = Run(tmp_path / "run")
    run.add_event(0, "start", wall_ns=0)
    run.add_event(0, "launches", **record_launches(monkeypatch, NODES, [COMMAND], FILES))
    run.add_fault("power", NODES, 10, 12)
    run.add_event(39, "not-recovered", node="n2", waited_s=5, says="refused")
    results = run.check()
    assert [(fix.says, fix.nodes) for fix in results.fixes] == [("the journal was torn", ["n2"])]
    assert write(results).applied == ["Sync it"]
    assert read_changed(name="n2") == {"command": f"{COMMAND} --sync=always", "environment": {"BASE_CONFIG": "/srv/ledger.ini"}}


def test_a_change_to_a_program_that_no_target_knows_is_not_written():
    Path("compose.yaml").write_text("services: {db: {image: db}}")
    override = write(make_part(Change("unknown", ("sync=always",))))
    assert (override.file, list(override.unapplied)) == ("", ["Fix it"])


@pytest.mark.parametrize(
    ("module", "code", "cause"),
    [
        ("server_programs", "import a_missing_library", "a_missing_library"),
        ("target", "import a_missing_library", "a_missing_library"),
        ("target", "Ledgerd.list_caveats = lambda self: ()", "list_caveats"),
    ],
)
def test_a_broken_target_is_refused_and_other_systems_get_one_warning(module, code, cause, capsys):
    Path(f"ledgerd/{module}.py").write_text(f"{PACKAGE[f'ledgerd/{module}.py']}{code}")
    with pytest.raises(UsageError, match=cause):
        load_target_class("ledgerd")
    container = Container(name="db", service="db", image="redis", processes=(("redis-server",),))
    assert [system.target for system in detect_systems({"n1": container})] == ["redis"]
    assert find_target_for_url("amqp://db") == "rabbitmq"
    assert guess_data_folders({"command": "redis-server --dir /data"}, {}) == ["/data"]
    assert capsys.readouterr().err.count(cause) == 1


def test_a_target_with_a_built_in_name_replaces_the_class_and_keeps_what_is_known_of_the_server():
    Path("ledgerd-1.dist-info/entry_points.txt").write_text("[splitbrain.targets]\nredis = ledgerd.target:Ledgerd\n")
    assert load_target_class("redis").__name__ == "Ledgerd"
    assert guess_data_folders({"command": "redis-server --dir /data"}, {}) == ["/data"]


@pytest.mark.costly
def test_finding_the_repairs_imports_no_client_library_and_no_other_target():
    program = "import sys; from splitbrain.harness.check.remedies.repairs import list_repairs; list_repairs(); print(*sys.modules)"
    modules = set(subprocess.run([sys.executable, "-P", "-c", program], capture_output=True, text=True, check=True).stdout.split())
    assert "splitbrain.targets.redis.known_repairs" in modules
    assert not modules & {"docker", "redis", "psycopg", "pymysql", "nats", "aiormq", "splitbrain.targets.consul"}
