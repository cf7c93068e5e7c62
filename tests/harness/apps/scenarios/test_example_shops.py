"""The scenarios of examples/loyalty, and those of examples/market on Kubernetes, find exactly the planted bugs."""

import pytest

from testkit.harness.market import ALSO_EARLY_ACK, BUGS, FOLDER, describe_state, list_findings, run_docker, start_project
from testkit.kubernetes.images import AGENT
from testkit.kubernetes.lab import CONTEXT
from tests.harness.long_runs import IN_DOCKER, LONG_RUNS, TOP, prepare_base_image, run_to_verdict

pytestmark = [*LONG_RUNS, *IN_DOCKER]

LOYALTY_BUGS = {
    ("points are spent only once", "read-modify-write"),
    ("the balance matches the redemptions", "read-modify-write"),
    ("an accepted purchase earns its points", "early-acknowledgement"),
    ("an accepted purchase earns its points", "lost-job"),
}
DOUBLE_CREDIT = ("no purchase earns points twice", "retry-without-key")  # needs a redelivery, so the bug auto-ack hides it
MARKET_BUGS = {
    "checkout": {ALSO_EARLY_ACK, *(BUGS[name] for name in ("oversell", "dual-write", "double-charge", "early-ack"))},
    "wallet": {BUGS["lost-update"]},
    "price": {BUGS["stale-cache"]},
}


@pytest.mark.parametrize(("bugs", "expected"), [("all", LOYALTY_BUGS), ("double-credit", {DOUBLE_CREDIT}), ("none", set())])
def test_loyalty_in_docker(bugs, expected, tmp_path, monkeypatch):
    monkeypatch.setenv("LOYALTY_PASSWORD", "open-sesame")
    with start_project(bugs, TOP / "examples" / "loyalty") as project:
        before = describe_state(project)
        results = run_to_verdict(f"examples/loyalty/loyalty.toml --compose {project} --yes-outside --allow-faults kill --no-html", tmp_path)
        assert describe_state(project) == before
    assert list_findings(results) == expected
    assert results["valid"] is (not expected), results["reason"]


@pytest.fixture(scope="module", params=["all", "none"])
def market(request, kubernetes_lab, tmp_path_factory):
    """The namespace of the shop with all of its bugs, or with none."""
    prepare_base_image()
    images = {f"market-{name}:dev": FOLDER / name for name in ("app", "nginx", "postgres", "redis")}
    for image, folder in images.items():
        run_docker("build", "-q", "-t", image, str(folder))
    kubernetes_lab.load_docker_images(*images)
    manifest = tmp_path_factory.mktemp("market") / "market.yaml"
    manifest.write_text((FOLDER / "kubernetes.yaml").read_text().replace("BUGS, value: all", f"BUGS, value: {request.param}"))
    namespace = kubernetes_lab.deploy(str(manifest), f"market-{request.param}")
    yield namespace
    kubernetes_lab.kubectl("delete", "namespace", namespace, "--wait=false")


@pytest.mark.kubernetes
@pytest.mark.parametrize("scenario", MARKET_BUGS)
def test_market_on_kubernetes(kubernetes_lab, market, scenario, tmp_path):
    expected = MARKET_BUGS[scenario] if market == "market-all" else set()
    before = kubernetes_lab.describe_namespace(market)
    where = f"--context {CONTEXT} --namespace {market} --agent-image {AGENT} --yes-outside --allow-faults kill"
    results = run_to_verdict(f"examples/market/market.toml {where} --trial {scenario}", tmp_path)
    assert list_findings(results) == expected
    assert results["valid"] is (not expected), results["reason"]
    assert kubernetes_lab.describe_namespace(market) == before
