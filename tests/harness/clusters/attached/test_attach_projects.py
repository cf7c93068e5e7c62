"""Attaching to compose projects: which containers become nodes, which are excluded and why, and their names. Docker is faked."""

import pytest

from splitbrain.harness.clusters.docker.attached.attach import find_nodes, select_containers
from splitbrain.harness.core.decisions.aliases import list_node_aliases, resolve_name, resolve_names
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.site import Node
from tests.harness.clusters.attached.fake_compose import THREE_REDIS, FakeEngine, make_container


def labels(nodes):
    return [node.label for node in nodes]


def test_containers_that_are_not_running_are_excluded_with_reason():
    found = select_containers(
        FakeEngine(
            *THREE_REDIS,
            make_container("redis", 4, "Exited (137) 2 hours ago"),
            make_container("migrate", status="Exited (0) 5 minutes ago", command="client set made once"),
            make_container("later", status="Created"),
            make_container("loop", status="Restarting (1) 3 seconds ago"),
            make_container("gone", status="Dead", Names=None),
        ),
        Attach(compose="shop"),
    )
    assert labels(found.nodes) == ["shop_redis_1", "shop_redis_2", "shop_redis_3"]
    assert {each.name: each.why for each in found.left_out} == {
        "shop_migrate_1": "exited with code 0, so it counts as a completed job",
        "shop_redis_4": "down, exited with code 137",
        "shop_later_1": "never started",
        "shop_loop_1": "it is in a restart loop",
        make_container("gone")["Id"][:12]: "dead: Docker could not remove it",
    }


@pytest.mark.parametrize(
    ("stopped", "restart"),
    [
        (make_container("redis", 4, "Exited (0) 1 second ago", command="other"), {}),  # other containers of its service still run
        (make_container("cache", 1, "Exited (0) 1 second ago"), {}),  # other containers run the same program
        # its restart policy says that it should run
        (make_container("db", 1, "Exited (0) 1 second ago", command="db"), {"db": "unless-stopped"}),
    ],
)
def test_stopped_node_is_not_taken_for_finished_job(stopped, restart):
    (left,) = select_containers(FakeEngine(*THREE_REDIS, stopped, **restart), Attach(compose="shop")).left_out
    assert left.why == "down, exited with code 0"


def test_hint_starts_only_services_if_nothing_runs():
    down, done = make_container("db", status="Exited (1) 1 hour ago"), make_container("job", status="Exited (0) 1 hour ago", command="x")
    with pytest.raises(SetupError, match=r"shop_db_1 \(down, exited with code 1\)") as refused:
        select_containers(FakeEngine(down, done), Attach(compose="shop"))
    assert refused.value.way_out == "docker start shop_db_1"
    with pytest.raises(SetupError) as refused:
        select_containers(FakeEngine(done), Attach(containers=("shop_job_1",)))
    assert "docker start" not in refused.value.way_out


def test_container_stopped_with_project_is_not_taken_for_job():
    """A Redis that was stopped exits with code 0, like a finished job."""
    ends = {"redis": "2026-01-02T10:00:01.123456789Z", "web": "2026-01-02T10:00:09Z", "fill": "2026-01-02T09:00:00Z"}
    stopped = [
        make_container(name, status=f"Exited ({137 * (name == 'web')}) 1 hour ago", command=name, ended=end) for name, end in ends.items()
    ]
    with pytest.raises(SetupError, match=r"shop_redis_1 \(stopped\)") as refused:
        select_containers(FakeEngine(*stopped), Attach(compose="shop"))
    assert refused.value.way_out == "docker start shop_redis_1 shop_web_1"


PAUSED = "Up 2 hours (Paused)"


def test_paused_container_is_excluded_or_rejected_if_named():
    project = FakeEngine(*THREE_REDIS, make_container("redis", 4, PAUSED), make_container("web", status=PAUSED))
    for attach in (Attach(compose="shop"), Attach(label="com.docker.compose.project=shop")):
        found = select_containers(project, attach)
        assert labels(found.nodes) == labels(select_containers(FakeEngine(*THREE_REDIS), attach).nodes)
        assert [(each.name, each.why) for each in found.left_out] == [("shop_redis_4", "paused"), ("shop_web_1", "paused")]
    found = select_containers(project, Attach(compose="shop", services=("redis",)))  # a service was named, and three of its four run
    assert len(found.nodes) == 3 and found.left_out[0].name == "shop_redis_4"
    for attach in (Attach(compose="shop", services=("redis", "web")), Attach(containers=("shop_redis_1", "shop_web_1"))):
        with pytest.raises(SetupError, match=r"not running: shop_web_1 \(paused\)") as refused:
            select_containers(project, attach)
        assert refused.value.way_out == "docker unpause shop_web_1"
    with pytest.raises(SetupError) as refused:
        select_containers(
            FakeEngine(make_container("web", status=PAUSED), make_container("db", status="Exited (1) 1 hour ago")), Attach(compose="shop")
        )
    assert refused.value.way_out == "docker unpause shop_web_1; docker start shop_db_1"


def test_find_nodes_includes_down_node_but_not_finished_job():
    project = FakeEngine(
        *THREE_REDIS[:1], make_container("redis", 2, "Exited (137) 2 hours ago"), make_container("job", status="Exited (0) x", command="x")
    )
    assert labels(find_nodes(project, Attach(compose="shop"), must_run=False)) == ["shop_redis_1", "shop_redis_2"]


def test_unselected_containers_are_listed_for_every_selector():
    one_off = make_container("web", 9, labels={"com.docker.compose.oneoff": "True"})
    ended = make_container("web", 8, "Exited (0) 1 hour ago", labels={"com.docker.compose.oneoff": "True"})
    project = FakeEngine(*THREE_REDIS, make_container("sentinel"), one_off, ended, make_container("other", project="else"))
    for attach, option, left in (
        (Attach(compose="shop", services=("redis",)), "--service", {"shop_sentinel_1"}),
        (Attach(containers=("shop_redis_1", "shop_redis_2")), "--containers", {"shop_redis_3", "shop_sentinel_1"}),
        (Attach(label="com.docker.compose.service=redis"), "--label", {"shop_sentinel_1"}),
    ):
        found = select_containers(project, attach).left_out
        assert {each.name for each in found if each.why == f"excluded by {option}"} == left
        assert [each.name for each in found if "one-off" in each.why] == ["shop_web_9"]


@pytest.mark.parametrize(
    "services", [("redis,sentinel",), ("redis, sentinel",), ("redis sentinel",), ("redis", "sentinel"), ("Redis", "shop_sentinel_1")]
)
def test_services_may_be_given_with_commas_spaces_or_one_by_one(services):
    project = FakeEngine(*THREE_REDIS, make_container("sentinel"), make_container("web"))
    assert labels(select_containers(project, Attach(compose="Shop", services=services)).nodes) == [
        "shop_redis_1",
        "shop_redis_2",
        "shop_redis_3",
        "shop_sentinel_1",
    ]


def test_empty_service_name_is_rejected():
    with pytest.raises(UsageError, match="has no container for the service ''"):
        select_containers(FakeEngine(*THREE_REDIS), Attach(compose="shop", services=("",)))


@pytest.mark.parametrize(
    "name",
    [
        "shop_redis_2",
        "shop-redis-2",
        "SHOP_Redis_2",
        "redis_2",
        "redis.2",
        THREE_REDIS[1]["Id"],
        THREE_REDIS[1]["Id"][:12],
        THREE_REDIS[1]["Id"][:20].upper(),
    ],
)
def test_container_is_found_by_every_alias(name):
    (node,) = select_containers(FakeEngine(*THREE_REDIS), Attach(containers=(name,))).nodes
    assert node.label == "shop_redis_2"
    assert [
        each.key
        for each in resolve_name(name, list_node_aliases(select_containers(FakeEngine(*THREE_REDIS), Attach(compose="shop")).nodes))
    ] == ["n2"]


def test_ambiguous_or_duplicate_name_is_rejected():
    project = FakeEngine(*THREE_REDIS, make_container("redis", project="bar"))
    with pytest.raises(UsageError, match=r"'redis' is ambiguous: shop_redis_1 or .*bar_redis_1"):
        select_containers(project, Attach(containers=("redis",)))
    assert labels(select_containers(project, Attach(containers=("bar_redis_1", "shop_redis_1"))).nodes) == ["bar_redis_1", "shop_redis_1"]
    with pytest.raises(UsageError, match="shop_redis_1 is listed twice"):
        select_containers(project, Attach(containers=("shop_redis_1,shop-redis-1",)))


def test_all_labels_must_match_and_values_may_contain_commas():
    a = make_container("a", labels={"tier": "db", "role": "x,y"})
    b = make_container("b", labels={"tier": "db"})
    project = FakeEngine(a, b)
    for label, found in (
        ("tier=db", ["shop_a_1", "shop_b_1"]),
        ("tier=db,role", ["shop_a_1"]),
        ("role=x,y", ["shop_a_1"]),
        (("tier=db", "role=x,y"), ["shop_a_1"]),
    ):
        assert labels(select_containers(project, Attach(label=label)).nodes) == found


def test_service_named_n1_becomes_node_n1():
    project = FakeEngine(make_container("app"), make_container("n1"), make_container("n2"), make_container("n9"))
    found = {node.name: node.role for node in select_containers(project, Attach(compose="shop")).nodes}
    assert (found["n1"], found["n2"]) == ("n1", "n2") and set(found.values()) == {"app", "n1", "n2", "n9"}
    assert [node.index for node in select_containers(project, Attach(compose="shop")).nodes] == [0, 1, 2, 3]


def test_nodes_of_created_cluster_are_not_found_by_role():
    known = list_node_aliases([Node("n1", 0, "db"), Node("n2", 1, "app")])
    assert resolve_names(["n1, n2", "db"], known) == (known, ["db"])


@pytest.mark.parametrize("attach", [Attach(compose="shop"), Attach(label="com.docker.compose.project=shop"), Attach(containers=("redis",))])
def test_a_container_that_has_the_labels_only_from_its_image_is_no_member(attach):
    of_image = {"com.docker.compose.project": "shop", "com.docker.compose.service": "redis", "com.docker.compose.version": "2.39.1"}
    project = FakeEngine(THREE_REDIS[0], make_container("redis", 2, Labels=of_image, Names=["/experiment"]))
    project.api.inspect_image = lambda _: {"Config": {"Labels": None}}
    assert "experiment" in labels(select_containers(project, attach).nodes)  # it was labelled by hand
    project.api.inspect_image = lambda _: {"Config": {"Labels": of_image}}
    assert labels(select_containers(project, attach).nodes) == ["shop_redis_1"]
    assert labels(select_containers(project, Attach(containers=("experiment",))).nodes) == ["experiment"]


def test_a_running_stack_is_named_as_one_with_the_way_to_test_its_file():
    task = make_container("db", Labels={"com.docker.stack.namespace": "prod"})
    with pytest.raises(UsageError, match="Swarm stack") as refusal:
        select_containers(FakeEngine(task), Attach(compose="prod"))
    assert "--compose STACK_FILE" in refusal.value.way_out
