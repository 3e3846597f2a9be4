"""Loads that show what nodes of 1 GiB hold. They need root, and CI does not run them."""
