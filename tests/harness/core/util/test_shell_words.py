"""A script is divided into the words that Bash itself gives to its programs."""

import random
import subprocess

import pytest

from splitbrain.harness.core.util.shell_syntax import list_calls
from splitbrain.harness.core.util.shell_words import find_file_assignments, list_read_files, split_calls, split_script

PLAIN = ["a", "--x=1", "a#b", "é", "@", "%", ":", "=", "/p/", "1", "-", ",", "+", ".", "$A/", "${A}", "\\$A", "\\ "]
QUOTED = [
    "'s p$A'",
    '"d $A"',
    '"${B:-z}"',
    '"q\\"r"',
    "''",
    '""',
    '"a\nb"',
    "'$$'",
    '" "',
    '"$A $A"',
    '"$(cat secret)"',
    '"x `cat secret`"',
]
GAPS = [" ", " ", "  ", " \\\n ", " 2>&1 "]
ENDS = [" ; ", ";", "&&", " && ", "\n", " # it's no command\n", " 2>/dev/null\n", " </dev/null;"]
SECRET = "s3 '$x"


def draw_script(rng):
    def draw_call():
        words = ["".join(rng.choices(PLAIN + QUOTED, k=rng.randint(1, 3))) for _ in range(rng.randint(0, 3))]
        return "f" + "".join(rng.choice(GAPS) + word for word in words)

    return "".join(draw_call() + rng.choice(ENDS) for _ in range(rng.randint(0, 2))) + draw_call()


@pytest.mark.costly
def test_random_scripts_give_the_same_calls_as_in_bash(tmp_path):
    (tmp_path / "secret").write_text(SECRET)
    scripts = [draw_script(random.Random(seed)) for seed in range(200)]
    program = "f() { printf '%s\\0' f \"$@\"; printf '\\1'; }\n" + "".join(f"{script}\nprintf '\\2'\n" for script in scripts)
    done = subprocess.run(["bash", "-c", program], cwd=tmp_path, env={"A": "va", "PATH": "/usr/bin:/bin"}, capture_output=True, text=True)
    for script, output in zip(scripts, done.stdout.split("\2")[:-1], strict=True):
        expected = [call.split("\0")[:-1] for call in output.split("\1")[:-1]]
        assert split_calls(script, {"A": "va"}, {"secret": SECRET}) == expected, script


@pytest.mark.parametrize(
    ("script", "calls"),
    [
        ("a&&redis-server --x|tee log", [["a"], ["redis-server", "--x"], ["tee", "log"]]),
        ("cat <<E >conf\nredis-server\nE\nb", [["cat"], ["b"]]),
        ("a $(b; c $(d)) e", [["a", "$(b; c $(d))", "e"]]),
        ("if a; then b; fi", [["if", "a"], ["then", "b"], ["fi"]]),
        ("case $1 in\npostgres|x) a;;\nesac", [["case", "$1", "in"], ["a"], ["esac"]]),
        ("postgres() { a; }", [["{", "a"], ["}"]]),
        ("a 'open", [["a", "'open"]]),
        ("", []),
    ],
)
def test_each_word_has_its_place_in_the_text(script, calls):
    assert [[script[word.start : word.end] for word in call] for call in list_calls(script)] == calls


def test_operators_end_a_word():
    assert split_script("a --password x&&b;c", {}, {}) == ["a", "--password", "x", "&&", "b", ";", "c"]


def test_only_files_that_the_shell_would_read_are_listed():
    script = "export A=\"$(cat $DIR/a)\"; b '$(cat quoted)' $(< c) # $(cat comment)"
    assert list_read_files(script, {"DIR": "/run"}) == ["/run/a", "c"]
    assert find_file_assignments(script, {"DIR": "/run"}) == {"A": "/run/a"}


@pytest.mark.parametrize(
    "script",
    [
        "exec env A=$(cat /a) b",
        'export "A=$(cat /a)"; b',
        "su redis -c 'export A=$(cat /a); b'",
        'gosu redis sh -ec "A=$(cat /a) b"',
    ],
)
def test_a_secret_is_found_however_it_is_assigned(script):
    assert (list_read_files(script, {}), find_file_assignments(script, {})) == (["/a"], {"A": "/a"})


@pytest.mark.parametrize(("word", "value"), [('${B:-"x y"}', "x y"), ('"${B:-$(cat /a)}"', SECRET), ("${A:-$(cat /a)}", "va")])
def test_a_default_is_expanded_too(word, value):
    assert split_script(f"f {word}", {"A": "va"}, {"/a": SECRET}) == ["f", value]


def test_the_words_of_a_here_document_follow_those_of_the_commands():
    assert split_script("a <<E\nserver $A:5432\nE\nb", {"A": "db"}, {})[-4:] == ["b", ";", "server", "db:5432"]


@pytest.mark.parametrize(
    ("script", "words"),
    [
        ('f ${A:+--requirepass "${A}"} ${B:+--masterauth "$B"}', ["f", "--requirepass", "v a"]),
        ('FLAGS=(\n  --requirepass "$A"\n)', ["--requirepass", "v a", ";"]),
    ],
)
def test_optional_flags_and_arrays_are_divided_into_words(script, words):
    assert split_script(script, {"A": "v a"}, {}) == words
