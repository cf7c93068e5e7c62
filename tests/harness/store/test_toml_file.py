"""Plans, schedules and tables as Notepad saves them, and as people type them."""

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.store.plan import read_plan
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.nemeses.schedule.schedule_file import ScheduleContext, read_schedule

PLAN = 'target = "quorum_store"  # läuft\nnodes = 5\nconcurrency = "10"\nnemesis = ["partition", "kill"]\n'
SCHEDULE = 'says = "größer"\n[[line]]\nat = "5s"\nfault = "kill"\nfor = "5s"\n'


def make_frame():
    return ScheduleContext({"kill": find("faults", "kill")()}, 5.0, 30.0, ["n1", "n2", "n3"])


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("ends", ["\n", "\r\n", "\r"])
def test_any_unicode_encoding_and_line_end_is_read(tmp_path, encoding, ends):
    for text, read in ((PLAN, read_plan), (SCHEDULE, lambda path: read_schedule(path, make_frame()))):
        (tmp_path / "plain.toml").write_text(text)
        (tmp_path / "saved.toml").write_bytes(text.replace("\n", ends).encode(encoding))
        assert read(tmp_path / "saved.toml") == read(tmp_path / "plain.toml")


def test_legacy_encoding_error_names_line(tmp_path):
    (tmp_path / "plan.toml").write_bytes(PLAN.encode("latin-1"))
    (tmp_path / "schedule.toml").write_bytes(SCHEDULE.encode("latin-1"))
    with pytest.raises(UsageError, match=r"plan.toml, line 1: byte 0xe4 is not UTF-8.*\n.*iconv"):
        read_plan(tmp_path / "plan.toml")
    with pytest.raises(UsageError, match=r"schedule.toml, line 1: byte 0xf6 is not UTF-8"):
        read_schedule(tmp_path / "schedule.toml", make_frame())


def test_values_may_be_written_as_on_command_line(tmp_path):
    (tmp_path / "plan.toml").write_text(PLAN)
    (tmp_path / "typed.toml").write_text('target = "quorum_store"\nnodes = "5"\nconcurrency = 10\nnemesis = "partition, kill"\n')
    assert read_plan(tmp_path / "typed.toml") == read_plan(tmp_path / "plan.toml")
    (tmp_path / "schedule.toml").write_text(SCHEDULE)
    (tmp_path / "typed.toml").write_text(SCHEDULE.replace('"5s"', '"5"', 1).replace('"5s"', "5"))
    assert read_schedule(tmp_path / "typed.toml", make_frame()) == read_schedule(tmp_path / "schedule.toml", make_frame())


@pytest.mark.parametrize(("line", "cause"), [('at =\u00a0"1s"', "no-break space"), ("at = \u201c1s\u201d", "left double quotation mark")])
def test_a_character_that_only_looks_right_is_named(tmp_path, line, cause):
    (tmp_path / "drill.toml").write_text(f"[[line]]\n{line}\n", "utf-8")
    with pytest.raises(UsageError, match=f"line 2, column . has a {cause}"):
        load_toml(tmp_path / "drill.toml")
