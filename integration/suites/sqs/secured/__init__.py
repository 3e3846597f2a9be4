"""The tests that need signatures and ACLs."""
