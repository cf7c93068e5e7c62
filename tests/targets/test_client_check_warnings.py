"""`client-check` warns of what it could not check, and of what only some loads need."""

from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.cli.commands import client_check_command
from splitbrain.harness.cli.commands.client_check_command import _run_contract
from splitbrain.harness.cli.main import main
from splitbrain.targets.program.client import build_client_class
from tests.targets.programs import write_program

# A log in the program's memory. Like a client that follows advertised addresses, it never connects to the one that it is given.
LOG = """do = request['do']
    if do == 'Log.send': topic = request['topic']
    answers = {'describe': ['Log'], 'Log.assign': None, 'Log.seek': None, 'Log.send': 0, 'Log.poll': {vars().get('topic'): [[0, 5]]}}
    if request.get('port') == %d: answers['open'] = None
    answer = {'id': request['id'], **({'ok': answers[do]} if do in answers else {'fail': 'refused'})}
    if do == 'Log.subscribe': answer = {'id': request['id'], %r: 'no groups'}"""


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("answer", "label", "exit_code"), [("ok", "ok", 0), ("fail", "warn", 0), ("nonsense", "WRONG", 1)])
async def test_subscribe_is_optional_and_a_skipped_check_is_a_warning(tmp_path, capsys, unused_tcp_port, answer, label, exit_code):
    program = write_program(tmp_path, LOG % (unused_tcp_port, answer))
    assert await _run_contract(build_client_class(program), f"127.0.0.1:{unused_tcp_port}") == exit_code
    lines = capsys.readouterr().out.splitlines()
    assert [line.split()[0] for line in lines if "Log.subscribe(" in line or "response is lost" in line] == [label, "warn"]


@pytest.mark.parametrize(("is_agreed", "confirmed", "is_run"), [(False, False, False), (True, False, True), (False, True, True)])
def test_nothing_is_written_without_consent(monkeypatch, tmp_path, is_agreed, confirmed, is_run):
    contract = AsyncMock(return_value=0)
    monkeypatch.setattr(client_check_command, "_run_contract", contract)
    monkeypatch.setattr(client_check_command, "is_agreed", lambda question: is_agreed)
    assert main(["client-check", write_program(tmp_path), "127.0.0.1:1", *["--yes"] * confirmed]) == (0 if is_run else 254)
    assert contract.called == is_run
