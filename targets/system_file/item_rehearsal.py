"""The part of the rehearsal that only an application's file needs: each write must come back once, under its key and its id."""

from __future__ import annotations

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.system_file.items import PAGING_HINT, Items
from splitbrain.targets.system_file.runner import name_node

NOT_RETURNED = "the application does not return what was written"


class WrongIds(UsageError):
    """The ids in the list do not identify its items, so a removal by id might hit another item."""


async def check_item(items: Items, access: Access, key: str) -> None:
    """Raise UsageError unless the node returns an item that was just written."""
    file, item_id = items.runner.file, items.keys.ids.get(key)
    if file.reads_by_id and await items.read(access, key, item_id) is None:
        problem = f"{NOT_RETURNED}: `read` of the id {item_id} on {name_node(access)} finds no item with {key}"
        raise file.make_error(problem, "check that `write.id` finds the id that `read` needs, and `read.key` the field with {key}")


async def check_list(items: Items, access: Access, key: str) -> None:
    """Raise UsageError unless the node lists an item that was just written, exactly once."""
    file, reader = items.runner.file, items.list_reader
    if reader is None:
        return
    listing = await reader.read(access, key)
    if await reader.has_page_zero(access, listing, key):
        raise file.make_error("`list` begins at page 1, but the application has a page 0", "add first_page = 0 to `list`")
    copies, subject = listing.by_key.get(key, []), f"`list` on {name_node(access)}"
    if not copies:
        problem = f"{NOT_RETURNED}: {subject} has no item with {key} among its {len(listing.items)}"
        raise file.make_error(problem, f'name the field of an item that has {{key}}, as in key = "title", and {PAGING_HINT}')
    if len(copies) > 1:
        problem = f"{subject} has {len(copies)} items with {key}, which was written once and without any fault"
        raise file.make_error(problem, "use a list with one item for each write; if this is one, the application doubles every write")
    listed_id, written_id = copies[0].id, items.keys.ids.get(key)
    if listed_id is None:
        return
    if written_id is not None and str(listed_id) != str(written_id):
        problem = f"`write` got the id {written_id}, but {subject} has {listed_id} for that item"
    elif any(item.id == listed_id and item.key != key for item in listing.items):
        problem = f"{subject} has the same id {listed_id} for different items"
    else:
        return
    error = file.make_error(problem, 'name the field that identifies an item: id = "JSON.PATH"')
    raise WrongIds(error.seen, way_out=error.way_out)
