"""Scenarios against pods on two nodes of the Kubernetes lab. The application is testkit/kubernetes/manifests/till.yaml."""

import json
import subprocess
import sys

import pytest

from testkit.harness.market import list_findings
from testkit.kubernetes.images import AGENT, PYTHON
from testkit.kubernetes.lab import CONTEXT
from testkit.kubernetes.machines import API_SERVICE, wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.timing]
SCENARIO = """
service = "shop:80"
ready = "GET /health"
within = 1

[pay]
do.pay = "POST /pay/{unique}?OPTION"
see.booked = "GET books/count/{unique}"
rule."a payment is booked once" = "ok <= booked.count <= 1"
"""


@pytest.fixture(scope="module")
def till(kubernetes_lab):
    yield kubernetes_lab.deploy("till")
    kubernetes_lab.kubectl("delete", "namespace", "till", "--wait=false")


def build_command(namespace, folder, option="", image=AGENT):
    (folder / "pay.toml").write_text(SCENARIO.replace("OPTION", option))
    where = ["--context", CONTEXT, "--namespace", namespace, "--agent-image", image, "--yes-outside", "--allow-faults=kill"]
    return [sys.executable, "-P", "-m", "splitbrain", "run", str(folder / "pay.toml"), *where, "--store", str(folder / "store")]


def run_scenario(namespace, folder, option="", *flags):
    """Return the exit code, the results and the trials."""
    done = subprocess.run([*build_command(namespace, folder, option), "--json", *flags], capture_output=True, text=True, timeout=560)
    assert done.returncode in (0, 1, 2), done.stdout + done.stderr
    return done.returncode, json.loads(done.stdout), json.loads(next(folder.glob("store/2*/trials.json")).read_text())


def list_pods(lab, namespace):
    return json.loads(lab.kubectl("-n", namespace, "get", "pods", "-o", "json"))["items"]


def wait_until_no_agent_is_left(lab, namespace):
    selector = f"--selector=splitbrain/namespace={namespace}"
    wait_until(lambda: not lab.kubectl("get", "pods", "-A", selector, "-o", "name"), "the agent pods to go", 60)


def test_a_retry_is_found_behind_a_masquerading_service_on_another_node(kubernetes_lab, till, tmp_path):
    before = kubernetes_lab.describe_namespace(till)
    with kubernetes_lab.masquerading():
        code, results, trials = run_scenario(till, tmp_path, "", "--exhaustive")  # only a second crash replaces the pod
    assert code == 1 and list_findings(results) == {("a payment is booked once", "retry-without-key")}
    witness, facts = results["anomalies"][0]["witness"], results["checkers"]["scenarios"]["facts"]
    assert "till -> ledger: POST /book/*" in witness["cause"] and f"--context {CONTEXT} --namespace {till} --trial" in witness["replay"]
    assert facts["faults"]["crash-before"] == facts["faults"]["crash-after"] == 1 and not facts["blocked"]
    assert any("dead pods of till were deleted and replaced" in note for note in trials["notes"])
    assert kubernetes_lab.describe_namespace(till) == before
    wait_until_no_agent_is_left(kubernetes_lab, till)


@pytest.mark.long
def test_the_reduced_faults_find_the_retry_too(kubernetes_lab, till, tmp_path):
    code, results, _ = run_scenario(till, tmp_path)
    assert code == 1 and list_findings(results) == {("a payment is booked once", "retry-without-key")}
    faults = results["checkers"]["scenarios"]["facts"]["faults"]
    assert faults["crash-after"] == 1 and "crash-before" not in faults  # a crash before the first effect is equivalent to no request


@pytest.mark.long
def test_a_pod_that_calls_the_outside_is_blocked_and_never_replaced(kubernetes_lab, till, tmp_path):
    before = {pod["metadata"]["uid"] for pod in list_pods(kubernetes_lab, till)}
    code, results, _ = run_scenario(till, tmp_path, "outside", "--exhaustive")
    facts = results["checkers"]["scenarios"]["facts"]
    assert code == 0 and facts["blocked"] == [["till", API_SERVICE, 443]]
    assert facts["faults"]["crash-before"] == facts["faults"]["crash-after"] == 1
    assert {pod["metadata"]["uid"] for pod in list_pods(kubernetes_lab, till)} == before


@pytest.mark.long
def test_a_killed_harness_leaves_no_rule_and_no_agent(kubernetes_lab, till, tmp_path):
    before = kubernetes_lab.describe_namespace(till)
    with subprocess.Popen(build_command(till, tmp_path), stderr=subprocess.PIPE, text=True) as harness:
        assert any("intercepting" in line for line in harness.stderr)
        assert kubernetes_lab.describe_namespace(till) != before
        harness.kill()
    wait_until(lambda: kubernetes_lab.describe_namespace(till) == before, "the rules to go", 10)
    wait_until_no_agent_is_left(kubernetes_lab, till)


@pytest.mark.long
def test_an_agent_image_without_nftables_is_named_as_the_cause(kubernetes_lab, till, tmp_path):
    done = subprocess.run(build_command(till, tmp_path, image=PYTHON), capture_output=True, text=True, timeout=300)
    assert done.returncode == 254 and "libnftables" in done.stderr and "--agent-image" in done.stderr
    wait_until_no_agent_is_left(kubernetes_lab, till)
