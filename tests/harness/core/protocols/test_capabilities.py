"""How client methods are mapped to capabilities, and how `splitbrain show` lists the methods that a client needs."""

from typing import ClassVar

import pytest

from splitbrain.harness.cli.commands.show_command import show_command
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.capabilities import Counter, RemovableSet, Set, client_of, missing
from splitbrain.harness.store.resolve import list_supported_workloads


class Client:
    """A set and a counter, which both have `add`."""

    capability_methods: ClassVar = {Set: {"add": "insert"}}

    def insert(self, name, element, ext=None):
        return f"inserted {element}"

    def remove(self, name, element, ext=None): ...

    def elements(self, name, ext=None): ...

    def add(self, name, amount, ext=None):
        return f"added {amount}"

    def value(self, name, ext=None):
        return 7


def test_capabilities_with_the_same_method_name_map_to_different_methods():
    assert missing(Client, Set) == missing(Client, Counter) == []
    assert client_of(Client(), Set).add("s", 1) == "inserted 1"
    assert client_of(Client(), RemovableSet).add("s", 1) == "inserted 1"
    counter = client_of(Client(), Counter)
    assert counter.add("c", 1) == "added 1" and counter.value("c") == 7


def test_client_without_a_method_mapping_is_not_wrapped():
    class Plain:
        def add(self, name, element, ext=None): ...

    client = Plain()
    assert client_of(client, Set) is client and missing(Plain, Set) == ["elements"]


@pytest.mark.parametrize(
    ("table", "says"), [({Set: {"add": "insrt"}}, "no such method"), ({Set: {"ad": "insert"}}, "not a method of Set.*\n.*add, elements")]
)
def test_unknown_name_in_method_mapping_is_a_usage_error(table, says):
    with pytest.raises(UsageError, match=f"(?s){says}"):
        missing(type("Typo", (Client,), {"capability_methods": table}), Set)


def test_show_lists_the_methods_that_a_client_needs(capsys):
    assert show_command("set", "store", False) == 0
    shown = capsys.readouterr().out
    assert "a client needs Set: A set of unique elements" in shown
    assert "  add(name, element, ext=None)\n  elements(name, ext=None) -> Sequence[Any]\n" in shown
    assert "with -w removes=… it needs RemovableSet" in shown and "  remove(name, element, ext=None)" in shown


def test_show_prints_a_return_type_other_than_answer_in_full(capsys):
    assert show_command("watch", "store", False) == 0
    assert "  watch(prefix, from_revision, ext=None) -> AsyncIterator[Any] | Iterator[Any]\n" in capsys.readouterr().out


def test_show_lists_what_a_target_can_be_tested_for(capsys):
    assert show_command("etcd", "store", False) == 0
    assert "its client also supports: causal, causal-chain, causal-reverse, fenced-mutex, lock," in capsys.readouterr().out


def test_a_workload_that_fits_only_with_an_option_is_named_with_it():
    assert list_supported_workloads(type("Sql", (), {"transaction": lambda self, body, ext=None: None})) == [
        f"{name} -w interactive=true" for name in ("bank", "list-append", "long-fork", "rw-register", "write-skew")
    ]
