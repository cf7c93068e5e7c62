"""Verdicts and progress say what an error means. Only a bug keeps the name of its class."""

import pytest

from splitbrain.harness.core.error_words import explain_error, reword_op_error
from splitbrain.harness.core.errors import Definite, Indefinite, summarize_error
from splitbrain.harness.core.util.node_labels import name_containers_by_service


class LibraryTimeoutError(TimeoutError):
    pass


@pytest.mark.parametrize("error", [TimeoutError(), LibraryTimeoutError(), ConnectionResetError(), EOFError()])
def test_an_error_without_a_message_gets_words(error):
    assert " " in explain_error(error) and "Error" not in explain_error(error)


@pytest.mark.parametrize("cls", [Definite, Indefinite, OSError, LibraryTimeoutError])
def test_a_message_stands_alone(cls):
    error = cls("the server is loading\nsecond line")
    assert explain_error(error) == reword_op_error(summarize_error(error)) == "the server is loading"


def test_a_reply_that_a_system_file_does_not_declare_stands_alone():
    assert reword_op_error("UndeclaredReply: database is locked") == "database is locked"


def test_a_bug_keeps_its_class():
    assert "KeyError" in explain_error(KeyError("role")) and "KeyError" in reword_op_error("KeyError: 'role'")


def test_a_wrapped_error_loses_every_class_but_no_word_of_the_server():
    assert reword_op_error("no-client: Definite: ConnectionError: ERR: no route").endswith(": ERR: no route")
    assert "Error" not in reword_op_error("no-client: Definite: TimeoutError")


@pytest.mark.parametrize("name", ["ProbableAuthenticationError", "ChannelNotFoundEntity", "ConnectionClosed"])
def test_a_request_that_was_not_sent_loses_the_librarys_class(name):
    assert reword_op_error(f"Definite: not sent: {name}: ACCESS_REFUSED") == "not sent: ACCESS_REFUSED"


def test_containers_are_named_as_in_the_compose_file():
    services = {"sb-1_db_1": "db", "sb-1_etcd_1": "etcd", "sb-1_etcd_2": "etcd", "other": ""}
    text = "sb-1_db_1 needs sb-1_etcd_2. Not sb-1_db_10, sb-1_db_1.log or other"
    assert name_containers_by_service(text, services) == "db needs etcd-2. Not sb-1_db_10, sb-1_db_1.log or other"
