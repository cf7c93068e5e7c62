"""`splitbrain serve` serves only stored runs, only to local host names with its token, and follows a run in progress."""

import contextlib
import csv
import http.client
import io
import json
import re
import subprocess
import sys
import zipfile
from urllib.parse import urljoin, urlsplit

import pytest

from splitbrain.__main__ import guarded
from splitbrain.harness.cli.web.listing import Row, format_csv, list_options
from splitbrain.harness.store.plan import Plan, write_plan
from testkit.harness.stored_runs import write_stored_run

RUN, OTHER, LIVE = "20260101T000000-x-abcdef", "20260102T000000-x-abcdee", "20260103T000000-x-abcded"


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    """A store with two checked runs, and a secret file next to it."""
    store = tmp_path_factory.mktemp("browse") / "store"
    (store.parent / "secret").write_text("secret")
    for name in (RUN, OTHER):
        folder = write_stored_run(store / name, 400)
        assert guarded(["show", str(folder), "--json"]) == 1
        (folder / "link").symlink_to(store.parent / "secret")
    return store


@contextlib.contextmanager
def serve(store):
    """Start a server of this store, and yield the address that it prints."""
    command = [sys.executable, "-P", "-m", "splitbrain", "serve", "--port", "0", "--store", str(store)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            yield urlsplit(server.stdout.readline().split()[0])
        finally:
            server.kill()


@pytest.fixture(scope="module")
def address(store):
    with serve(store) as printed:
        yield printed


def request(address, path, host="localhost", method="GET"):
    connection = http.client.HTTPConnection("127.0.0.1", address.port, timeout=20)
    connection.request(method, path, headers={"Host": host})
    return connection.getresponse()


@pytest.fixture(scope="module")
def get(address):
    """A function that queries the server below its token: get(path, host=...) -> (status, body as bytes)."""

    def ask(path, host="localhost"):
        answer = request(address, address.path.rstrip("/") + path, host)
        return answer.status, answer.read()

    return ask


ROUTES = ["", "runs.csv", f"compare?run={RUN}&run={OTHER}", f"run/{RUN}", f"run/{RUN}/state", f"run/{RUN}/zip", "no-such-page"]


@pytest.mark.parametrize("route", ROUTES)
def test_a_request_without_the_token_learns_nothing(address, route):
    token = address.path.strip("/")
    refusal = request(address, "/").read()
    assert token.encode() not in refusal and RUN.encode() not in refusal
    for start in ("/", "//", f"/{token[:-1]}/", f"/{token}0/", f"/{'0' * len(token)}/", "/%C3%B6%FF/", f"/x/../{token}/"):
        answer = request(address, start + route)
        assert (answer.status, answer.read()) == (403, refusal)
    assert request(address, f"/{route}", method="HEAD").status == 403


@pytest.mark.parametrize("route", ROUTES)
def test_the_browser_is_not_led_to_pass_the_token_on(address, route):
    answer = request(address, address.path + route)
    assert answer.getheader("Referrer-Policy") == "no-referrer" and answer.getheader("Set-Cookie") is None


@pytest.mark.parametrize("route", ["", f"compare?run={RUN}&run={OTHER}"])
def test_links_and_forms_keep_the_token(address, route):
    page = request(address, address.path + route).read().decode()
    links = [link for link in re.findall('(?:href|action)="([^"]*)"', page) if not link.startswith("data:")]
    assert len(links) >= 3 and address.path not in page
    assert {request(address, urljoin(address.path + route, link)).status for link in links} == {200}


def test_each_start_has_another_token(store, address):
    with serve(store) as other:
        assert len(other.path) > 32 and request(other, address.path).status == 403


@pytest.mark.costly
def test_index_lists_every_run_with_its_verdict(get):
    text = get("/")[1].decode()
    assert text.index(OTHER) < text.index(RUN) and text.count('<td class="invalid">invalid</td>') == 2
    assert "2026-01-01 00:00:00" in text and "a read returned a value that had already been overwritten" in text


def test_run_has_a_report_a_zip_and_a_comparison(get, store):
    assert "Phases, faults and findings" in get(f"/run/{RUN}")[1].decode()
    with zipfile.ZipFile(io.BytesIO(get(f"/run/{RUN}/zip")[1])) as packed:
        assert {f"{RUN}/history.jsonl", f"{RUN}/results.json"} <= set(packed.namelist()) and f"{RUN}/link" not in packed.namelist()
    write_plan(Plan("quorum_store", workload="register", seed=1, target_options={"mode": "lww"}), store / OTHER / "plan.toml")
    both = get(f"/compare?run={RUN}&run={OTHER}")[1].decode()
    assert re.findall("<code>(.*?)</code>", both) == ["target_options.mode = &#34;lww&#34;"]
    assert both.count('<section class="card">') == 2 and "<script>document" not in both
    assert both.count("<th>writes down</th>") == 2


@pytest.mark.parametrize(
    "path", ["/run/..", "/run/%2e%2e%2fsecret", "/run/../secret", "/run/latest", "/run/x", "/run/x/zip", "/compare?run=x&run=y"]
)
def test_other_paths_return_404(get, path):
    status, body = get(path)
    assert status == 404 and b"secret" not in body


@pytest.mark.parametrize(("host", "code"), [("evil.example", 400), ("127.0.0.1:8321", 200), ("[::1]:8321", 200), ("localhost", 200)])
def test_only_local_host_names_are_accepted(get, host, code):
    assert get("/", host)[0] == code


def test_state_follows_a_run_in_progress(get, store):
    folder = write_stored_run(store / LIVE, 400)
    events = [json.loads(line) for line in (folder / "events.jsonl").read_text().splitlines()]
    (folder / "events.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events if event.get("phase") not in ("heal", "end")))
    lines = (folder / "history.jsonl").read_text().splitlines()
    until = next(index for index, line in enumerate(lines) if '"heal"' in line)
    (folder / "history.jsonl").write_text("\n".join(lines[:until]) + "\n")
    assert "active faults" in get(f"/run/{LIVE}")[1].decode() and 'class="running"' in get("/")[1].decode()
    state = json.loads(get(f"/run/{LIVE}/state")[1])
    assert state["running"] and state["phase"] == "fault" and state["latest"]["ok"] > 100
    assert state["nodes"] == {"n1": True, "n2": True, "n3": True}
    assert state["faults"] == ["partition n1→n2, n2→n1, n1→n3, n3→n1"]
    more = [("nemesis:8", "invoke", "pause", {}), ("nemesis:8", "ok", "pause", {"nodes": ["n2"]})]
    more += [("nemesis:8", type_, "heal", {"of": 900_000}) for type_ in ("invoke", "ok")]
    told = []
    for index, (process, type_, f, value) in enumerate(more, 900_000):
        with (folder / "history.jsonl").open("a") as file:
            file.write(json.dumps({"index": index, "time": 1, "process": process, "type": type_, "f": f, "value": value}) + "\n")
        told.append(len(json.loads(get(f"/run/{LIVE}/state")[1])["faults"]))
    assert told == [1, 2, 2, 1]  # a heal ends its own fault alone


def test_missing_store_is_a_usage_error(tmp_path, capsys):
    assert guarded(["serve", "--store", str(tmp_path / "no")]) == 254
    assert f"the store {tmp_path / 'no'} does not exist" in capsys.readouterr().err


def test_csv_export_escapes_formulas(get):
    rows = list(csv.reader(io.StringIO(get("/runs.csv")[1].decode())))
    assert rows[0][0] == "name" and {RUN, OTHER} <= {row[0] for row in rows}
    cells = ("=1+1", "+1", "-1", "@SUM(1)", "\t=1+1", 7, "a,b", '=HYPERLINK("http://x")', ("--nodes 5", "--keep"))
    (_, row) = csv.reader(io.StringIO(format_csv([Row(*cells)])))
    assert row == ["'=1+1", "'+1", "'-1", "'@SUM(1)", "\\t=1+1", "7", "a,b", '\'=HYPERLINK("http://x")', "'--nodes 5 --keep"]


def test_options_of_a_run_are_those_that_differ_from_the_defaults():
    plan = Plan("redis", workload="set", seed=3, nodes=5, time_limit=12.0, keep=True, check_timeout=9.5, service=["a", "b"])
    plan.target_options = {"wait": 1, "url": "redis://u:hunter2@h", "password": "hunter2"}
    plan.workload_options = {"name": "a b"}
    listed = list_options(plan)
    assert listed[0] == "-o wait=1" and "hunter2" not in " ".join(listed)
    assert listed[3:] == ("-w 'name=a b'", "--nodes 5", "--time-limit 12", "--service a,b", "--keep", "--timeout 9.5")
    assert list_options(Plan("redis", workload="set", nemesis=["kill"], seed=3)) == ()


def test_index_shows_the_options_of_each_run_as_text(get, store):
    folder = write_stored_run(store / "20250101T000000-x-abcdec", 10)
    write_plan(Plan("quorum_store", workload="register", rate=50.0, target_options={"mode": "<b>"}), folder / "plan.toml")
    text = get("/")[1].decode()
    assert "<code>-o &#39;mode=&lt;b&gt;&#39;</code> <code>--rate 50</code>" in text and ">not checked</td>" in text
    rows = csv.DictReader(io.StringIO(get("/runs.csv")[1].decode()))
    assert [row["verdict"] for row in rows if row["name"] == folder.name] == ["not checked"]


@pytest.mark.costly
def test_port_out_of_range_is_a_usage_error(tmp_path, capsys):
    assert guarded(["serve", "--store", str(tmp_path), "--port", "70000"]) == 254
    assert "--port 70000 is out of range" in capsys.readouterr().err
