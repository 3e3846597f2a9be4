"""Runs the checks of .ci/checks.toml.

table      reads the table, and turns names into a list of steps
runner     runs steps, some of them side by side
results    keeps each step's result, and prints the summary
complete   fails if a test has no row, or if the manual's copy of the table is out of date
"""
