"""Writes files like Jepsen's test.jepsen, following the descriptions in jepsen.store.format and org.fressian.FressianWriter."""

import struct
import zlib
from typing import NamedTuple

CODES = {"map": 0xC0, "key": 0xCA, "sym": 0xC9, "bigint": 0xC6}
INDEX, FRESSIAN, STREAM, BIG_VECTOR = 1, 2, 4, 5
HEADER = struct.Struct(">QIH14x")


class Key(str):
    """A keyword."""


class Ref(int):
    """A pointer to a block."""


class Tagged(NamedTuple):
    """An object with a tag."""

    tag: str
    parts: list


class Writer:
    """Writes objects as Fressian, with its caches of values and tags."""

    def __init__(self):
        self.out, self.cached, self.tags = bytearray(), [], []

    def integer(self, number):
        if -1 <= number < 64:
            self.out.append(number & 0xFF)
            return
        for zero, size, bits in ((0x50, 1, 12), (0x68, 2, 19), (0x72, 3, 25), (0x76, 4, 33), (0x7A, 5, 41), (0x7E, 6, 49)):
            if -(1 << bits) <= number < 1 << bits:
                self.out.append(zero + (number >> 8 * size))
                self.out += (number & (1 << 8 * size) - 1).to_bytes(size)
                return
        self.out += b"\xf8" + struct.pack(">q", number)

    def tag(self, name, parts):
        if name in CODES:
            self.out.append(CODES[name])
        elif name in self.tags:
            self.out.append(0xA0 + self.tags.index(name))
        else:
            self.tags.append(name)
            self.out.append(0xEF)
            self.write(name)
            self.integer(parts)

    def text(self, data, first):
        if len(data) < 8:
            self.out.append(first + len(data))
        else:
            self.out.append(first + 9)
            self.integer(len(data))
        self.out += data

    def cache(self, value):
        """Write a value the first time, and its number in the cache afterwards."""
        if value is None:
            self.write(value)
        elif (type(value), value) in self.cached:
            number = self.cached.index((type(value), value))
            self.out.append(0x80 + number if number < 32 else 0xCC)
            if number >= 32:
                self.integer(number)
        else:
            self.cached.append((type(value), value))
            self.out.append(0xCD)
            self.write(value)

    def items(self, items):
        if len(items) < 8:
            self.out.append(0xE4 + len(items))
        else:
            self.out.append(0xEC)
            self.integer(len(items))
        for item in items:
            self.write(item)

    def write(self, value):
        if value is None or isinstance(value, bool):
            self.out.append({None: 0xF7, True: 0xF5, False: 0xF6}[value])
        elif isinstance(value, Ref):
            self.tag("block-ref", 1)
            self.integer(int(value))
        elif isinstance(value, Tagged):
            self.tag(value.tag, len(value.parts))
            for part in value.parts:
                self.write(part)
        elif isinstance(value, int):
            self.integer(value)
        elif isinstance(value, float):
            self.out += b"\xfa" + struct.pack(">d", value)
        elif isinstance(value, Key):
            self.tag("key", 2)
            self.cache(None)
            self.cache(str(value))
        elif isinstance(value, str):
            self.text(value.encode(), 0xDA)
        elif isinstance(value, set):
            self.tag("persistent-hash-set", 1)
            self.items(list(value))
        elif isinstance(value, dict):
            self.tag("map", 1)
            self.items([part for name, item in value.items() for part in (Key(name), item)])
        else:
            self.items(value)

    def op(self, index, time, process, type_, f, value, more=None):
        self.tag("jepsen.history.Op", 7)
        self.integer(index)
        self.integer(time)
        self.cache(Key(type_))
        self.write(process)
        self.cache(Key(f))
        self.write(value)
        self.write(more or None)


def encode_fressian(value):
    """Return one object as Fressian."""
    writer = Writer()
    writer.write(value)
    return bytes(writer.out)


def encode_ops(ops):
    """Return the operations of a chunk as Fressian."""
    writer = Writer()
    for op in ops:
        writer.op(*op)
    return bytes(writer.out)


class File:
    """Builds a file block by block, with an index wherever one is requested."""

    def __init__(self):
        self.data, self.places = bytearray(b"JEPSEN" + struct.pack(">IQ", 1, 0)), {}

    def block(self, number, kind, content, finished=True):
        self.places[number] = len(self.data)
        bare = HEADER.pack(HEADER.size + len(content), 0, kind)
        checksum = zlib.crc32(bare, zlib.crc32(content))
        self.data += (HEADER.pack(HEADER.size + len(content), checksum, kind) if finished else bytes(HEADER.size)) + content

    def index(self, root):
        at = len(self.data)
        places = b"".join(struct.pack(">IQ", *place) for place in self.places.items())
        self.block(1000 + at, INDEX, struct.pack(">I", root) + places)
        self.data[10:18] = struct.pack(">Q", at)

    def vector(self, number, chunks):
        """Add a vector block. `chunks` holds (index of the first element, block number)."""
        self.block(number, BIG_VECTOR, struct.pack(">Q", 0) + b"".join(struct.pack(">QI", *chunk) for chunk in chunks))


def encode_run(ops, chunk, crashed=False):
    """Return a run's file: the test's map, then the chunks, each followed by an index. A crashed run's last chunk is unfinished."""
    file = File()
    file.block(1, FRESSIAN, encode_fressian(None))
    file.block(2, FRESSIAN, encode_fressian({"name": "a run", "nodes": ["n1", "n2"], "history": Ref(1)}))
    file.index(2)
    chunks = []
    for begin in range(0, len(ops), chunk):
        last = begin + chunk >= len(ops)
        file.block(10 + begin, STREAM, encode_ops(ops[begin : begin + chunk]), finished=not (last and crashed))
        if last and crashed:
            break
        chunks.append((begin, 10 + begin))
        file.vector(1, chunks)
        file.index(2)
    return bytes(file.data)
