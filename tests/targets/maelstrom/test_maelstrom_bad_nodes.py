"""Nodes that break the protocol or cannot start: the error is clear and quotes their stderr, and no process is left running."""

import pytest

from tests.harness.runs import splitbrain, wait_until_false
from tests.targets.maelstrom.maelstrom_runs import NODES, run
from tests.targets.programs import find_processes

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

SHORT_RUN_ARGS = ["--node-count", 2, "--time-limit", 2, "--rate", 50]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "says"),
    [
        ("dies", "exited before it was ready; last output: "),
        ("logs", "wrote a line to stdout that is not a JSON object: 'starting up'; last output: I am logs"),
        ("wrong-init", "instead of init_ok; last output: I am wrong-init"),
    ],
)
def test_a_node_that_fails_at_its_start_ends_the_test_at_once(how, says, tmp_path):
    code, output, _ = run(tmp_path, "echo", NODES / "bad.py", *SHORT_RUN_ARGS, how)
    assert code == 254 and says in output and "hint: " in output
    assert "RuntimeError: no configuration" in output or how != "dies"
    assert wait_until_false(lambda: [*find_processes("nodes/bad.py")], 5)


@pytest.mark.slow
@pytest.mark.parametrize("mode", [[], ["--explore", 1]], ids=["run", "explore"])
def test_reply_without_a_newline_is_quoted(mode, tmp_path):
    done = splitbrain(
        "maelstrom", "test", "-w", "echo", "--bin", NODES / "bad.py", *mode, "--store", tmp_path, "--node-count", 1, "no-newline"
    )
    assert done.returncode == 254
    assert 'to stdout without a newline: {"src": "n0"' in done.stderr
    assert "hint: end each message with a newline" in done.stderr


LATE_DEFECTS = {  # defect of bad.py -> (the kind of anomaly, part of its message)
    "logs-later": ("no-message", "not a JSON object: 'debug: 20 echoes'"),
    "wrong-answer": ("wrong-answer", "instead of echo_ok"),
    "no-field": ("wrong-answer", "instead of a field 'echo'"),
    "wrong-src": ("wrong-src", "whose src is 'n7', which does not exist"),
    "nowhere": ("unknown-dest", "to 'n7', which does not exist"),
    "floods": ("flood", "more than 20,000 messages in a second"),
}


@pytest.mark.slow
def test_late_protocol_violations_are_anomalies(tmp_path):
    code, results, _ = run(tmp_path, "echo", NODES / "bad.py", "--node-count", 6, "--time-limit", 3, "--rate", 200, *LATE_DEFECTS)
    found = [anomaly for anomaly in results["anomalies"] if anomaly["type"] == "protocol"]
    assert code == 1 and len(found) == len(LATE_DEFECTS)
    for node, (how, (kind, says)) in enumerate(LATE_DEFECTS.items()):
        (output,) = [anomaly for anomaly in found if anomaly["message"].startswith(f"n{node} ")]
        assert output["kind"] == kind and says in output["message"] and f"I am {how}" in output["message"]


@pytest.mark.slow
def test_node_that_stops_answering_is_an_anomaly(tmp_path):
    code, results, _ = run(tmp_path, "echo", NODES / "bad.py", *SHORT_RUN_ARGS, "never-answers")
    assert code == 1 and "requests unanswered; last output: I am never-answers" in results["anomalies"][0]["message"]


@pytest.mark.slow
def test_unusable_program_and_bad_options_are_reported(tmp_path):
    script = tmp_path / "node"
    for prepare, says in [
        (lambda: None, "does not exist"),
        (lambda: script.write_text("print(1)"), f"is not executable.\nhint: chmod +x {script}"),
        (lambda: script.chmod(0o755), "a script needs a shebang line such as #!/usr/bin/env python3"),
        (lambda: script.write_text("#!/nowhere/python\n"), "names an interpreter that does not exist: #!/nowhere/python"),
    ]:
        prepare()
        code, output, _ = run(tmp_path / "store", "echo", script, *SHORT_RUN_ARGS)
        assert code == 254 and says in output
    done = splitbrain("maelstrom", "test", "-w", "echoes", "--bin", script)
    assert done.returncode == 254 and "unknown workload 'echoes'" in done.stderr
    for wrong in (
        ["--rate", -1],
        ["--latency", -1],
        ["--availability", "much"],
        ["--loss", "nan"],
        ["--consistency-models", "acid"],
        ["--node-count", 101],
    ):
        assert splitbrain("maelstrom", "test", "-w", "echo", "--bin", script, *wrong).returncode == 254
