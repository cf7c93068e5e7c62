"""A fake fault backend for the tests of partitions."""


class Plane:
    """Remembers what it was asked to cut."""

    async def cut(self, token, pairs):
        self.pairs = list(pairs)
        return {"in_place": True, "pairs": []}
