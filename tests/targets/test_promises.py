"""Each shipped target declares the consistency model that its system promises, and runs expect no more than that."""

import itertools
from types import SimpleNamespace

import pytest

from splitbrain.checkers.models import model_named
from splitbrain.harness.check.explanations.run_facts import add_run_facts
from splitbrain.harness.cli.commands.show_command import show_command
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, Promise
from splitbrain.harness.core.protocols.target import Target, get_limitations
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preflight.promised import update_promise
from splitbrain.harness.store.plan import Plan
from testkit.harness.stored_events import to_pair
from tests.targets.promised_models import expected_model
from tests.targets.shipped import DATABASES, SHIPPED


def has_promises_by_choice(cls):
    """Return whether only options with fixed choices decide the promises. Those of other targets also depend on their servers."""
    return all(option in cls.options and cls.options[option].choices for promise in cls.promises for option in promise.when)


@pytest.mark.parametrize("name", SHIPPED)
def test_show_prints_every_promise_with_its_source(name, capsys):
    promises = find("targets", name).promises
    assert promises
    assert show_command(name, "store", as_json=False) == 0
    shown = capsys.readouterr().out
    for promise in promises:
        assert promise.source and promise.says and promise.source in shown and promise.model in shown
        assert not promise.model or model_named(promise.model)
        assert set(promise.subjects) <= {OBJECTS, TRANSACTIONS, *list_registered("workloads")}


@pytest.mark.parametrize("name", [name for name in DATABASES if has_promises_by_choice(find("targets", name))])
def test_some_promise_applies_to_every_option_combination(name):
    cls = find("targets", name)
    deciding = sorted({option for promise in cls.promises for option in promise.when})
    used = []
    for values in itertools.product(*([*cls.options[name].choices, *[""] * cls.options[name].follows_project] for name in deciding)):
        target = cls(read_target_options(cls, dict(zip(deciding, values, strict=True))))
        assert target.promise(OBJECTS).source.startswith("https://")
        used += [target.promise(subject) for subject in (OBJECTS, TRANSACTIONS, *list_registered("workloads"))]
    assert all(promise in used for promise in cls.promises), "a row is hidden by an earlier one"


@pytest.mark.parametrize(
    ("target", "workload", "options", "model"),
    [
        ("zookeeper", "register", {}, "linearizable"),
        ("zookeeper", "register", {"reads": "sync"}, "sequential"),
        ("zookeeper", "set", {"reads": "sync"}, "sequential"),
        ("zookeeper", "causal", {"reads": "sync"}, "causal"),
        ("zookeeper", "mutex", {"reads": "sync"}, "linearizable"),
        ("zookeeper", "list-append", {"reads": "sync"}, "strict-serializable"),
        ("zookeeper", "register", {"reads": "plain"}, "linearizable"),  # a guarantee that the user switched off is still expected
        ("zookeeper", "register", {"reads": ""}, "sequential"),  # as on a Compose project
        ("zookeeper", "list-append", {"reads": ""}, "strict-serializable"),
        ("consul", "register", {"reads": ""}, "eventual-consistency"),
        ("consul", "lock", {"reads": ""}, "linearizable"),
        ("opensearch", "register", {"reads": ""}, "eventual-consistency"),
        ("etcd", "register", {"reads": "serializable"}, "linearizable"),
        ("nats", "register", {"reads": "any"}, "linearizable"),
        ("redis", "list-append", {"reads": "own"}, "strict-serializable"),
        ("rabbitmq", "queue", {}, "linearizable"),
        ("rabbitmq", "queue", {"queue": "classic"}, "eventual-consistency"),
        ("rabbitmq", "set", {}, "eventual-consistency"),
    ],
)
def test_a_run_expects_what_the_manual_promises(target, workload, options, model):
    assert expected_model(target, workload, **options) == model


@pytest.mark.parametrize(
    ("name", "durable", "lossy"),
    [
        ("redis", {"persistence": "aof-always", "topology": "single"}, {"persistence": "aof", "topology": "single"}),
        ("redis", {"persistence": "aof-always", "topology": "replicas"}, {"persistence": "aof-always", "topology": "sentinel"}),
        ("nats", {"sync": "always"}, {}),
        ("zookeeper", {}, {"fsync": False}),
        ("etcd", {}, {"unsafe_no_fsync": True}),
        ("quorum_store", {}, {"fsync": "never"}),
        ("order_service", {}, {"appendfsync": "everysec"}),
        ("rabbitmq", {}, {"queue": "stream"}),
        ("postgres", {}, {"commit": "off"}),
        ("opensearch", {}, {"durability": "async"}),
        ("mongodb", {}, {"w": "1"}),
    ],
)
def test_options_that_give_up_durability_are_declared(name, durable, lossy):
    cls = find("targets", name)
    assert [bool(get_limitations(cls(read_target_options(cls, options))).write_loss) for options in (durable, lossy)] == [False, True]


def test_user_target_may_omit_or_override_model():
    class Silent(Target):
        name = "silent"

    class Overriding(Silent):
        def model(self):
            return "read-committed"

    class Declaring(Silent):
        promises = (Promise(OBJECTS, "sequential", "its manual"),)

    assert [expected_model(cls, "list-append") for cls in (Silent, Overriding)] == ["strict-serializable", "read-committed"]
    assert [expected_model(cls, "register") for cls in (Silent, Overriding, Declaring)] == ["linearizable", "linearizable", "sequential"]


@pytest.mark.parametrize(
    ("name", "workload", "options", "note"),
    [
        ("opensearch", "set", {"reads": "realtime"}, ""),
        ("opensearch", "register", {"reads": "realtime"}, "-o reads=confirmed"),
        ("opensearch", "set", {"reads": "realtime", "durability": "async"}, "-o durability=request"),
        ("zookeeper", "list-append", {"reads": "plain"}, ""),
        ("etcd", "list-append", {"reads": "serializable"}, "-o reads=linearizable"),
        ("redis", "list-append", {"reads": "own"}, "-o reads=primary"),
        ("mongodb", "list-append", {"w": "1"}, "roll"),
    ],
)
async def test_waiver_note_fits_the_workload(name, workload, options, note, monkeypatch):
    events = []
    monkeypatch.setattr(find("targets", "mongodb"), "read_settings", Target.read_settings)  # there is no server to ask
    await update_promise(set_up(Plan(name, workload=workload, target_options=options)), None, lambda event: events.append(to_pair(event)))
    assert [note in fields["says"] for kind, fields in events if kind == "waived"] == ([True] if note else [])


@pytest.mark.parametrize(("name", "reads"), [("etcd", "serializable"), ("nats", "any"), ("redis", "own"), ("zookeeper", "plain")])
async def test_invalid_verdict_notes_that_requested_stale_reads_are_documented(name, reads, tmp_path):
    cls = find("targets", name)
    for options, valid, warned in (({"reads": reads}, False, True), ({"reads": reads}, True, False), ({}, False, False)):
        events, results = [], SimpleNamespace(valid=valid, coverage={"faults": {}}, tested={}, example=None, checkers={}, rate=None)
        setup = set_up(Plan(target=name, workload="register", target_options=options))
        await update_promise(setup, None, events.append)
        add_run_facts(results, Events(events), tmp_path)
        assert any(f"-o reads={cls.options['reads'].default} prevents" in text for text in results.warnings) == warned
