"""Stock clients overload three nodes; see README.md."""
