"""What a user's subclass of `Target` declares reaches the harness, or is refused. Nothing is ignored."""

import pytest

import splitbrain as sb
from splitbrain.harness.core.decisions.target_loading import REMOVED_MEMBERS
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.target import get_limitations
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target


@pytest.fixture
def load(tmp_path):
    def make(body, base="sb.Target"):
        imports = "import splitbrain as sb\nfrom splitbrain.targets import quorum_store\n"
        (tmp_path / "mine.py").write_text(f"{imports}class Mine({base}):\n    name = 'mine'\n    {body}\n")
        return make_target(Plan(f"{tmp_path / 'mine.py'}:Mine"))

    return make


@pytest.mark.parametrize("member", REMOVED_MEMBERS)
def test_a_removed_member_is_refused_by_its_name(load, member):
    assert not hasattr(sb.Target, member)
    with pytest.raises(UsageError, match=f"Mine defines `{member}`"):
        load(f"def {member}(self): ...")


def test_so_is_one_that_the_constructor_sets(load):
    with pytest.raises(UsageError, match="`fixed_load`"):
        load("def __init__(self, options): self.opt, self.fixed_load = options, True")


def test_a_subclass_of_a_built_in_target_may_override_what_that_has(load):
    assert load("def quorum(self, nodes): return None", "quorum_store.QuorumStore").quorum(3) is None


def test_the_harness_overwrites_no_attribute_with_a_common_name(load):
    target = load("servers, variables = 'its servers', 'its variables'")
    assert (target.servers, target.variables) == ("its servers", "its variables")


def test_one_declared_limitation_keeps_those_that_follow_from_the_target():
    class Mine(sb.Target):
        promises = (sb.Promise(sb.OBJECTS, "linearizable", "Manual", "Writes are not synced.", loses_writes=True),)

        def limitations(self):
            return sb.Limitations(manual_restart="it needs a bootstrap")

    class Recycler(Mine):
        def recycle_log(self, access): ...

    limitations = get_limitations(Mine({}))
    assert (limitations.write_loss, limitations.manual_restart) == ("Writes are not synced.", "it needs a bootstrap")
    assert limitations.no_recycling and not get_limitations(Recycler({})).no_recycling
