"""A mistake in the options costs no start of a copy."""

from pathlib import Path

import pytest

from splitbrain.harness.cli.main import main
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.run.preparation.early_mistakes import refuse_unknown_services
from splitbrain.harness.store.plan import Plan
from tests.harness.experiments.assessment import imitated_assessment
from tests.harness.experiments.assessment.imitated_assessment import COPY

project = imitated_assessment.project
MODEL = {"services": {"db_main": {}, "lb": {"container_name": "front"}}}


@pytest.mark.parametrize(
    ("words", "says"),
    [
        ("-o nonsense=1", "nonsense"),
        ("-o ready_timeout=soon", "soon"),
        ("-o password=plain", "plain text"),
        ("-o password=env:NOT_SET_ANYWHERE", "NOT_SET_ANYWHERE"),
        ("-w nonsense=1", "nonsense"),
        ("--workload set -w nonsense=1", "nonsense"),
        ("etcd -o nonsense=1", "nonsense"),
        ("etcd --workload total-queue", "capability"),
        ("--store cluster.yaml/runs", "cannot be written"),
        ("--client absent -o port=1 --workload set", "does not exist"),
        ("--client cluster.yaml -o port=1 --workload set", "chmod"),
        ("absent.toml", "does not exist"),
        ("--client client --workload set", "-o port="),
        ("--client client -o port=1", "--workload"),
        ("--client client -o port=1 --workload set -o nonsense=1", "nonsense"),
        ("--client client -o port=1 --workload set -o database.nonsense=1", "database.nonsense"),
    ],
)
def test_it_is_refused_before_a_copy_or_a_client_starts(project, capsys, words, says):
    Path("client").write_text("#!/bin/sh\ntouch started\n")
    Path("absent.toml").write_text('port = 1\nclient = "./absent"\n')
    Path("client").chmod(0o755)
    assert (main(["run", *words.split(), *COPY]), project.started) == (254, 0)
    assert says in capsys.readouterr().err and not Path("started").exists()


@pytest.mark.parametrize(("name", "is_known"), [*((name, True) for name in ("db-main", "shop_db_main_2", "front", "n2")), ("db", False)])
@pytest.mark.parametrize("option", ["service", "via"])
def test_a_name_must_fit_a_service_of_the_file(option, name, is_known):
    plan = Plan("", service=[f"lb,{name}"]) if option == "service" else Plan("", via=f"{name}:80")
    if is_known:
        assert refuse_unknown_services(plan, MODEL) is None
    else:
        with pytest.raises(UsageError, match=f"--{option} {name} "):
            refuse_unknown_services(plan, MODEL)
