"""Reads large histories directly into NumPy arrays, with kernels (functions compiled by numba).

The modules of this package share these terms:

    table           the arrays of a history of any operations (table.py); transactions and text formats have readers of their own
    code            a JSON scalar as one integer (codes.py)
    columns         parallel arrays, one for each field of an op
    general reader  the pure-Python reader of a file format. It is slow, but accepts every valid file and reports errors
    unusual         outside the narrow grammar of a kernel. Python decodes such a line, and writes it again for the kernel if it can
    front end       translates another syntax to JSON lines (front_end.py)
    token           the code of a value that is no scalar (tokens.py)
    piece           a range of whole lines of the file, which one thread parses (pieces.py)
    intern          to give each distinct string a number, counting from 0, so that arrays can hold it (scan.py)
    micro-op        one read or write inside a transaction; `mop` in names

Start with scan.py, which sets the conventions of the parsing kernels, and then table.py.
"""
