"""Loads that show what nodes of 1 GiB hold. They need root."""
