"""The S3 target against SeaweedFS on loopback: runs by URL, their verdicts, refusals, and what is left in the bucket."""

import asyncio
import contextlib
import json

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.targets.s3 import objects
from splitbrain.targets.s3.connection import Bucket
from tests.harness.runs import splitbrain
from tests.targets.loopback_nodes import needs_micromamba, start_nodes, wait_until
from tests.targets.tls_servers import make_target

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing, needs_micromamba]

SECRET = "very-secret-key"
IDENTITIES = [
    {"name": "app", "credentials": [{"accessKey": "app", "secretKey": SECRET}], "actions": ["Admin"]},
    {"name": "reader", "credentials": [{"accessKey": "reader", "secretKey": SECRET}], "actions": ["Read", "List"]},
]


@contextlib.contextmanager
def start_store(version, folder):
    """Start SeaweedFS with the bucket `shop`, which has one object. Yield a connection to that bucket, with its target and site."""
    (folder / "s3.json").write_text(json.dumps({"identities": IDENTITIES}))
    target = make_target("s3", version=version, user="app", password=SECRET)

    def add_identities(service):
        return service._replace(argv=[*service.argv, f"-config={folder}/s3.json"], env={}) if "s3" in service.argv else service

    with start_nodes(target, 3, folder, add_identities) as site:
        shop = make_target("s3", user="app", password=SECRET, bucket="shop")
        with contextlib.closing(Bucket(shop.access(site.nodes[2], site, 30.0))) as bucket:
            bucket.call("create_bucket")
            wait_until(lambda: put_picture(bucket))
            bucket.target, bucket.site = target, site
            yield bucket


def put_picture(bucket):
    with contextlib.suppress(Indefinite):  # the volume server may not have joined yet
        return bucket.call("put_object", Key="picture", Body=b"meadow")
    return None


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    with start_store("4.18", tmp_path_factory.mktemp("seaweedfs")) as bucket:
        yield bucket


def run_by_url(bucket, folder, *words, url="s3://shop", user="app", secret=SECRET):
    env = {"AWS_ACCESS_KEY_ID": user, "AWS_SECRET_ACCESS_KEY": secret, "AWS_SESSION_TOKEN": "", "AWS_EC2_METADATA_DISABLED": "true"}
    endpoint = f"endpoint=http://{bucket.site.address(bucket.site.nodes[2])}:8333"
    done = splitbrain(
        "run", url, "--yes", "--rate", 200, "-o", endpoint, "--healthy", 3, "--time-limit", 3, "--no-html", *words, cwd=folder, env=env
    )
    assert secret not in done.stdout + done.stderr + "".join(path.read_text(errors="replace") for path in folder.rglob("*.*"))
    assert bucket.list_keys("") == ["picture"]
    return done


@pytest.mark.parametrize("workload", ["register", "set"])
def test_a_correct_store_is_valid_and_left_as_it_was(store, tmp_path, workload):
    done = run_by_url(store, tmp_path, "--workload", workload)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_default_run_finds_that_conditional_writes_are_not_atomic(tmp_path_factory, tmp_path):
    with start_store("4.09", tmp_path_factory.mktemp("seaweedfs")) as bucket:
        done = run_by_url(bucket, tmp_path, "--details")
    assert done.returncode == 1 and "lost-update" in done.stdout, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"secret": "guessed-key"}, "rejects the login"),
        ({"user": "reader"}, "may not write"),
        ({"url": "s3://missing"}, "the bucket missing does not exist"),
    ],
)
def test_bad_input_is_refused_before_any_write(store, tmp_path, given, message):
    done = run_by_url(store, tmp_path, **given)
    assert done.returncode == 254 and message in done.stderr, done.stderr
    assert [each["Name"] for each in store.call("list_buckets")["Buckets"]] == ["shop"]


def test_a_run_in_a_project_removes_its_own_bucket(store):
    target, site = store.target, store.site
    asyncio.run(target.set_up(site))
    asyncio.run(target.set_up(site))
    with contextlib.closing(target.client(target.access(site.nodes[2], site, 30.0))) as client:
        client.open()
        assert client.cas("abc123-k", None, 1) and not client.cas("abc123-k", None, 2) and client.cas("abc123-k", 1, 2)
        with pytest.raises(Definite, match="PreconditionFailed"):
            client._put("k", 3, IfNoneMatch="*")
        assert client.read("abc123-k") == 2
        assert objects.remove_run(client.bucket) == 2 and objects.remove_run(client.bucket) == 0
    assert [each["Name"] for each in store.call("list_buckets")["Buckets"]] == ["shop"]


def test_all_versions_of_only_this_runs_objects_are_removed(store):
    target = make_target("s3", user="app", password=SECRET, bucket="versions")
    with contextlib.closing(Bucket(target.access(store.site.nodes[2], store.site, 30.0))) as bucket:
        bucket.call("create_bucket")
        bucket.call("put_bucket_versioning", VersioningConfiguration={"Status": "Enabled"})
        for key in ("splitbrain-abc123-k", "splitbrain-abc123-k", "splitbrain-abc124-k"):
            bucket.call("put_object", Key=key, Body=b"1")
        bucket.call("delete_object", Key="splitbrain-abc123-k")
        site = type(store.site)(**vars(store.site) | {"nodes": store.site.nodes[2:]})
        assert not asyncio.run(target.survey(site)).unsafe
        assert objects.remove_run(bucket) == 1 and objects.find_runs(bucket) == ["abc124"]
        left = bucket.call("list_object_versions")
        assert [each["Key"] for each in left["Versions"]] == ["splitbrain-abc124-k"] and not left.get("DeleteMarkers")
        bucket.call("delete_bucket")


def test_heal_removes_only_what_runs_have_left(store):
    for key in ("splitbrain-abc125-r0", "splitbrain-notes"):
        store.call("put_object", Key=key, Body=b"1")
    endpoint = f"http://{store.site.address(store.site.nodes[2])}:8333"
    heal = ["heal", f"s3://app:{SECRET}@shop?endpoint={endpoint}", "--all"]
    refused = splitbrain(*heal)  # no run on this machine wrote that object
    assert refused.returncode == 254 and "add --yes" in refused.stderr and "splitbrain-abc125-r0" in store.list_keys("")
    done = splitbrain(*heal, "--yes")
    assert done.returncode == 0 and store.list_keys("") == ["picture", "splitbrain-notes"], done.stdout + done.stderr
    store.call("delete_object", Key="splitbrain-notes")
