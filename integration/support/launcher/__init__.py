"""Starts goatQ and Kafka nodes on loopback, for every test and benchmark outside Rust. Needs only Python itself.

Python code imports this package. Other languages use its line protocol; see __main__.py.
"""

from launcher.cluster import REPLICATED, SHORT_SESSION_MS, Cluster
from launcher.node import ROOT, KafkaNode, Node, Settings, goatq_binary, write_properties
from launcher.ports import reserve_address, reserve_port
from launcher.process import Process, environment
from launcher.waiting import TIMEOUT_S, check, until

__all__ = [
    "REPLICATED",
    "ROOT",
    "SHORT_SESSION_MS",
    "TIMEOUT_S",
    "Cluster",
    "KafkaNode",
    "Node",
    "Process",
    "Settings",
    "check",
    "environment",
    "goatq_binary",
    "reserve_address",
    "reserve_port",
    "until",
    "write_properties",
]
