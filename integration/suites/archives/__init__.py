"""Clusters that each release left after kill -9, and the test that opens them."""
