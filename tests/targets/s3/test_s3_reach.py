"""What a run's objects reach in an owner's bucket: against an imitation of Amazon's API, and against rclone and MinIO."""

import asyncio
import base64
import contextlib
import hashlib
import json
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote, urlsplit

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.targets.s3 import objects
from splitbrain.targets.s3.connection import Bucket
from tests.harness.runs import splitbrain
from tests.targets.loopback_nodes import needs_micromamba, scripted_server
from tests.targets.store_servers import RUN_ID, call_target, open_target, run_briefly, start_minio, start_rclone, survey

DENIED = 403, "<Error><Code>AccessDenied</Code><Message>no</Message></Error>"
VERSIONED = {"GET versioning": "<V><Status>Enabled</Status></V>"}
ONE_OBJECT = "<L><Contents><Key>in/a</Key></Contents></L>"


@contextlib.contextmanager
def imitate_store(answers):
    """Yield the URL of shop/in and the requests. `answers` maps "METHOD subresource" to a body, or to (status, body, headers)."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def respond(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            url = urlsplit(self.path)
            kind = f"{self.command} {re.split('[=&]', url.query)[0]}".strip()
            requests.append((kind, unquote(url.path) + "?delete" * (kind == "POST delete")))
            answer = {"GET list-type": ONE_OBJECT, "GET policy": "", **answers}.get(kind, "<Empty/>")
            status, body, headers = (200, answer, {}) if isinstance(answer, str) else (*answer, {})[:3]
            self.send_response(status)
            for name, value in {"Content-Length": len(body), "ETag": '"1"', **headers}.items():
                self.send_header(name, str(value))
            self.end_headers()
            self.wfile.write(body.encode())

        do_GET = do_POST = do_PUT = do_DELETE = respond

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"s3://app:very-secret@shop/in?endpoint=http://127.0.0.1:{server.server_address[1]}", requests
        finally:
            server.shutdown()


def notify(event="s3:ObjectCreated:*", **filters):
    rules = "".join(f"<FilterRule><Name>{name}</Name><Value>{value}</Value></FilterRule>" for name, value in filters.items())
    rule = f"<Queue>arn:thumbnails</Queue><Event>{event}</Event><Filter><S3Key>{rules}</S3Key></Filter>"
    return {"GET notification": f"<N><QueueConfiguration>{rule}</QueueConfiguration></N>"}


def replicate(condition, status="Enabled"):
    rule = f"<Status>{status}</Status>{condition}<Destination><Bucket>arn:backup</Bucket></Destination>"
    return {**VERSIONED, "GET replication": f"<R><Rule>{rule}</Rule></R>"}


def expire(when, prefix=""):
    rule = f"<ID>old</ID><Status>Enabled</Status><Filter><Prefix>{prefix}</Prefix></Filter><Expiration>{when}</Expiration>"
    return {"GET lifecycle": f"<L><Rule>{rule}</Rule></L>"}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("answers", "unsafe"),
    [
        ({}, ""),
        (VERSIONED, ""),
        ({**VERSIONED, "GET versions": DENIED}, "may not list the versions"),
        ({"GET versioning": "<V><Status>Enabled</Status><MfaDelete>Enabled</MfaDelete></V>"}, "MFA delete"),
        ({"GET object-lock": "<O><Rule><DefaultRetention><Days>9</Days></DefaultRetention></Rule></O>"}, "Object Lock"),
        ({"GET object-lock": "<O><ObjectLockEnabled>Enabled</ObjectLockEnabled></O>"}, ""),
        (notify(), "arn:thumbnails"),
        (notify("s3:ObjectRemoved:Delete", Prefix="in%2F"), "arn:thumbnails"),
        (notify(prefix="in/splitbrain-a"), "arn:thumbnails"),
        (notify(prefix="uploads/"), ""),
        (notify(suffix=".jpg"), ""),
        (notify("s3:ObjectRestore:*"), ""),
        ({"GET notification": "<N><EventBridgeConfiguration/></N>"}, "EventBridge"),
        (replicate("<Filter/>"), "arn:backup"),
        (replicate("<Prefix>in</Prefix>"), "arn:backup"),
        (replicate("<Filter><Prefix>out/</Prefix></Filter>"), ""),
        (replicate("<Filter><And><Prefix>in/</Prefix><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter>"), ""),
        (replicate("<Filter/>", "Disabled"), ""),
        (expire("<Date>2020-01-01T00:00:00Z</Date>"), "expires a run's objects at once"),
        (expire("<Date>2020-01-01T00:00:00Z</Date>", "logs/"), ""),
        (expire("<Days>1</Days>"), ""),
        ({"GET versioning": "<V><Status>Suspended</Status></V>", "GET versions": DENIED}, "may not list the versions"),
        ({"GET notification": notify()["GET notification"].replace("Queue", "Topic")}, "arn:thumbnails"),
        ({"GET notification": notify()["GET notification"].replace("Queue", "CloudFunction")}, "arn:thumbnails"),
        (notify(suffix=".mp4"), ""),
        (notify(suffix=".1"), "arn:thumbnails"),
    ],
)
def test_only_a_configuration_that_keeps_or_passes_on_objects_is_refused(answers, unsafe):
    with imitate_store(answers) as (url, requests):
        found = survey(url)
    assert unsafe in found.unsafe and bool(found.unsafe) == bool(found.way_out) == bool(unsafe) and not found.risk
    assert all(kind.startswith("GET") for kind, _ in requests)


@pytest.mark.costly_after(2)
@pytest.mark.parametrize(
    ("when", "target", "size_filter", "size_default", "is_refused"),
    [
        ("<Days>0</Days>", "COLD-TIER", "", "", True),
        ("<Date>2020-01-01T00:00:00Z</Date>", "GLACIER", "", "varies_by_storage_class", True),
        ("<Days>0</Days>", "GLACIER", "<ObjectSizeGreaterThan>1</ObjectSizeGreaterThan>", "all_storage_classes_128K", True),
        ("<Days>0</Days>", "GLACIER", "", "all_storage_classes_128K", False),
        ("<Days>0</Days>", "INTELLIGENT_TIERING", "", "varies_by_storage_class", False),
        ("<Days>0</Days>", "GLACIER", "<ObjectSizeGreaterThan>50000</ObjectSizeGreaterThan>", "", False),
        ("<Days>30</Days>", "GLACIER", "", "", False),
    ],
)
def test_a_rule_that_archives_small_objects_at_once_is_refused(when, target, size_filter, size_default, is_refused):
    rule = f"<Status>Enabled</Status><Filter>{size_filter}</Filter><Transition>{when}<StorageClass>{target}</StorageClass></Transition>"
    headers = {"x-amz-transition-default-minimum-object-size": size_default} if size_default else {}
    with imitate_store({"GET lifecycle": (200, f"<L><Rule>{rule}</Rule></L>", headers)}) as (url, _):
        assert (f"to {target} at once" in survey(url).unsafe) is is_refused


def test_an_access_log_is_named():
    with imitate_store({"GET logging": "<B><LoggingEnabled><TargetBucket>audit</TargetBucket></LoggingEnabled></B>"}) as (url, _):
        found = survey(url)
    assert "access log in the bucket audit" in found.reaches[0] and not (found.unsafe or found.risk)


@pytest.mark.parametrize("bucket", ["shop", ""])
def test_what_no_request_shows_is_said_before_consent(bucket):
    with imitate_store({}) as (url, _):
        assert "minimum storage time" in " ".join(survey(url.replace("shop/in", "shop"), bucket=bucket).hidden)


def test_propagation_that_the_user_accepts_is_still_named():
    with imitate_store(notify() | replicate("<Filter/>") | expire("<Days>1</Days>")) as (url, _):
        found = survey(url, propagate=True)
    assert not found.unsafe and all(word in " ".join(found.reaches) for word in ("arn:thumbnails", "arn:backup", "versions", "rule old"))


@pytest.mark.parametrize(
    ("denied", "risk"),
    [
        (("versioning", "object-lock", "replication", "notification"), "Object Lock or replication rules or notifications"),
        (("object-lock", "replication", "lifecycle", "policy"), ""),  # the first two need versioning, which is off
    ],
)
def test_hidden_configuration_is_named_with_its_permission(denied, risk):
    with imitate_store({f"GET {name}": DENIED for name in denied}) as (url, _):
        found = survey(url)
    assert risk in found.risk and bool(found.risk) == bool(risk) and not found.unsafe
    assert found.hidden[0].count("(needs s3:Get") == len(denied)


def test_accepting_propagation_does_not_accept_a_hidden_object_lock():
    with imitate_store(VERSIONED | {f"GET {name}": DENIED for name in ("object-lock", "replication", "notification")}) as (url, _):
        assert survey(url, propagate=True).risk.startswith("the bucket's Object Lock may")


def test_a_policy_that_denies_deletes_stops_a_run_before_its_first_write():
    policy = json.dumps({"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:Delete*", "Resource": "arn:aws:s3:::shop/*"}]})
    with imitate_store({"GET policy": policy, "DELETE": DENIED}) as (url, requests):
        assert "denies deletes" in survey(url).warnings[0]
        with pytest.raises(UsageError, match="may not write and delete"):
            call_target("set_up", url)
    assert "PUT" not in dict(requests)


@pytest.mark.parametrize(
    ("answers", "says", "left", "puts"),
    [
        ({"POST delete": "<D><Error><Key>k</Key><Code>AccessDenied</Code></Error></D>"}, "cannot be removed", "-ready is left", 1),
        ({"GET versioning": DENIED, "GET versions": DENIED, "PUT": (200, "", {"x-amz-version-id": "7"})}, "may not list", "nothing", 1),
        (
            {"GET versioning": DENIED, "DELETE versionId": DENIED, "DELETE": (200, "", {"x-amz-delete-marker": "true"})},
            "keeps",
            "marker",
            0,
        ),
        ({"GET versioning": DENIED, "GET versions": DENIED, "PUT": (200, "", {"x-amz-version-id": "null"})}, "may not list", "nothing", 1),
        ({"PUT": (400, "<Error><Code>XMinioAdminBucketQuotaExceeded</Code></Error>")}, "is full", "nothing", 1),
    ],
)
def test_what_only_a_write_shows_stops_a_run_after_one_object(answers, says, left, puts):
    with imitate_store(answers) as (url, requests), pytest.raises(UsageError, match=says) as refused:
        call_target("set_up", url)
    assert left in refused.value.left and [kind for kind, _ in requests].count("PUT") == puts


def test_a_store_without_batch_deletes_is_cleaned_up_one_by_one():
    with imitate_store({"POST delete": (501, "<Error><Code>NotImplemented</Code></Error>")}) as (url, requests):
        target, site = open_target(url)
        assert asyncio.run(target.tidy(site, f"{RUN_ID}-")) == 1
    assert requests[-1] == ("DELETE", "/shop/in/a")


def test_heal_finds_a_run_of_which_only_versions_are_left():
    versions = f"<L><DeleteMarker><Key>in/splitbrain-{RUN_ID}-r1</Key><VersionId>7</VersionId></DeleteMarker></L>"
    with imitate_store({**VERSIONED, "GET versions": versions}) as (url, _):
        assert call_target("find_runs", url) == [RUN_ID]


@pytest.mark.parametrize("bucket", ["shop", ""])
def test_the_listed_requests_are_those_that_are_sent(bucket):
    with imitate_store({}) as (url, requests):
        target, site = open_target(url if bucket else url.replace("shop/in", "shop"), bucket=bucket)
        asyncio.run(target.set_up(site))
        with contextlib.closing(target.client(target.access(site.nodes[0], site))) as client:
            client.open()
            client.write(f"{RUN_ID}-r0", 1)
            client.remove(f"{RUN_ID}-set", 1)
        asyncio.run(target.tidy(site, f"{RUN_ID}-"))
    sent = {f"{kind.split()[0]} {path}" for kind, path in requests if not kind.startswith("GET")}
    listed = [re.escape(line.partition("  ")[0]).replace("…", ".+") for line in target.list_statements(f"{RUN_ID}-")]
    assert all(any(re.fullmatch(line, each) for line in listed) for each in sent), sent
    assert all(any(re.fullmatch(line, each) for each in sent) for line in listed), sent


@pytest.mark.parametrize(
    ("statuses", "defect"),
    [
        ((200, 412, 412), ""),
        ((200, 200, 412), "ignores If-Match:"),
        ((200, 412, 200), "ignores If-None-Match:"),
        ((412,), "was true"),
        ((501,), "does not support"),
        ((400,), "does not support"),
    ],
)
def test_mishandled_conditions_are_named(statuses, defect):
    bodies = {200: "", 412: "<Error><Code>PreconditionFailed</Code></Error>", 501: "<Error><Code>NotImplemented</Code></Error>"}
    bodies[400] = "<Error><Code>InvalidArgument</Code></Error>"
    with scripted_server(*((status, bodies[status]) for status in (200, *statuses))) as (port, _):
        target, site = open_target(f"s3://app:very-secret@shop?endpoint=http://127.0.0.1:{port}")
        with contextlib.closing(Bucket(target.access(site.nodes[0], site, 30))) as bucket:
            found = objects.find_condition_defect(bucket)
    assert defect in found and bool(found) == bool(defect)


def test_ignored_conditions_explain_a_violation_only_once_a_client_has_sent_one():
    with imitate_store({"GET": (404, "<Error><Code>NoSuchKey</Code></Error>")}) as (url, _):
        target, site = open_target(url)
        access = target.access(site.nodes[0], site, 30)
        asyncio.run(target.set_up(site))
        with contextlib.closing(target.client(access)) as client:
            client.open()
            client.write("k", 1)
            assert asyncio.run(target.figures(access)).keys() == {"warning"}
            assert client.cas("other", None, 2)
            assert asyncio.run(target.figures(access)).keys() == {"warning", "explains"}


@pytest.mark.cluster
@pytest.mark.slow
@needs_micromamba
def test_a_store_of_files_keeps_its_empty_folders_and_is_told_to_ignore_conditions(tmp_path):
    files = tmp_path / "files"
    (files / "shop/spool/incoming").mkdir(parents=True)
    before = sorted(files.rglob("*"))
    with start_rclone(files) as store:
        for path in ("shop/spool/incoming", "shop/spool/incoming/new"):
            done = splitbrain("look", store.locate(path))
            assert "spool/incoming/ is an empty directory" in done.stdout + done.stderr and sorted(files.rglob("*")) == before
        code, output = run_briefly(tmp_path, store.locate("shop/spool/incoming"))
        assert code == 254 and "use s3://shop" in output, output
        code, output = run_briefly(tmp_path, store.locate("shop/spool/new"), "--nemesis", "none")
    assert code == 1 and re.search(r"INVALID \S+ ignores If-Match", output) and "-w cas=false" in output, output
    assert "likely cause" not in output and sorted(files.rglob("*")) == before


@pytest.mark.cluster
@pytest.mark.slow
@needs_micromamba
def test_minio_reports_its_notifications_and_object_lock():
    def add_md5(request, **_):  # this release requires it
        request.headers["Content-MD5"] = base64.b64encode(hashlib.md5(request.body).digest()).decode()

    with (
        scripted_server((200, "")) as (hook, _),
        start_minio(NOTIFY_WEBHOOK_ENABLE_A="on", NOTIFY_WEBHOOK_ENDPOINT_A=f"http://127.0.0.1:{hook}") as store,
    ):
        store.create_bucket(Bucket="shop")
        rule = {"QueueArn": "arn:minio:sqs::A:webhook", "Events": ["s3:ObjectCreated:*"]}
        rule["Filter"] = {"Key": {"FilterRules": [{"Name": "prefix", "Value": "uploads/"}]}}
        store.put_bucket_notification_configuration(Bucket="shop", NotificationConfiguration={"QueueConfigurations": [rule]})
        assert "A:webhook" in survey(store.locate("shop/uploads")).unsafe and not survey(store.locate("shop/tests")).unsafe
        store.create_bucket(Bucket="vault", ObjectLockEnabledForBucket=True)
        assert not survey(store.locate("vault")).unsafe
        store.meta.events.register("before-sign.s3.PutObjectLockConfiguration", add_md5)
        lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
        store.put_object_lock_configuration(Bucket="vault", ObjectLockConfiguration=lock)
        assert "Object Lock" in survey(store.locate("vault")).unsafe
        with pytest.raises(UsageError, match="cannot be removed"):  # as for a user who may not read that configuration
            call_target("set_up", store.locate("vault"))
        assert len(store.list_object_versions(Bucket="vault")["Versions"]) == 1
