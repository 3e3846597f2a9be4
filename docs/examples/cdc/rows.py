"""Waits until the Iceberg table has at least COUNT rows, and prints all of them: python rows.py COUNT"""

import sys
import time
from pathlib import Path

from pyiceberg.catalog import load_catalog

TABLE = "shop.order_changes"

count = int(sys.argv[1])
# The sink sets up the catalog before it writes a file. PyIceberg must not do so at the same time.
while not Path("warehouse").exists():
    time.sleep(1)
# The sink names its catalog "iceberg" by default.
catalog = load_catalog("iceberg", uri="postgresql+psycopg2://demo@127.0.0.1:15432/catalog")
while not catalog.table_exists(TABLE) or catalog.load_table(TABLE).scan().count() < count:
    time.sleep(1)
for row in catalog.load_table(TABLE).scan().to_arrow().sort_by("__offset").to_pylist():
    print(row["__op"], row["id"], row["item"], row["quantity"])
