"""The application of order_service: it sells items stored in three plain Redis servers, and provides all consistency itself.

An offer is a number of units of one item, on sale until a closing time; these two values are its terms. An order takes one unit, and has a
text that its customer may change. The databases store an offer as a set of immutable entries (offer.py).

It shows the patterns of distributed databases in an application's own code, as a client of independent databases. These files are copied to
the node together with `quorum_runtime`, which supplies the server, quorums, consistency levels, timestamps, hinted handoff and read repair.
The program is thus a quorum_store node without a replica of its own. It needs only the standard library.

Always loaded:

    database.py    makes a Redis server look like a replica of quorum_store
    offer.py       computes an offer from its entries
    orders.py      the requests: open an offer, order a unit, change an order, read
    report.py      lists the offers that differ between databases

Patterns are loaded only if they are on. Several have a naive counterpart: claims.py and stock.py (who gets a unit), entries.py and
record.py (how an order changes), closing_interval.py and closing_naive.py (when an offer is over), compaction.py and compaction_hasty.py
(which entries may be removed). The others are true_time.py, skew.py, digests.py and full_repair.py.
"""
