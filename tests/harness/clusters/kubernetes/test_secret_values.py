"""What a pod gets from Secrets is masked, whatever it is called."""

import subprocess
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.kubernetes.secret_values import describe_secrets
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.secrets.masking import mask_output
from splitbrain.harness.core.secrets.secret_search import register_settings


def execute_here(*words):
    done = subprocess.run(words[words.index("--") + 1 :], capture_output=True, text=True, errors="replace")
    return Completed(done.returncode, done.stdout, done.stderr)


@pytest.mark.parametrize("has_shell", [True, False])
@pytest.mark.promise(name="masked")
def test_values_from_secrets_are_masked(tmp_path, has_shell):
    files = {"licence": "File7Hq2Lx9\n", "username": "keeper"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    spec = {
        "name": "app",
        "envFrom": [{"secretRef": {"name": "app"}}],
        "env": [{"name": "ID", "value": "Public7Hq2Lx9"}],
        "volumeMounts": [{"name": "keys", "mountPath": str(tmp_path)}],
    }
    pod_spec = {"containers": [spec], "volumes": [{"name": "keys", "projected": {"sources": [{"secret": {"name": "keys"}}]}}]}
    pod = SimpleNamespace(name="app-0", spec=pod_spec, raw={"spec": pod_spec})
    kubectl = SimpleNamespace(attempt=execute_here if has_shell else lambda *_: Completed(1, "", "no sh"))
    reader = SimpleNamespace(read=lambda *_: {} if has_shell else files)
    facts = Container(name="app-0", env={"ID": "Public7Hq2Lx9", "PAYMENTS": "Pay7Hq2Lx9", "LEVEL": "warning"})
    register_settings(describe_secrets(kubectl, reader, pod, spec, facts))
    assert mask_output("Pay7Hq2Lx9 File7Hq2Lx9 Public7Hq2Lx9 warning keeper") == "*** *** Public7Hq2Lx9 warning keeper"
