"""Starts the one-member replica set, and creates an administrator and the store for uploads."""

import pymongo
from girder.models.assetstore import Assetstore
from girder.models.user import User

server = pymongo.MongoClient("mongodb", directConnection=True).admin
if "setName" not in server.command("hello"):
    server.command("replSetInitiate", {"_id": "girder", "members": [{"_id": 0, "host": "mongodb:27017"}]})
if not User().findOne():
    User().createUser("admin", "admin-password", "Ad", "Min", "admin@example.com", admin=True)
if not Assetstore().findOne():
    Assetstore().createFilesystemAssetstore("Uploads", "/uploads")
