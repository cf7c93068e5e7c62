"""The streams of a dump program and of the helper for files lose no byte, and no failure is taken for a complete copy."""

import socket
import struct
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pytest
from docker.errors import APIError

from splitbrain.harness.apps.recording.state import programs
from splitbrain.harness.apps.recording.state.files_helper import Channel
from splitbrain.harness.apps.recording.state.programs import Exit, run_in_container
from splitbrain.harness.clusters.docker.engine.exec_command import CHUNK
from splitbrain.harness.clusters.docker.engine.streams import FrameParser

OUT, ERR = 1, 2


def frame(stream, data):
    return struct.pack(">BxxxI", stream, len(data)) + data


def make_socket(*received):
    return MagicMock(socket.socket, **{"recv.side_effect": [*received, b""]})


@pytest.fixture
def docker(monkeypatch):
    """An Engine whose programs exit with 3. `run` runs one on a stream, and `written` gets its output."""
    docker = SimpleNamespace(api=MagicMock(**{"exec_create.return_value": {"Id": "e1"}}), written=[])
    monkeypatch.setattr(programs, "wait_for_exit_code", lambda api, exec_id: {(docker.api, "e1"): 3}[api, exec_id])

    def run(stream, *stdin):
        docker.api.exec_start.return_value = stream
        return run_in_container(docker, "db", ("psql", "-q"), {"PGUSER": "ann"}, docker.written.append, *stdin)

    docker.run = run
    return docker


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_a_program_gets_its_input_and_only_its_output_is_passed_on(docker, is_wrapped):
    data = frame(OUT, b"one") + frame(ERR, b"a \xff") + frame(OUT, b"two") + frame(ERR, b" warning")
    raw = make_socket(data[:5], data[5:])
    stream = SimpleNamespace(_sock=raw, close=MagicMock()) if is_wrapped else raw
    assert docker.run(stream, [b"in", b"put"]) == Exit(3, "a \ufffd warning")
    assert docker.written == [b"one", b"two"]
    assert docker.api.mock_calls[:2] == [
        call.exec_create("db", ["psql", "-q"], stdin=True, environment={"PGUSER": "ann"}),
        call.exec_start("e1", socket=True),
    ]
    assert raw.sendall.mock_calls == [call(b"in"), call(b"put")]
    assert sorted(each.args for each in raw.shutdown.mock_calls) == [(socket.SHUT_WR,), (socket.SHUT_RDWR,)]
    assert (raw.settimeout.mock_calls, raw.recv.call_args) == ([call(1800)], call(CHUNK))
    assert raw.close.called and stream.close.called


def test_only_the_last_64_kib_of_the_errors_are_kept(docker):
    assert docker.run(make_socket(frame(ERR, b"a" + b"b" * 65_535), frame(ERR, b"c"))).errors == "b" * 65_535 + "c"


def test_a_program_that_stops_reading_is_judged_by_its_exit_code(docker):
    raw = make_socket(frame(ERR, b"no such table"), ConnectionResetError())
    raw.sendall.side_effect, raw.shutdown.side_effect = BrokenPipeError, OSError
    assert docker.run(raw, [b"input"]) == Exit(3, "no such table")


def test_input_that_cannot_be_read_is_an_error(docker):
    def read_copy():
        yield b"in"
        raise FileNotFoundError

    with pytest.raises(FileNotFoundError):
        docker.run(raw := make_socket(), read_copy())
    assert call(socket.SHUT_WR) in raw.shutdown.mock_calls


def test_silence_is_an_error_and_ends_the_sender(docker):
    with pytest.raises(TimeoutError):
        docker.run(raw := make_socket(frame(OUT, b"half"), TimeoutError()))
    assert call(socket.SHUT_RDWR) in raw.shutdown.mock_calls


def test_a_refusal_of_docker_means_that_the_container_is_unavailable(docker):
    docker.api.exec_create.side_effect = APIError("409", explanation="db is not running")
    with pytest.raises(ConnectionError, match=r"^db is not running$"):
        docker.run(make_socket())


@pytest.mark.parametrize("piece", [1, 7, 1000])
def test_the_helpers_messages_arrive_whole_however_the_stream_is_cut(piece):
    data = frame(OUT, b'{"size": 3, "a": 1}\nx\n') + frame(ERR, b"noise\n") + frame(OUT, b'y{"size": 0}\n{"size": 1}\nz')
    channel = Channel(make_socket(*(data[start : start + piece] for start in range(0, len(data), piece))), FrameParser())
    assert [channel.receive() for _ in range(3)] == [({"size": 3, "a": 1}, b"x\ny"), ({"size": 0}, b""), ({"size": 1}, b"z")]


@pytest.mark.parametrize(
    ("errors", "said"), [([], ""), ([b" it \xff", b" crashed\n"], "it \ufffd crashed"), ([b"a" + b"b" * 200], "b" * 200)]
)
def test_a_helper_that_exits_within_a_message_is_an_error_with_its_last_words(errors, said):
    channel = Channel(make_socket(frame(OUT, b'{"size": 2}\nx'), *(frame(ERR, part) for part in errors)), FrameParser())
    with pytest.raises(ConnectionError) as caught:
        channel.receive()
    assert str(caught.value) == f"the helper for files exited: {said}"


def test_a_channel_sends_sizes_and_is_closed_also_after_the_helper_has_gone():
    stream = make_socket()
    stream.shutdown.side_effect = OSError
    channel = Channel(stream, FrameParser())
    channel.send({"do": "look"})
    channel.send({}, b"ab")
    channel.close()
    sent = [call.sendall(b'{"do": "look", "size": 0}\n'), call.sendall(b'{"size": 2}\nab')]
    assert stream.mock_calls == [call.settimeout(300), *sent, call.shutdown(socket.SHUT_RDWR), call.close()]
