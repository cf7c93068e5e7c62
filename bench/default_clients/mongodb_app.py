"""Inserts with PyMongo's defaults: python mongodb_app.py URL"""

import sys

from outages import watch
from pymongo import MongoClient

orders = MongoClient(sys.argv[1]).shop.orders
watch(lambda number: orders.insert_one({"_id": number}), lambda: set(orders.distinct("_id")))
