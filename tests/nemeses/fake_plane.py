"""A fake fault backend for the tests of partitions."""


class Plane:
    """Records the pairs that it is asked to block."""

    async def cut(self, token, pairs):
        self.pairs = list(pairs)
        return {"in_place": True, "pairs": []}
