"""Times what users call, at a usual size and at ten times that. See perf/README.md.

bed      A node with some number of things on it, and its clients
rows     What a row is, and short ways to write one for each interface
beds/    One file for each kind of thing: how to fill the node, and the rows to time there
meter    The cost of one row on one bed
results  Growth, the verdict, and the tables
"""
