"""The Debian package under systemd, in a QEMU guest."""
