"""Makes one commit of Tantivy fail with a write error, and commits five more times. Needs tantivy.

python failed_write.py            the later commits succeed, but their documents are not in the index
python failed_write.py control    with a new IndexWriter after the error, they are
"""

import resource
import sys
import tempfile

import tantivy

with tempfile.TemporaryDirectory() as folder:
    builder = tantivy.SchemaBuilder()
    builder.add_text_field("value", stored=True)
    index = tantivy.Index(builder.build(), path=folder)
    writer = index.writer(num_threads=1)

    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (5000, limits[1]))  # a larger file gets a write error, as on a full disk
    try:
        writer.add_document(tantivy.Document(value=" ".join(map(str, range(5000)))))
        writer.commit()
    except ValueError as error:
        print("the first commit fails:", error)
    resource.setrlimit(resource.RLIMIT_FSIZE, limits)

    if "control" in sys.argv:
        del writer
        writer = index.writer(num_threads=1)
    for number in range(5):
        writer.add_document(tantivy.Document(value=str(number)))
        writer.commit()
    index.reload()
    print(index.searcher().num_docs, "of 5 committed documents are there")
