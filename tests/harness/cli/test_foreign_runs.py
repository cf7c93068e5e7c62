"""Someone else's run folder is treated as data and never executed without consent. The user's own runs need no flag."""

import io
import os
import shutil
import sys
import tempfile
import zipfile

import pytest

from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.cli.app import main
from splitbrain.harness.cli.commands import run_command
from splitbrain.harness.store.plan import Plan, read_plan
from splitbrain.harness.store.runs import create_run_folder
from splitbrain.targets.s3 import S3
from tests.harness.foreign import MARKER_CODE, STRICT, TARGET, WORKLOAD, get, run_cli_process, write_history, write_run, write_verdict


class User:
    """A simulated user who runs commands in their own project."""

    def __init__(self, root, monkeypatch, capsys):
        self.root, self.project, self.marker, self.monkeypatch, self.capsys = root, root / "project", root / "marker", monkeypatch, capsys
        self.project.mkdir()
        self.started = []
        monkeypatch.chdir(self.project)
        monkeypatch.setenv("MARKER", str(self.marker))
        monkeypatch.setenv("XDG_STATE_HOME", str(root / "state"))
        monkeypatch.setattr(sys, "path", [*sys.path])
        monkeypatch.setattr(run_command, "run_and_report", lambda plan, *_: self.started.append(plan) or 0)
        for name in ("DISPLAY", "WAYLAND_DISPLAY", "GITHUB_ACTIONS"):
            monkeypatch.delenv(name, raising=False)

    def __call__(self, *words):
        code = main([*map(str, words)])
        return code, "".join(self.capsys.readouterr())

    def executed(self):
        """Return the file that was imported since the last call, or None."""
        file = self.marker.read_text() if self.marker.exists() else None
        self.marker.unlink(missing_ok=True)
        return file

    def file(self, name, text):
        path = self.project / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def record(self, plan, **history):
        """Store a run as this release does."""
        folder = create_run_folder(self.project / "store", plan, "abc123")
        write_history(folder, **history)
        self.executed()
        return folder


@pytest.fixture
def user(tmp_path, monkeypatch, capsys):
    return User(tmp_path, monkeypatch, capsys)


PLANS_WITH_CODE = {
    "target": 'target = "hook.py"\n',
    "workload": 'target = "etcd"\nworkload = "hook.py:Mine"\n',
    "module": 'target = "etcd"\nworkload = "planted_hook:Mine"\n',
    "through /proc": 'target = "etcd"\nworkload = "/proc/self/cwd/store/theirs/hook.py"\n',
    "absolute": 'target = "etcd"\nworkload = "RUN/hook.py"\n',
    "beside the run": 'target = "etcd"\nworkload = "RUN/../hook.py"\n',
}


@pytest.mark.parametrize("how", PLANS_WITH_CODE)
@pytest.mark.parametrize("verb", ["check", "explain", "show", "open", "run", "shrink"])
def test_no_command_imports_what_a_foreign_plan_names(user, verb, how):
    run = user.project / "store" / "theirs"
    write_run(run, PLANS_WITH_CODE[how].replace("RUN", str(run)))
    for name in ("store/theirs/hook.py", "store/hook.py", "lib/planted_hook.py"):
        user.file(name, WORKLOAD)
    sys.path.append(str(user.project / "lib"))
    code, output = user(verb, run)
    assert (code, user.executed(), user.started) == (254, None, [])
    assert "hook" in output and "--allow-code" in output


def test_serve_list_convert_and_diff_import_nothing(user):
    run = write_run(user.project / "store" / "theirs", PLANS_WITH_CODE["target"])
    (run / "hook.py").write_text(TARGET)
    for file in run.iterdir():
        os.utime(file, (0, 0))  # else it seems to be running
    assert "--allow-code" in get(run.parent, "/run/theirs").decode()
    assert all(get(run.parent, path) for path in ("/", "/runs.csv", "/run/theirs/state", "/run/theirs/zip"))
    assert [user("list", "runs")[0], user("convert", run, "out.edn")[0], user("diff", "etcd", "--run", run)[0]] == [0, 0, 254]
    assert user.executed() is None


@pytest.mark.slow
def test_a_run_that_needs_code_shows_its_stored_verdict_until_the_code_is_allowed(user):
    run = write_run(user.project / "theirs", PLANS_WITH_CODE["workload"])
    (run / "hook.py").write_text(WORKLOAD)
    write_verdict(run)
    for verb in ("check", "explain", "show"):
        code, output = user(verb, run)
        assert code == 1 and "the stored witness" in output and str(run / "hook.py") in output and "--allow-code" in output
    assert user("open", run)[0] == 0 and "the stored witness" in (run / "report.html").read_text()
    assert user("check", run, "--consistency", "sequential")[0] == 254  # the stored verdict does not answer that
    assert user.executed() is None
    code, output = user("check", run, "--allow-code")
    assert (code, user.executed()) == (1, str(run / "hook.py")) and "the stored witness" not in output


def test_a_run_folder_with_the_name_of_a_python_file_is_shown_as_a_run(user):
    user.file("hook.py", MARKER_CODE)
    write_verdict(write_run(user.project / "hook.py:run"))
    assert (user("show", "hook.py:run")[0], user.executed()) == (1, None)


@pytest.mark.parametrize("spec", ['{"name": "rule.py:Rule"}', '{"name": "linearizable", "options": {"model": "rule.py:Model"}}'])
def test_stored_checkers_are_data_too(user, spec):
    run = write_run(user.project / "theirs", 'target = "gone.py"\nworkload = "register"\n')
    (run / "rule.py").write_text(MARKER_CODE)
    (run / "checks.json").write_text(f'{{"target": [{spec}]}}')
    code, output = user("check", run)
    assert (code, user.executed()) == (254, None) and str(run / "rule.py") in output


def test_an_option_of_a_foreign_plan_cannot_name_code_through_the_users_workload(user):
    more = '    options = {"rule": sb.Option("", "")}\n    def judges(self): return [sb.CheckerSpec(self.context.options["rule"])]\n'
    mine = user.file("mine.py", f"import splitbrain as sb\n{WORKLOAD}{more}    def __init__(self, context): self.context = context\n")
    mine.write_text(mine.read_text() + "    def requires(self): return []\n")
    run = write_run(user.project / "store" / "old", f'target = "etcd"\nworkload = "{mine}"\nworkload_options.rule = "store/old/rule.py"\n')
    (run / "rule.py").write_text(MARKER_CODE)
    assert (user("check", run)[0], user.executed()) == (254, str(mine))


def test_old_run_is_trusted_if_it_names_a_file_of_the_project(user):
    mine = user.file("ext/mine.py", WORKLOAD)
    run = write_run(user.project / "store" / "old", f'target = "etcd"\nworkload = "{mine}:Mine"\n')
    assert (user("check", run)[0], user.executed()) == (1, str(mine))
    assert user("run", run)[0] == 0 and user.started[0].workload == f"{mine}:Mine"
    user.monkeypatch.chdir(run)
    assert (user("check", ".")[0], user.executed()) == (1, str(mine))
    (user.root / "other").mkdir()
    user.monkeypatch.chdir(user.root / "other")
    assert (user("check", run)[0], user.executed()) == (254, None)


@pytest.mark.parametrize("name", ["store/mine.py", "store/other/mine.py", "link/mine.py", "link.py", "env/site-packages/mine.py"])
def test_files_in_the_store_behind_links_or_installed_are_untrusted(user, name):
    for real in ("store/mine.py", "store/other/mine.py", "env/site-packages/mine.py"):
        user.file(real, WORKLOAD)
    (user.project / "link").symlink_to("store")
    (user.project / "link.py").symlink_to("store/mine.py")
    run = write_run(user.project / "store" / "old", f'target = "etcd"\nworkload = "{user.project / name}"\n')
    assert (user("check", run)[0], user.executed()) == (254, None)


@pytest.mark.costly
def test_new_run_is_trusted_from_any_folder_and_after_a_move(user):
    mine = user.file("ext/mine.py", WORKLOAD)
    run = user.record(Plan("etcd", workload=f"{mine}:Mine", seed=2))
    assert 'workload = "./ext/mine.py:Mine"' in (run / "plan.toml").read_text()
    moved = shutil.move(run, user.root / "archived")
    (moved / "plan.toml").write_text((moved / "plan.toml").read_text().replace("time_limit = 30.0", "time_limit = 60.0"))
    assert run_cli_process(user.root, "check", moved)[0] == 1 and user.executed() == str(mine)
    assert run_cli_process(user.root, "check", moved, XDG_STATE_HOME=str(user.root / "another"))[0] == 254 and user.executed() is None


def test_a_copy_of_the_users_plan_does_not_make_other_code_trusted(user):
    mine = user.file("mine.py", WORKLOAD)
    copy = shutil.copytree(user.record(Plan("etcd", workload=str(mine), seed=2)), user.root / "copy")
    for name in ("mine.py", "hook.py"):
        (copy / name).write_text(WORKLOAD)
    user.monkeypatch.chdir(copy)
    assert (user("check", ".")[0], user.executed()) == (1, str(mine))
    mine.unlink()
    assert (user("check", ".")[0], user.executed()) == (254, None)
    (copy / "plan.toml").write_text((copy / "plan.toml").read_text().replace("mine.py", "hook.py"))
    assert (user("check", ".")[0], user.executed()) == (254, None)


@pytest.mark.costly
def test_without_a_writable_home_the_record_is_in_a_private_temporary_folder(user):
    (user.root / "tmp").mkdir()
    user.monkeypatch.setenv("XDG_STATE_HOME", os.devnull)
    user.monkeypatch.setenv("TMPDIR", str(user.root / "tmp"))
    mine = user.file("mine.py", WORKLOAD)
    run = user.record(Plan("etcd", workload=str(mine), seed=2))
    assert run_cli_process(user.root, "check", run)[0] == 1 and user.executed() == str(mine)
    (record,) = (user.root / "tmp").glob("splitbrain-state-*")
    record.chmod(0o777)  # now anybody could have written it
    assert run_cli_process(user.root, "check", run)[0] == 254


def test_run_from_a_worker_is_trusted_only_with_the_code_that_was_sent(user):
    from splitbrain.harness.store.provenance import adopt_run

    mine = user.file("mine.py", WORKLOAD)
    for name, wanted in (("a1b2c3/mine.py", (1, str(mine))), ("a1b2c3/other.py", (254, None))):
        run = write_run(user.project / "store" / name[7:-3], f'target = "etcd"\nworkload = "./{name}"\n')
        adopt_run(run, {"a1b2c3/mine.py": "mine.py"})
        assert (user("check", run)[0], user.executed()) == wanted


def test_ci_artifact_is_checked_without_its_target_and_replayed_with_it(user):
    run = user.record(Plan(str(user.file("db/shelf.py", TARGET + STRICT)), workload="register", seed=2), stale=False)
    (run / "logs" / "n1").mkdir()
    (run / "logs" / "n1" / "service.log").write_text("00:00:00.000 page 7 is corrupt\n")
    laptop = shutil.move(user.project, user.root / "laptop")
    user.monkeypatch.chdir(laptop)
    user.monkeypatch.setenv("XDG_STATE_HOME", str(user.root / "another"))
    run = laptop / "store" / run.name
    assert str(user.project) not in (run / "plan.toml").read_text() + (run / "checks.json").read_text()
    code, output = user("explain", run)
    assert (code, user.executed()) == (1, None) and "page 7 is corrupt" in output
    code, output = user("run", run)
    assert (code, user.executed()) == (254, None) and f"execute {laptop}/db/shelf.py\n" in output
    assert user("run", run, "--allow-code")[0] == 0 and user.started[0].target == f"{laptop}/db/shelf.py"


def test_an_artifact_of_an_earlier_release_needs_its_target_only_if_that_added_checkers(user):
    user.file("db/shelf.py", TARGET)
    run = write_run(user.project / "artifact", 'target = "/ci/job/db/shelf.py"\nworkload = "register"\n')
    write_verdict(run)
    code, output = user("explain", run)
    assert (code, user.executed()) == (1, None) and "stored" not in output
    assert user("run", run, "--allow-code")[0] == 0 and user.started[0].target == f"{user.project}/db/shelf.py"
    user.executed()
    write_verdict(run, ["linearizable-register", "log-file-pattern"])
    assert "the stored witness" in user("explain", run)[1] and user.executed() is None


def test_a_run_whose_targets_checkers_are_unknown_is_never_valid(user):
    run = write_run(user.project / "theirs", 'target = "shelf.py"\nworkload = "register"\n', stale=False)
    (run / "shelf.py").write_text(TARGET)
    code, output = user("show", run, "--json")
    assert (code, user.executed()) == (2, None) and "--allow-code" in output and not (run / "results.json").exists()
    assert "--allow-code" not in user("show", run, "--json", "--allow-code")[1]


@pytest.mark.parametrize(
    ("plan", "listed"),
    [
        ('target = "maelstrom"\ntarget_options = {bin = "/bin/sh", args = "-c id"}\n', "execute /bin/sh -c id"),
        ('target = "program"\ntarget_options.client = "client"\n', "execute client"),
        ('target = "etcd"\nnemesis = ["hook.py:Nap"]\n', "hook.py:Nap"),
        ('target = "etcd"\nown_faults = ["hook.py"]\n', "hook.py"),
        ('target = "etcd"\ncluster = "hook:Cluster"\n', "the module hook:Cluster"),
        ('target = "etcd"\nssh_hosts = ["db.invalid"]\nssh_password = "env:HOME"\n', "db.invalid, with the password in env:HOME"),
        ('target = "etcd"\ncompose = "shop"\n', "the containers of shop"),
        ('target = "consul"\n[target_options]\nimage = "theirs:1"\n', "execute the Docker image theirs:1"),
    ],
)
def test_a_replay_lists_programs_hosts_and_containers_first(user, plan, listed):
    run = write_run(user.project / "theirs", plan)
    for words in (["run", run], ["run", run / "plan.toml"], ["shrink", run], ["search", run / "plan.toml"]):
        code, output = user(*words)
        assert code == 254 and listed in output and "--allow-code" in output
    assert not user.started


@pytest.mark.parametrize(
    ("plan", "urls", "listed"),
    [
        ('target = "redis"\ncluster = "url"\nurls = ["redis://localhost"]\n', [], "write to redis://localhost"),
        ('target = "OWN"\ncluster = "url"\nurls = ["redis://localhost"]\n', [], "write to redis://localhost"),
        ('target = "consul"\n[target_options]\nimage = "theirs:1"\n', [], "the Docker image theirs:1"),
        (
            'target = "s3"\nurls = ["s3://a"]\n[target_options]\nendpoint = "http://localhost:9"\n',
            ["s3://b"],
            "connect to http://localhost:9",
        ),
    ],
)
def test_urls_and_images_need_consent_even_in_the_users_store(user, plan, urls, listed):
    run = write_run(user.project / "store" / "theirs", plan.replace("OWN", str(user.file("shelf.py", TARGET))))
    code, output = user("run", run, *urls)
    assert code == 254 and listed in output and "--allow-code" in output and not user.started


@pytest.mark.costly
def test_reading_a_foreign_run_by_url_looks_up_no_credentials(user, monkeypatch):
    read_urls = []
    monkeypatch.setattr(S3, "read_url", lambda url, options: read_urls.append(url))
    run = write_run(user.project / "theirs", 'target = "s3"\nworkload = "register"\ncluster = "url"\nurls = ["s3://bucket?profile=a"]\n')
    for command in ("check", "explain", "show", "open"):
        assert user(command, run)[0] in (0, 1, 2)
    code, output = user("diff", "s3", "--run", run)
    assert code == 254 and "is a run by URL" in output
    code, output = user("run", run)
    assert code == 254 and "write to s3://bucket" in output
    assert not read_urls


def test_a_replay_lists_code_and_commands_together_and_stores_its_run_here(user):
    run = write_run(user.project / "theirs", f'target = "shelf.py"\nstore = "{user.root}/elsewhere"\n')
    (run / "shelf.py").write_text(TARGET)
    (run / "schedule.toml").write_text('[[line]]\nat = 1\nfault = "command"\nwhere = "beside"\nrun = "touch x\\n::error::y"\n')
    for flags in ([], ["--allow-code"], ["--allow-commands"]):
        code, output = user("run", run, *flags)
        assert (code, user.executed()) == (254, None) and "--allow-code --allow-commands" in output
        assert f"execute {run}/shelf.py\n  run on this machine: touch x\\n::error::y\n" in output
    assert user("run", run, "--allow-code", "--allow-commands")[0] == 0 and user.started[0].store == "store"


def test_the_users_own_program_and_hosts_are_replayed_without_a_flag(user):
    node = user.file("node", "")
    run = user.record(Plan("maelstrom", workload="echo", seed=2, target_options={"bin": str(node)}))
    assert 'bin = "./node"' in (run / "plan.toml").read_text()
    user.monkeypatch.chdir(user.root)
    assert user("run", run)[0] == 0 and user.started[0].target_options["bin"] == str(node)
    hosts = create_run_folder(user.root / "store", Plan("etcd", nodes=1, seed=2, ssh_hosts=["db.invalid"]), "def456")
    assert user("run", hosts)[0] == 0


@pytest.mark.costly
@pytest.mark.parametrize("link", [os.symlink, pytest.param(os.link, marks=pytest.mark.costly)])
def test_nothing_is_written_through_a_link(user, link):
    run = write_run(user.project / "theirs")
    for name in ("results.json", "report.html"):
        link(user.file(f"notes-{name}", "mine"), run / name)
    assert [user("show", run)[0], user("open", run)[0]] == [1, 0]
    assert {path.read_text() for path in user.project.glob("notes-*")} == {"mine"}
    assert "nonlinearizable" in (run / "results.json").read_text()


def test_shrink_does_not_write_through_a_linked_folder(user):
    from splitbrain.harness.cli.commands.shrink_command import _write_result
    from splitbrain.harness.experiments.reductions import ShrinkCase

    run, notes = write_run(user.project / "theirs"), user.file("mine/plan.toml", "mine")
    (run / "shrunk").symlink_to(notes.parent)
    assert read_plan(_write_result(ShrinkCase(Plan("etcd"), []), run / "shrunk")).target == "etcd"
    assert notes.read_text() == "mine"


@pytest.mark.slow
def test_no_file_behind_a_link_and_no_foreign_page_is_served(user):
    private = user.file("private/n1/service.log", "00:00:00.000 my-diary\n")
    run = write_run(user.project / "store" / "theirs")
    write_verdict(run)
    (run / "schedule.toml").symlink_to(private)
    (run / "logs").symlink_to(private.parent.parent)
    (run / "report.html").write_text("<script>their_script()</script>")
    page = get(run.parent, "/run/theirs").decode()
    assert "the stored witness" in page and "their_script" not in page and "my-diary" not in page
    packed = zipfile.ZipFile(io.BytesIO(get(run.parent, "/run/theirs/zip")))
    assert not any(b"my-diary" in packed.read(name) for name in packed.namelist())
    assert not read_case(run, CheckRequest()).context.logs
    (run / "report.html").unlink()
    (run / "history.jsonl").unlink()
    (run / "history.jsonl").symlink_to(private)
    assert "is a link" in get(run.parent, "/run/theirs").decode()


@pytest.mark.costly
def test_report_page_is_cached_only_for_the_users_own_run(user):
    theirs = write_run(user.project / "theirs")
    assert user("open", theirs)[0] == 0 and not (user.root / "state").exists()
    mine = user.record(Plan("etcd", workload="register", seed=2))
    assert user("open", mine)[0] == 0
    written = (mine / "report.html").stat().st_ino
    assert run_cli_process(user.root, "open", mine)[0] == 0 and (mine / "report.html").stat().st_ino == written


@pytest.mark.costly
def test_read_only_folder_gets_a_fresh_page_in_a_temporary_file(user):
    run = write_run(user.project / "theirs")
    write_verdict(run)
    (run / "report.html").write_text("theirs")
    user.monkeypatch.setattr(tempfile, "tempdir", str(user.root))
    user.monkeypatch.setattr(os, "access", lambda *_: False)  # root may write everywhere
    assert user("open", run)[0] == 0 and (run / "report.html").read_text() == "theirs"
    assert "the stored witness" in next(user.root.glob("splitbrain-*.html")).read_text()
