"""Decodes transaction columns back into Python values."""


def decode_transactions(found):
    """Return (call, ret, done, outcome, micro-ops) for each transaction in the columns."""

    def value(m, outcome):
        f, length = found.f[m], found.length[m]
        if f != 0:
            return found.element(found.value[m])
        if outcome == 2:
            return "?"
        if length == -2:
            return found.element(found.value[m])
        return None if length == -1 else [found.element(e) for e in found.elements[found.start[m] : found.start[m] + length]]

    return [
        (
            int(found.call[t]),
            int(found.ret[t]),
            int(found.done[t]),
            int(found.outcome[t]),
            [
                (("r", "append", "w")[found.f[m]], found.key_name(found.key[m]), value(m, found.outcome[t]))
                for m in range(found.first[t], found.first[t] + found.size[t])
            ],
        )
        for t in range(len(found.call))
    ]
