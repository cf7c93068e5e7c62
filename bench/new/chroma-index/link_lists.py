"""Kills Chroma between two writes of link_lists.bin, reopens the collection and adds three records. Needs chromadb and strace.

python link_lists.py            the adds fail, and a record that was acknowledged before the kill then has the vector of a failed add
python link_lists.py control    the kill comes after the save, and nothing is lost
"""

import glob
import os
import signal
import subprocess
import sys
import tempfile

import chromadb


def open_collection(folder):
    client = chromadb.PersistentClient(folder, chromadb.Settings(anonymized_telemetry=False))
    return client.get_or_create_collection("records", embedding_function=None)


def add(collection, numbers):
    collection.add(ids=list(map(str, numbers)), embeddings=[[float(number), 1.0] for number in numbers])


if sys.argv[1:2] == ["add"]:  # with the default settings, Chroma saves its index after every 1000 records
    collection, first = open_collection(sys.argv[2]), int(sys.argv[3])
    add(collection, range(first, first + 999))
    print(f"records 0 to {first + 998} are acknowledged", flush=True)
    add(collection, [first + 999])
    os.kill(os.getpid(), signal.SIGKILL)

with tempfile.TemporaryDirectory() as folder:
    writer = [sys.executable, __file__, "add", folder]
    subprocess.run([*writer, "0"])
    [links] = glob.glob(f"{folder}/*/link_lists.bin")
    kill = ["strace", "-f", "-o", os.devnull, "-P", links, "-e", "trace=write", "-e", "inject=write:signal=KILL:when=2"]
    subprocess.run([*([] if "control" in sys.argv else kill), *writer, "1000"])
    collection = open_collection(folder)
    for number in range(5000, 5003):
        try:
            add(collection, [number])
            print(f"add {number}: done")
        except chromadb.errors.ChromaError as error:
            print(f"add {number}: {error!r}")
    found = collection.get(list(map(str, range(1999))), include=["embeddings"])
    wrong = {key: vector.tolist() for key, vector in zip(found["ids"], found["embeddings"], strict=True) if vector[0] != int(key)}
    print(f"{len(found['ids']) - len(wrong)} of 1999 acknowledged records have their own vector; wrong: {wrong}")
