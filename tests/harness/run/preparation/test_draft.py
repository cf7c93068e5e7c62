"""The draft that `look --write` makes: it loads, finds the login, takes URLs and images, and claims nothing that it has not done."""

import asyncio
import socket

import pytest

from splitbrain.harness.cli.diagnostics.draft import write_draft
from splitbrain.harness.clusters.attached.run_data import remove_run_data
from splitbrain.harness.clusters.url.site import UrlSite
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.util.user_code import call_hook
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target

ENV = {"PATH": "/bin", "LEDGER_ROOT_USERNAME": "root", "LEDGER_ROOT_PASSWORD": "s3cret"}


def draft(folder, program="ledgerd"):
    container, file = Container(name="db", processes=((program,),), ports=(4100,), env=ENV), folder / f"{folder.name}.py"
    write_draft(file, [container])
    return container, str(file)


def test_the_login_is_found_but_not_written(tmp_path):
    container, file = draft(tmp_path)
    target = make_target(Plan(file))
    assert target.recognise(container).options == {"user": "root", "password": "s3cret"} and target.options["password"].secret
    assert "s3cret" not in (tmp_path / file).read_text()


@pytest.mark.parametrize("program", ['a"""b\\', "client", "none", "9 lives", "{x}'\n"])
def test_any_program_name_stays_text(tmp_path, program):
    container, file = draft(tmp_path, program)
    target = make_target(Plan(file))
    assert target.recognise(container).system == program and hasattr(target.client_class(), "cas")


def test_an_image_lets_a_run_start_the_nodes_on_docker(tmp_path):
    setup = set_up(Plan(draft(tmp_path)[1], workload="register", target_options={"image": "ledger:2"}))
    assert (setup.plan.cluster, setup.target.recipe().image, setup.options["cas"]) == ("docker", "ledger:2", True)


async def test_its_hooks_work_by_url_and_unwritten_ones_say_so(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as server:
        target = make_target(Plan(draft(tmp_path)[1], urls=[f"ledgerd://app:pw@127.0.0.1:{server.getsockname()[1]}"]))
        site = UrlSite(target, "abc123")
        access = target.access(site.nodes[0], site)
        assert await call_hook(target.ready, access) is None and access.connection_options["password"] == "pw"
        assert not (await call_hook(target.survey, site)).roles
        target.is_primary = lambda access: True
        assert await call_hook(target.primaries, site) == ["n1"]
        with pytest.raises(NotImplementedError):
            await call_hook(target.in_sync, access)
        removed, problem = await asyncio.wait_for(remove_run_data(target, site, "abc123"), 10)
        assert not removed and "tidy must remove" in problem
