"""`check --max-outage` on histories in Jepsen's format."""

import pytest

import splitbrain as sb


def write_history(folder, failing, error, unit=10**9, origin=0):
    """Write 10 s of a register. From 3 to 7 s, clients try only the operation `failing`, which fails with this error."""
    ops = []
    for step in range(100):
        at, is_down = step / 10, 30 <= step < 70
        if step in (30, 70):
            ops += [(at, f":type :info, :process :nemesis, :f :{'start' if is_down else 'stop'}-partition, :value nil")] * 2
        f = failing if is_down else ("write", "read")[step % 2]
        fields = f":process {step % 3}, :f :{f}, :value {'[1 1]' if f == 'cas' else 1}"
        outcome = f":fail, :error {error}" if is_down else ":ok"
        ops += [(at, f":type :invoke, {fields}"), (at + 0.01, f":type {outcome}, {fields}")]
    path = folder / "history.edn"
    path.write_text("".join(f"{{:index {index}, :time {origin + round(at * unit)}, {text}}}\n" for index, (at, text) in enumerate(ops)))
    return path


@pytest.mark.parametrize("origin", [0, 1_700_000_000 * 10**9])
def test_an_outage_is_measured_and_dated_by_the_nemesis(tmp_path, origin):
    path = write_history(tmp_path, "write", ":oops", origin=origin)
    results = sb.check(path, max_outage="3s").results
    (row,) = results.availability
    assert (results.broken, row.from_s, row.writes.down_s) == (["outage-too-long"], 3, pytest.approx(4, abs=0.1))
    assert "start-partition" in results.reason
    assert sb.check(path, max_outage="5s").results.valid is True


@pytest.mark.parametrize(
    ("f", "error", "valid"),
    [
        ("cas", '[:no-client "Connection refused"]', False),
        ("cas", ":precondition", "unknown"),
        ("read", ":oops", False),
        ("read", ":not-found", "unknown"),
    ],
)
def test_an_error_that_may_be_an_answer_neither_breaks_nor_passes_the_limit(tmp_path, f, error, valid):
    assert sb.check(write_history(tmp_path, f, error), max_outage="3s").results.valid == valid


def test_times_in_milliseconds_do_not_pass_the_limit(tmp_path):
    assert sb.check(write_history(tmp_path, "write", ":oops", unit=1000), max_outage="3s").results.valid == "unknown"
