"""Which replicas get a run's writes."""

import pytest

from splitbrain.targets.mariadb.filters import list_deprived


@pytest.mark.parametrize(
    ("primary", "replica", "gets_own", "gets_shop"),
    [
        ({}, {}, True, True),
        ({"Binlog_Do_DB": "logs,shop"}, {}, False, True),
        ({"Binlog_Ignore_DB": "mysql,shop"}, {}, True, False),
        ({}, {"Binlog_Do_DB": "logs"}, True, True),
        ({}, {"Replicate_Do_DB": "shop"}, False, True),
        ({}, {"Replicate_Ignore_DB": "shop"}, True, False),
        ({}, {"Replicate_Do_Table": "shop.orders"}, False, False),
        ({}, {"Replicate_Wild_Do_Table": "sho_.%"}, False, True),
        ({}, {"Replicate_Wild_Ignore_Table": "shop.%"}, True, False),
        ({}, {"Replicate_Rewrite_DB": "logs->old,shop->copy"}, True, False),
        ({}, {"Replicate_Rewrite_DB": "(logs,old),(shop,copy)"}, True, False),
        ({}, {"Replicate_Rewrite_DB": "(logs,shop),(myshop,copy)"}, True, True),
    ],
)
def test_filters_decide_who_gets_the_writes(primary, replica, gets_own, gets_shop):
    assert list_deprived([primary], {"n2": replica}, "") == ([] if gets_own else ["n2"])
    assert list_deprived([primary], {"n2": replica}, "shop") == ([] if gets_shop else ["n2"])
