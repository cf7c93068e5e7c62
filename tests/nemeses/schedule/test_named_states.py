"""The enumeration of crash states, without a disk."""

from random import Random

from splitbrain.nemeses.agent.disks.states import Unit, list_states, split_into_writes


def make_units(path, *offsets, size=512):
    return [Unit(path, offset, bytes(size)) for offset in offsets]


def test_a_record_and_its_header_have_few_states():
    units = {"data": make_units("data", 0, 4096, size=4096), "head": make_units("head", 0)}
    states = list_states(split_into_writes(units, [("data", 0, 8000), ("head", 0, 8)]), {"data": 0, "head": 8})
    assert [name for name, state in states.items() if not state.is_optional] == ["only:-1", "without:-1", "start:-2", "cut:-2"]


def test_a_unit_belongs_to_its_last_write_and_mapped_ones_to_their_neighbours():
    units = {"db": make_units("db", 0, 512, 1024, 8192, 9216, 20480)}
    writes = split_into_writes(units, [("db", 0, 1000), ("gone", 0, 1), ("db", 600, 500)])
    found = [(write.number, [unit.offset for unit in write.units]) for write in writes]
    assert found == [(0, [0]), (2, [512, 1024]), (-1, [8192, 9216]), (-1, [20480])]


def test_states_differ_and_each_write_and_file_is_lost_alone_and_torn():
    for seed in range(200):
        rng, units, known = Random(seed), {}, []
        for number in range(rng.randint(1, 8)):
            path, count = rng.choice("abc"), rng.randint(1, 4)
            units.setdefault(path, []).extend(make_units(path, *range(number * 4096, number * 4096 + count * 512, 512)))
            known.append((path, number * 4096, count * 512))
        writes = split_into_writes(units, known)
        states = list_states(writes, dict.fromkeys(units, 1 << 20)).values()
        every = frozenset(unit for own in units.values() for unit in own)
        assert len({frozenset(), every, *(frozenset(state.list_units(writes)) for state in states)}) == len(states) + 2
        required = {frozenset(), every, *(frozenset(state.list_units(writes)) for state in states if not state.is_optional)}
        assert frozenset(writes[-1].units) in required
        assert all(every - set(lost) in required for lost in (*(write.units for write in writes), *units.values()))
        assert all(
            len(write.units) == 1 or any(0 < len(kept & set(write.units)) < len(write.units) for kept in required) for write in writes
        )
