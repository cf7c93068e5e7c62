"""Attaching to compose projects: which containers become nodes, which are excluded and why, and their names. Docker is faked."""

import pytest

from splitbrain.harness.called import all_meant, known_nodes, meant
from splitbrain.harness.cluster import Attach
from splitbrain.harness.clusters.docker.attach import choose, find_nodes
from splitbrain.harness.errors import SetupError, UsageError
from splitbrain.harness.target import Node
from tests.harness.fake_compose import THREE, Project, container

pytestmark = pytest.mark.cluster


def labels(nodes):
    return [node.label for node in nodes]


def test_what_does_not_run_is_left_out_by_name_and_the_rest_goes_on():
    found = choose(
        Project(
            *THREE,
            container("redis", 4, "Exited (137) 2 hours ago"),
            container("migrate", status="Exited (0) 5 minutes ago", command="client set made once"),
            container("later", status="Created"),
            container("loop", status="Restarting (1) 3 seconds ago"),
            container("gone", status="Dead", Names=None),
        ),
        Attach(compose="shop"),
    )
    assert labels(found.nodes) == ["shop_redis_1", "shop_redis_2", "shop_redis_3"]
    assert {each.name: each.why for each in found.left_out} == {
        "shop_migrate_1": "finished with code 0, so it counts as a completed job",
        "shop_redis_4": "down, ended with code 137",
        "shop_later_1": "never started",
        "shop_loop_1": "it ends and is restarted again and again",
        container("gone")["Id"][:12]: "dead: Docker could not remove it",
    }


@pytest.mark.parametrize(
    ("stopped", "restart"),
    [
        (container("redis", 4, "Exited (0) 1 second ago", command="other"), {}),  # other containers of its service still run
        (container("cache", 1, "Exited (0) 1 second ago"), {}),  # other containers run the same program
        # its restart policy says that it should run
        (container("db", 1, "Exited (0) 1 second ago", command="db"), {"db": "unless-stopped"}),
    ],
)
def test_a_node_that_was_stopped_is_no_finished_job(stopped, restart):
    (left,) = choose(Project(*THREE, stopped, **restart), Attach(compose="shop")).left_out
    assert left.why == "down, ended with code 0"


def test_where_nothing_runs_the_way_out_is_one_that_helps():
    down, done = container("db", status="Exited (1) 1 hour ago"), container("job", status="Exited (0) 1 hour ago", command="x")
    with pytest.raises(SetupError, match=r"shop_db_1 \(down, ended with code 1\)") as refused:
        choose(Project(down, done), Attach(compose="shop"))
    assert refused.value.way_out == "docker start shop_db_1"
    with pytest.raises(SetupError) as refused:
        choose(Project(done), Attach(containers=("shop_job_1",)))
    assert "docker start" not in refused.value.way_out


def test_what_ended_when_the_project_was_stopped_was_no_job():
    """A Redis that was stopped exits with code 0, like a finished job."""
    ends = {"redis": "2026-01-02T10:00:01.123456789Z", "web": "2026-01-02T10:00:09Z", "fill": "2026-01-02T09:00:00Z"}
    stopped = [
        container(name, status=f"Exited ({137 * (name == 'web')}) 1 hour ago", command=name, ended=end) for name, end in ends.items()
    ]
    with pytest.raises(SetupError, match=r"shop_redis_1 \(stopped\)") as refused:
        choose(Project(*stopped), Attach(compose="shop"))
    assert refused.value.way_out == "docker start shop_redis_1 shop_web_1"


PAUSED = "Up 2 hours (Paused)"


def test_what_its_owner_paused_is_left_out_unless_it_was_named():
    project = Project(*THREE, container("redis", 4, PAUSED), container("web", status=PAUSED))
    for attach in (Attach(compose="shop"), Attach(label="com.docker.compose.project=shop")):
        found = choose(project, attach)
        assert labels(found.nodes) == labels(choose(Project(*THREE), attach).nodes)
        assert [(each.name, each.why) for each in found.left_out] == [("shop_redis_4", "paused"), ("shop_web_1", "paused")]
    found = choose(project, Attach(compose="shop", services=("redis",)))  # a service was named, and three of its four run
    assert len(found.nodes) == 3 and found.left_out[0].name == "shop_redis_4"
    for attach in (Attach(compose="shop", services=("redis", "web")), Attach(containers=("shop_redis_1", "shop_web_1"))):
        with pytest.raises(SetupError, match=r"not running: shop_web_1 \(paused\)") as refused:
            choose(project, attach)
        assert refused.value.way_out == "docker unpause shop_web_1"
    with pytest.raises(SetupError) as refused:
        choose(Project(container("web", status=PAUSED), container("db", status="Exited (1) 1 hour ago")), Attach(compose="shop"))
    assert refused.value.way_out == "docker unpause shop_web_1; docker start shop_db_1"


def test_a_comparison_tells_of_a_node_that_is_down_and_not_of_a_finished_job():
    project = Project(*THREE[:1], container("redis", 2, "Exited (137) 2 hours ago"), container("job", status="Exited (0) x", command="x"))
    assert labels(find_nodes(project, Attach(compose="shop"), must_run=False)) == ["shop_redis_1", "shop_redis_2"]


def test_the_rest_of_the_project_is_named_however_the_nodes_were_chosen():
    one_off = container("web", 9, labels={"com.docker.compose.oneoff": "True"})
    ended = container("web", 8, "Exited (0) 1 hour ago", labels={"com.docker.compose.oneoff": "True"})
    project = Project(*THREE, container("sentinel"), one_off, ended, container("other", project="else"))
    for attach, option, left in (
        (Attach(compose="shop", services=("redis",)), "--service", {"shop_sentinel_1"}),
        (Attach(containers=("shop_redis_1", "shop_redis_2")), "--containers", {"shop_redis_3", "shop_sentinel_1"}),
        (Attach(label="com.docker.compose.service=redis"), "--label", {"shop_sentinel_1"}),
    ):
        found = choose(project, attach).left_out
        assert {each.name for each in found if each.why == f"left out by {option}"} == left
        assert [each.name for each in found if "one-off" in each.why] == ["shop_web_9"]


@pytest.mark.parametrize(
    "services", [("redis,sentinel",), ("redis, sentinel",), ("redis sentinel",), ("redis", "sentinel"), ("Redis", "shop_sentinel_1")]
)
def test_services_may_be_given_with_commas_spaces_or_one_by_one(services):
    project = Project(*THREE, container("sentinel"), container("web"))
    assert labels(choose(project, Attach(compose="Shop", services=services)).nodes) == [
        "shop_redis_1",
        "shop_redis_2",
        "shop_redis_3",
        "shop_sentinel_1",
    ]


def test_an_empty_choice_of_services_chooses_nobody():
    with pytest.raises(UsageError, match="has no container of ''"):
        choose(Project(*THREE), Attach(compose="shop", services=("",)))


@pytest.mark.parametrize(
    "name",
    [
        "shop_redis_2",
        "shop-redis-2",
        "SHOP_Redis_2",
        "redis_2",
        "redis.2",
        THREE[1]["Id"],
        THREE[1]["Id"][:12],
        THREE[1]["Id"][:20].upper(),
    ],
)
def test_a_container_goes_by_all_its_names_in_every_option(name):
    (node,) = choose(Project(*THREE), Attach(containers=(name,))).nodes
    assert node.label == "shop_redis_2"
    assert [each.key for each in meant(name, known_nodes(choose(Project(*THREE), Attach(compose="shop")).nodes))] == ["n2"]


def test_what_may_be_two_things_is_asked_back():
    project = Project(*THREE, container("redis", project="bar"))
    with pytest.raises(UsageError, match=r"'redis' may be shop_redis_1 or .*bar_redis_1"):
        choose(project, Attach(containers=("redis",)))
    assert labels(choose(project, Attach(containers=("bar_redis_1", "shop_redis_1"))).nodes) == ["bar_redis_1", "shop_redis_1"]
    with pytest.raises(UsageError, match="shop_redis_1 is named twice"):
        choose(project, Attach(containers=("shop_redis_1,shop-redis-1",)))


def test_several_labels_are_all_wanted_and_a_value_may_have_a_comma():
    a = container("a", labels={"tier": "db", "role": "x,y"})
    b = container("b", labels={"tier": "db"})
    project = Project(a, b)
    for label, found in (
        ("tier=db", ["shop_a_1", "shop_b_1"]),
        ("tier=db,role", ["shop_a_1"]),
        ("role=x,y", ["shop_a_1"]),
        (("tier=db", "role=x,y"), ["shop_a_1"]),
    ):
        assert labels(choose(project, Attach(label=label)).nodes) == found


def test_containers_that_their_owner_calls_n1_keep_that_name():
    project = Project(container("app"), container("n1"), container("n2"), container("n9"))
    found = {node.name: node.role for node in choose(project, Attach(compose="shop")).nodes}
    assert (found["n1"], found["n2"]) == ("n1", "n2") and set(found.values()) == {"app", "n1", "n2", "n9"}
    assert [node.index for node in choose(project, Attach(compose="shop")).nodes] == [0, 1, 2, 3]


def test_nodes_of_a_cluster_of_our_own_go_by_their_names_alone():
    known = known_nodes([Node("n1", 0, "db"), Node("n2", 1, "app")])
    assert all_meant(["n1, n2", "db"], known) == (known, ["db"])
