"""Lets the requests of tests or of a browser into the application one at a time, and keeps their bytes for the harness.

turns.py    the queue of requests, and what is kept of each
http1.py    one connection in HTTP/1.x; http2.py is the same for HTTP/2
pipes.py    any other connection
visits.py   decides which connections are recorded
"""
