"""Loopback ports that stay reserved until this process ends, also while their server is down."""

import socket

_holders: list[socket.socket] = []


def reserve_port() -> int:
    """Binds a port without listening on it.

    Linux then gives the port to no connection and to no program that asks for any free port. A server that names the
    port can listen on it if it sets SO_REUSEADDR, as goatQ and servers in Java, Go and Erlang do.
    """
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    _holders.append(holder)
    return int(holder.getsockname()[1])


def reserve_address() -> str:
    return f"127.0.0.1:{reserve_port()}"
