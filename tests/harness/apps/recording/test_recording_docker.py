"""The recorder at examples/market in Docker, whose nginx also has published ports, TLS and HTTP/2."""

import asyncio
import secrets
import shutil
import subprocess
import sys

import pytest

from splitbrain.harness.apps.recording import watching
from splitbrain.harness.apps.recording.recorder import record
from splitbrain.harness.apps.recording.sending import describe_answer, send_again
from splitbrain.harness.apps.recording.state.project import ProjectState
from splitbrain.harness.apps.scenarios.attaching import open_application
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.secrets.masking import clear_secrets
from splitbrain.harness.store.trials import TrialLog
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.market import FOLDER, describe_state, list_containers, run_docker, start_project
from testkit.programs import needs_programs

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.timing,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
    needs_programs("curl"),
]
LISTEN = "listen 80; listen 81 http2; listen 443 ssl http2; ssl_certificate /tls.pem; ssl_certificate_key /tls.pem;"
USE = """set -e
post() { curl -fsSk --noproxy '*' -m 60 -H 'Content-Type: application/json' -d "$@"; }
post '{"price": 10, "stock": 1}' "http://$1/products"
post '{"customer": "ann"}' "http://$2:81/products/1/orders" --http2-prior-knowledge
post '{"customer": "bob"}' "http://$2/products/1/orders" || true
"$5" -c "import psycopg; psycopg.connect('postgresql://market:market-password@$4/market', autocommit=True).execute('TABLE orders')"
post '{}' "https://$3/wallets"
post '{"amount": 1}' "https://$3/wallets/1/deposits" & post '{"amount": 2}' "http://$1/wallets/1/deposits"; wait $!
"""


@pytest.fixture
def market(tmp_path):
    folder = shutil.copytree(FOLDER, tmp_path / "market")
    pem = str(folder / "nginx" / "tls.pem")
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", pem]
    subprocess.run(["openssl", "req", "-x509", *key, "-subj", "/CN=market", "-out", pem], check=True, capture_output=True)
    for name, old, new in [
        ("nginx/nginx.conf", "listen 80;", LISTEN),
        ("nginx/Dockerfile", "EXPOSE", "COPY tls.pem /\nEXPOSE"),
        ("compose.yaml", "build: nginx", 'build: nginx\n    ports: ["127.0.0.1::80", "127.0.0.1::443"]'),
        ("compose.yaml", "build: postgres", 'build: postgres\n    ports: ["127.0.0.1::5432"]'),
    ]:
        (folder / name).write_text((folder / name).read_text().replace(old, new))
    with start_project("none", folder) as name:
        yield name
    clear_secrets()


async def test_requests_are_recorded_at_every_usual_address(market, monkeypatch, tmp_path):
    monkeypatch.setattr(watching, "FIRST_QUIET_S", 1.0)
    [nginx], [postgres], before = list_containers(market, "nginx"), list_containers(market, "postgres"), describe_state(market)
    plain, tls, database = (run_docker("port", *each) for each in [(nginx, "80"), (nginx, "443"), (postgres, "5432")])
    command = ["sh", "-c", USE, "sh", plain, before[f"/{nginx}"][2][0], tls, database, sys.executable]
    run_id, tracker = secrets.token_hex(3), ChangeTracker(TrialLog("", []))
    async with open_application(Attach(compose=market), run_id, [], False, print) as application:
        await application.wait_for_workers()
        state = await asyncio.to_thread(ProjectState, application, run_id)
        try:
            await asyncio.to_thread(state.begin)
            tracker.watch(state.opened)
            recording = await record(application, state, tracker, command, print)
            assert (recording.exit_code, recording.notes) == (0, [])
            found = [(each.service, each.route, each.is_http2, each.is_refused, each.problem) for each in recording.requests]
            assert [*found[:4], *sorted(found[4:])] == [
                ("nginx", "POST /products", False, False, ""),
                ("nginx", "POST /products/*/orders", True, False, ""),
                ("nginx", "POST /products/*/orders", False, True, ""),
                ("api", "POST /wallets", False, False, ""),
                ("api", "POST /wallets/*/deposits", False, False, ""),
                ("nginx", "POST /wallets/*/deposits", False, False, ""),
            ]
            product, order, refusal, _, *deposits = recording.requests
            assert "payments" in {each.point.receiver for each in order.messages}  # the worker's call
            assert {each.values["balance"] for request in deposits for each in tracker.list_changes(request.ledger)} == {1, 2}
            for request, like in [(product, product), (order, refusal), *((each, each) for each in deposits)]:
                assert describe_answer(await asyncio.to_thread(send_again, request, application)) == like.shape
        finally:
            assert await asyncio.to_thread(state.close) == ([], [])
    assert describe_state(market) == before
