"""A Compose file is read whole, or refused for its size."""

import sys

import pytest

from splitbrain.harness.clusters.docker.compose import program
from splitbrain.harness.clusters.docker.compose.limits import check_compose_files
from splitbrain.harness.core.errors import UsageError


def multiply(levels, word="word", form="[{}]"):
    lines = [f"x-{level}: &l{level} {form.format(', '.join([f'*l{level - 1}'] * 9))}" for level in range(1, levels + 1)]
    return "\n".join([f"x-0: &l0 {word}", *lines, "services: {}"])


def check(tmp_path, text):
    (tmp_path / "compose.yaml").write_text(text)
    return check_compose_files([str(tmp_path / "compose.yaml")], str(tmp_path))


@pytest.mark.parametrize(
    ("text", "excess"),
    [
        (multiply(6), "keys and values by line 7"),
        (multiply(30, "{a: b}", "{{<<: [{}]}}"), "keys and values"),
        (multiply(4, "x" * 5000), "16 MB"),
        ("x-a: " + "[" * 100_000, "nested deeper"),
        ("x-0: &l0 a\n" + "".join(f"x-{n + 1}: &l{n + 1} [*l{n}]\n" for n in range(100)), "nested deeper"),
    ],
    ids=["lists", "merges", "text", "brackets", "chain"],
)
def test_a_file_beyond_a_limit_is_refused(tmp_path, text, excess):
    with pytest.raises(UsageError, match=excess):
        check(tmp_path, text)


@pytest.mark.parametrize("text", ["include: [other.yaml]", "services: {db: {extends: {file: other.yaml, service: db}}}"])
def test_so_is_one_that_another_names(tmp_path, text):
    (tmp_path / "other.yaml").write_text(multiply(6))
    with pytest.raises(UsageError, match=r"other\.yaml"):
        check(tmp_path, text)


def test_many_services_that_share_their_settings_and_mistakes_are_left_to_compose(tmp_path):
    shared = "x-common: &common\n  environment:\n" + "".join(f"    NAME{n}: value\n" for n in range(200))
    for text in (shared + "services:\n" + "".join(f"  s{n}: {{<<: *common}}\n" for n in range(300)), "a: [*unknown", "a: &a [*a]"):
        assert check(tmp_path, text) is None


@pytest.fixture
def imitate(monkeypatch):
    def imitate(code):
        monkeypatch.setattr(program, "choose_program", lambda: [sys.executable, "-ISc", code])
        return program.Compose()

    return imitate


def test_a_large_project_is_read_whole_up_to_a_limit(imitate, monkeypatch):
    compose = imitate("print('{' + ' ' * 3_000_000 + '}')")
    assert compose.read_project([]).stdout.split() == ["{", "}"]
    monkeypatch.setattr(program, "MAX_PROJECT_BYTES", 2_000_000)
    with pytest.raises(UsageError, match="larger than 2 MB"):
        compose.read_project([])


def test_a_slow_reading_is_announced_and_ended(imitate, monkeypatch, capsys):
    monkeypatch.setattr(program, "scale_limit", lambda seconds: seconds / 200)
    with pytest.raises(UsageError, match="aliases"):
        imitate("import time; time.sleep(60)").read_project([])
    assert "still reading" in capsys.readouterr().err
