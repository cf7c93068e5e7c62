"""Reads Fressian, the binary format of Jepsen's runs, into the same plain Python values as from EDN.

A crashed run leaves nothing else, and there is no Python package for it. Codes and caches follow org.fressian (impl/Codes.java,
FressianReader.java), and Jepsen adds its own tags (jepsen.store.fressian). An object with an unknown tag becomes the list of its parts.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime
from fractions import Fraction
from struct import Struct
from typing import Any, NamedTuple

from splitbrain.harness.history.jepsen.edn import apply_tag, make_map, make_set, parse_decimal
from splitbrain.harness.history.limits import MAX_DIGITS

_TAG_CODES = {0xC0: "map", 0xC1: "set", 0xC3: "uuid", 0xC4: "regex", 0xC5: "uri", 0xC6: "bigint", 0xC7: "bigdec", 0xC8: "inst", 0xC9: "sym",
          0xCA: "key", 0xB0: "long[]", 0xB1: "double[]", 0xB2: "boolean[]", 0xB3: "int[]", 0xB4: "float[]", 0xB5: "Object[]"}  # fmt: skip
_PARTS = {"sym": 2, "key": 2, "bigdec": 2}  # the number of parts; all other tags in _TAG_CODES have one, and arrays contain their length
_CONSTANT_CODES = {0xF5: True, 0xF6: False, 0xF7: None, 0xFB: 0.0, 0xFC: 1.0, 0xFF: -1}
# For each size of packed integer: (the code after its range, the code that stands for zero, the bytes that follow).
_PACKED_INTS = ((0x60, 0x50, 1), (0x70, 0x68, 2), (0x74, 0x72, 3), (0x78, 0x76, 4), (0x7C, 0x7A, 5), (0x80, 0x7E, 6))
_DOUBLE, _FLOAT, _INT = Struct(">d"), Struct(">f"), Struct(">q")
OP = "jepsen.history.Op"
OP_FIELDS = ("index", "time", "type", "process", "f", "value")  # and a map with all others
MIN_REPEATED_BYTES, MAX_REPETITION = 1_000_000, 100  # references may stand for that many bytes, or that multiple of the data
END = object()  # marks the end of a list, and a cache slot whose object is still being read


class FressianError(ValueError):
    """Invalid or incomplete Fressian; the text names the byte."""


class BlockRef(NamedTuple):
    """Jepsen's reference to another block of the file."""

    block: int


class FressianReader:
    """Reads the objects in data[at:end], advancing `at`.

    Each object begins with a one-byte code. Objects and tags may be sent once and referred to by number afterwards: `cached` holds such
    objects, and `tags` holds (tag, number of parts). References to references could make a few bytes stand for gigabytes, so
    `repeated` counts the bytes that they stand for.
    """

    def __init__(self, data: bytes, at: int, end: int) -> None:
        self.data, self.at, self.end = data, at, end
        self.cached: list[Any] = []
        self.sizes: list[int] = []  # of the cached objects, with what they refer to
        self.tags: list[tuple[Any, int]] = []
        self.repeated, self.max_repeated = 0, max(MIN_REPEATED_BYTES, MAX_REPETITION * (end - at))

    def read(self) -> Any:
        """Read the next object. Raise FressianError if it is invalid or incomplete."""
        if self.at >= self.end:
            raise FressianError(f"byte {self.at}: an object was expected, but the data ends")
        code = self.data[self.at]
        self.at += 1
        if code < 0x40:  # a small integer is its own code
            return code
        if code < 0x80:  # a packed integer: the code holds its signed high bits, and the next bytes the rest
            zero_code, size = next((zero_code, size) for range_end, zero_code, size in _PACKED_INTS if code < range_end)
            return (code - zero_code) << 8 * size | int.from_bytes(self.take(size))
        if code < 0xA0:  # one of the first 32 cached objects
            return self.get_cached(code - 0x80)
        if code < 0xB0:  # an object with one of the first 16 cached tags
            return self.read_tagged(*self.get_tag(code - 0xA0))
        if code in _TAG_CODES:
            return self.read_tagged(_TAG_CODES[code], _PARTS.get(_TAG_CODES[code], 1))
        if code in _CONSTANT_CODES:
            return _CONSTANT_CODES[code]
        if 0xD0 <= code <= 0xD9:  # bytes
            return self.read_chunked(code, 0xD0)
        if 0xDA <= code <= 0xE3:  # a string
            return self.read_chunked(code, 0xDA).decode("utf-8", "surrogatepass")
        if 0xE4 <= code <= 0xEC:  # a list, whose length is in the code or follows it
            return self.read_objects(code - 0xE4 if code < 0xEC else self.read_count())
        return self.read_rare(code)

    def read_rare(self, code: int) -> Any:
        """Read an object with one of the less common codes."""
        if code in (0xED, 0xEE):  # a list with an end mark
            items = []
            while (item := self.read()) is not END:
                items.append(item)
            return items
        if code == 0xFD:
            return END
        if code == 0xEF:  # an object with a new tag
            self.tags.append((self.read(), self.read_count()))
            return self.read_tagged(*self.tags[-1])
        if code == 0xF0:  # an object with a cached tag
            return self.read_tagged(*self.get_tag(self.read_count()))
        if code == 0xCC:  # a cached object
            return self.get_cached(self.read_count())
        if code == 0xCD:  # an object to be cached
            number, before = len(self.cached), self.at + self.repeated
            self.cached.append(END)  # reserve the cache slot before nested objects take theirs
            self.sizes.append(0)
            self.cached[number] = self.read()
            self.sizes[number] = self.at + self.repeated - before
            return self.cached[number]
        if code in (0xF8, 0xF9, 0xFA):
            number_format = {0xF8: _INT, 0xF9: _FLOAT, 0xFA: _DOUBLE}[code]
            return number_format.unpack(self.take(number_format.size))[0]
        if code in (0xFE, 0xCF):  # both reset the caches
            self.cached, self.sizes, self.tags = [], [], []
            if code == 0xCF:  # a footer: three more magic bytes, a length, a checksum
                self.take(11)
            return self.read()
        raise FressianError(f"byte {self.at - 1}: 0x{code:02x} is not a known object code")

    def take(self, size: int) -> bytes:
        """Read the next `size` bytes."""
        if size < 0 or self.at + size > self.end:
            raise FressianError(f"byte {self.at}: {size} bytes were expected, {self.end - self.at} are left")
        self.at += size
        return self.data[self.at - size : self.at]

    def read_count(self) -> int:
        """Read the number of elements that follow."""
        count = self.read()
        if type(count) is not int or not 0 <= count <= self.end:
            raise FressianError(f"byte {self.at}: a count was expected, not {str(count)[:40]!r}")
        return count

    def read_objects(self, count: int) -> list[Any]:
        """Read `count` objects."""
        return [self.read() for _ in range(count)]

    def read_chunked(self, code: int, first_code: int) -> bytes:
        """Read a byte array or the bytes of a string, whose ten codes begin at `first_code`.

        The first eight codes give a length of 0 to 7. The ninth starts a chunk that others follow. The tenth is followed by the length.
        """
        parts = []
        while code == first_code + 8:
            parts.append(self.take(self.read_count()))
            code = self.take(1)[0]
        if not first_code <= code <= first_code + 9:
            raise FressianError(f"byte {self.at}: the rest of a chunked string was expected")
        parts.append(self.take(code - first_code if code < first_code + 8 else self.read_count()))
        return b"".join(parts)

    def get_cached(self, number: int) -> Any:
        """Return an earlier object from the cache."""
        if number >= len(self.cached) or self.cached[number] is END:
            raise FressianError(f"byte {self.at}: a reference to an unknown object")
        self.count_repeated(self.sizes[number])
        return self.cached[number]

    def count_repeated(self, size: int) -> None:
        """Note a reference to an object of this many bytes. Raise FressianError if all of them exceed the limit."""
        self.repeated += size
        if self.repeated > self.max_repeated:
            raise FressianError(f"byte {self.at}: its references to earlier objects stand for more than {self.max_repeated:,} bytes")

    def get_tag(self, number: int) -> tuple[Any, int]:
        """Return an earlier (tag, number of parts)."""
        if number >= len(self.tags):
            raise FressianError(f"byte {self.at}: a reference to an unknown tag")
        return self.tags[number]

    def read_tagged(self, tag: Any, parts: int) -> Any:
        """Read the parts of a tagged object and construct it."""
        if tag == OP:
            op = dict(zip(OP_FIELDS, self.read_objects(len(OP_FIELDS)), strict=True))
            if not isinstance(others := self.read() or {}, dict):
                raise FressianError(f"byte {self.at}: the other fields of an operation are not a map")
            return op | others
        if isinstance(tag, str) and tag.endswith("[]"):
            return self.read_objects(self.read_count())
        values = self.read_objects(parts)
        constructor = CONSTRUCTORS.get(tag) if isinstance(tag, str) else None
        try:
            return constructor(*values) if constructor is not None else values
        except (TypeError, AttributeError, ValueError, OverflowError, OSError, ZeroDivisionError) as error:
            raise FressianError(f"byte {self.at}: not a valid {tag}: {error}") from error


def _qualify(namespace: str | None, name: str) -> str:
    return name if namespace is None else f"{namespace}/{name}"


def _parse_bigint(data: bytes) -> int:
    if abs(number := int.from_bytes(data, signed=True)) >= 10**MAX_DIGITS:
        raise ValueError(f"it has more than {MAX_DIGITS} digits")
    return number


def _make_ratio(numerator: int, denominator: int) -> Any:
    ratio = Fraction(numerator, denominator)
    return ratio.numerator if ratio.denominator == 1 else str(ratio)


CONSTRUCTORS: dict[str, Callable[..., Any]] = {
    "map": lambda items: make_map(items, 0),
    "set": make_set,
    "persistent-hash-set": lambda items: make_set(items or []),
    "persistent-sorted-set": lambda items: make_set(items or []),
    "key": _qualify,
    "sym": _qualify,
    "bigint": _parse_bigint,
    "bigdec": lambda data, scale: parse_decimal(f"{_parse_bigint(data)}E{-scale}"),
    "ratio": _make_ratio,
    "char": chr,
    "uuid": lambda data: f"{data.hex()[:8]}-{data.hex()[8:12]}-{data.hex()[12:16]}-{data.hex()[16:20]}-{data.hex()[20:]}",
    "inst": lambda ms: datetime.fromtimestamp(ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "-00:00"),
    "record": apply_tag,
    "block-ref": BlockRef,
    **dict.fromkeys(("regex", "uri", "vec", "atom", "byte", "multiset", "throwable", "instant", "date-time"), lambda value: value),
}
