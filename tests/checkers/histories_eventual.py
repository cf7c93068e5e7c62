"""Builds histories for the tests of eventual consistency."""

SECOND = 10**9
FINAL, PAUSE = "final", "pause"


def write_edn(path, calls):
    """Write sequential calls (process, f, request, response, marks...) as an EDN history. Values are given as EDN."""
    lines, now = [], 0
    for process, f, asked, given, *marks in calls:
        now += 10 * SECOND if PAUSE in marks else 1000
        mark = ", :final? true" if FINAL in marks else ""
        for type_, value in (("invoke", asked), ("ok", given)):
            lines.append(f"{{:index {len(lines)}, :time {now}, :type :{type_}, :process {process}, :f :{f}, :value {value}{mark}}}\n")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(lines))
    return path


def add(process, value):
    return process, "add", value, value


def read(process, value, *marks):
    return process, "read", "nil", value, *marks
