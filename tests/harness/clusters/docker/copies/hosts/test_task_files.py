"""A task's configs and secrets have the content, owner and mode that Swarm gives them."""

import io
import posixpath
import tarfile
from unittest.mock import Mock

import pytest

from splitbrain.harness.clusters.docker.copies.hosts import task_file_mounts
from splitbrain.harness.clusters.docker.copies.hosts.task_files import make_up_value
from splitbrain.harness.clusters.docker.copies.isolation.isolation import isolate_model
from splitbrain.harness.clusters.docker.engine.helper import HelperResult
from splitbrain.harness.core.errors import SetupError, UsageError
from tests.harness.clusters.docker.copies.hosts.translated_stacks import SOURCE, translate

VOLUME = "/var/lib/docker/volumes/v/_data"


@pytest.fixture
def define(tmp_path):
    def write(name, content, **settings):
        file = tmp_path / name
        file.write_bytes(content if isinstance(content, bytes) else content.encode())
        file.chmod(0o600)
        return {name: {"file": str(file), **settings}}

    return write


@pytest.fixture
def deliver(monkeypatch):
    def mount(db, can_mount_path=True, **sections):
        """Return service -> path -> (content, uid, gid, mode), or the source of a mount from elsewhere."""
        monkeypatch.setattr(task_file_mounts, "run_once", lambda *_: HelperResult(0 if can_mount_path else 1, "", ""))
        engine = Mock()
        engine.api.create_volume.return_value = {"Name": "v", "Mountpoint": VOLUME}
        blueprint = isolate_model(translate({"db": {"image": "redis", **db}}, **sections)[0], SOURCE, "abc123")
        task_file_mounts.mount_task_files(engine, blueprint)
        with tarfile.open(fileobj=io.BytesIO(engine.api.put_archive.call_args.args[2])) as tar:
            files = {posixpath.join(VOLUME, each.name): (tar.extractfile(each).read(), each.uid, each.gid, each.mode) for each in tar}
        services = blueprint.model["services"]
        assert not any(service.get("configs") or service.get("secrets") for service in services.values())
        assert not any(secret.get("external") for secret in blueprint.model["secrets"].values())
        assert all(mount["read_only"] for service in services.values() for mount in service["volumes"])
        return {name: {m["target"]: files.get(m["source"], m["source"]) for m in service["volumes"]} for name, service in services.items()}

    return mount


@pytest.fixture
def fill(define, deliver):
    def fill_for_tasks(template, **db):
        db |= {
            "configs": [{"source": "conf"}, {"source": "inner", "target": "/etc/inner"}],
            "secrets": [{"source": "key", "target": "word"}],
        }
        configs = define("conf", template, template_driver="golang") | define("inner", '{{ env "A" }}', template_driver="golang")
        tasks = deliver(db, configs=configs, secrets=define("key", "k3y {{.Task.Slot}}\n"))
        return [files["/conf"][0].decode() for files in tasks.values()]

    return fill_for_tasks


@pytest.mark.parametrize("mode", [0o400, "0400"])
def test_each_use_has_its_own_owner_and_mode_and_by_default_anybody_may_read(define, deliver, mode):
    content = b'\xff\r\n$$ {{ env "A" }}'
    uses = [{"source": "key"}, {"source": "key", "target": "/etc/key", "uid": "101", "gid": "102", "mode": mode}]
    files = deliver({"secrets": uses, "configs": [{"source": "conf"}]}, secrets=define("key", content), configs=define("conf", ""))["db"]
    assert files == {"/run/secrets/key": (content, 0, 0, 0o444), "/etc/key": (content, 101, 102, 0o400), "/conf": (b"", 0, 0, 0o444)}


def test_an_external_secret_has_a_made_up_value(deliver):
    secrets = {"key": {"external": True, "name": "a key; $(false)"}}
    files = deliver({"secrets": [{"source": "key", "target": "word", "uid": "7"}]}, secrets=secrets)["db"]
    assert files == {"/run/secrets/word": (make_up_value("a key; $(false)").encode(), 7, 0, 0o444)}


@pytest.mark.parametrize(
    ("template", "filled"),
    [
        ('sync {{ env "SYNC" }} {{env `SLOT`}} [{{ env "PATH" }}] {{ env "PRICE" }} $HOME }}\n', "sync always s1 [] 5$ $HOME }}\n"),
        ('[{{ env "SPACED" }}]', "[a1b]"),
        ('key {{ secret "word" -}}\n  ; {{- /* a }}\n comment */ -}} !', "key k3y {{.Task.Slot}}\n;!"),
        ('{{ config "/etc/inner" }}', '{{ env "A" }}'),
        ('{{ "{{" }} {{ index .Service.Labels "com.docker.stack.namespace" }}', "{{ shop"),
    ],
)
def test_a_template_is_filled_in_once(fill, template, filled):
    variables = {"SYNC": "always", "SLOT": "s{{.Task.Slot}}", "SPACED": "a  {{- .Task.Slot -}}  b", "PRICE": "5$$"}
    assert fill(template, environment=variables) == [filled]


def test_replicas_differ_only_if_their_files_do(fill):
    assert fill("id {{.Task.Slot}}", deploy={"replicas": 2}) == ["id 1", "id 2"]
    assert fill('{{ env "A" }}', deploy={"replicas": 2}, environment={"A": 5}) == ["5"]


@pytest.mark.parametrize(
    "action",
    ['{{ if env "s3cret" }}a{{ end }}', '{{ env "s3cret" | printf "%q" }}', "{{.Node.Platform.OS}}", '{{ env "s3cret\\n" }}', "{{ s3cret"],
)
def test_any_other_template_is_refused_by_its_line(fill, action):
    with pytest.raises(UsageError, match=r"configs: conf.* line 2") as refusal:
        fill(f"first\n{action}")
    assert "s3cret" not in str(refusal.value)


def test_a_template_reads_only_the_files_of_its_task(fill):
    with pytest.raises(UsageError, match="secret key"):
        fill('{{ secret "key" }}')


@pytest.mark.parametrize(("use", "settings"), [({"uid": "redis"}, {}), ({}, {"template_driver": "jinja"}), ({}, {"file": "/"})])
def test_what_swarm_would_not_deploy_is_refused(define, deliver, use, settings):
    with pytest.raises(UsageError, match="configs: conf"):
        deliver({"configs": [{"source": "conf", **use}]}, configs=define("conf", "", **settings))


def test_an_engine_that_cannot_mount_the_written_files_gets_only_plain_ones(define, deliver):
    db, configs = {"configs": [{"source": "conf"}]}, define("conf", "a")
    assert deliver(db, can_mount_path=False, configs=configs) == {"db": {"/conf": configs["conf"]["file"]}}
    with pytest.raises(SetupError, match="configs: conf"):
        deliver(db, can_mount_path=False, configs=define("conf", "a", template_driver="golang"))
