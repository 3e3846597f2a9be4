"""One order in Avro, Protobuf and JSON Schema, written and read with confluent-kafka's serializers.

In each type, the order's schema refers to the customer's, which has a subject of its own.
"""

import json
from typing import Any

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
    prefix_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format, timestamp_pb2

from schemas.testbed import Record

ORDER = {"number": 7, "customer": {"name": "Zoë"}, "items": ["hay", "salt"], "placed": "2026-01-02T03:04:05Z"}
TYPES = ["AVRO", "PROTOBUF", "JSON"]
# Where a record names its schema: by id before the payload, or by GUID in a header.
FRAMINGS = {"prefix": prefix_schema_id_serializer, "header": header_schema_id_serializer}

AVRO_CUSTOMER = {"type": "record", "name": "shop.Customer", "fields": [{"name": "name", "type": "string"}]}
AVRO_ORDER = {
    "type": "record",
    "name": "shop.Order",
    "fields": [
        {"name": "number", "type": "int"},
        {"name": "customer", "type": "shop.Customer"},
        {"name": "items", "type": {"type": "array", "items": "string"}},
        {"name": "placed", "type": ["null", "string"], "default": None},
    ],
}
JSON_CUSTOMER = {"type": "object", "properties": {"name": {"type": "string"}}, "required": ["name"]}
JSON_ORDER = {
    "title": "Order",
    "type": "object",
    "properties": {
        "number": {"type": "integer"},
        "customer": {"$ref": "customer.json"},
        "items": {"type": "array", "items": {"type": "string"}},
        "placed": {"type": "string"},
    },
    "additionalProperties": False,
}
# Descriptors in text format, so that the tests need no protoc. Order is the second message, so its index is not 0.
PROTOBUF_CUSTOMER = """
    name: "customer.proto" package: "shop" syntax: "proto3"
    message_type { name: "Customer" field { name: "name" number: 1 type: TYPE_STRING } }
"""
PROTOBUF_ORDER = """
    name: "order.proto" package: "shop" syntax: "proto3"
    dependency: ["customer.proto", "google/protobuf/timestamp.proto"]
    message_type { name: "Cancellation" field { name: "number" number: 1 type: TYPE_INT32 } }
    message_type {
      name: "Order"
      field { name: "number" number: 1 type: TYPE_INT32 }
      field { name: "customer" number: 2 type: TYPE_MESSAGE type_name: ".shop.Customer" }
      field { name: "items" number: 3 type: TYPE_STRING label: LABEL_REPEATED }
      field { name: "placed" number: 4 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
    }
"""


def protobuf_order_class() -> Any:
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for text in (PROTOBUF_CUSTOMER, PROTOBUF_ORDER):
        pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


ProtobufOrder = protobuf_order_class()


def order_schema(registry: SchemaRegistryClient, schema_type: str) -> Schema:
    """Registers the customer's Avro or JSON schema, and returns the order's. ProtobufSerializer does that itself."""
    name, customer, order = {
        "AVRO": ("shop.Customer", AVRO_CUSTOMER, AVRO_ORDER),
        "JSON": ("customer.json", JSON_CUSTOMER, JSON_ORDER),
    }[schema_type]
    registry.register_schema(name, Schema(json.dumps(customer), schema_type))
    return Schema(json.dumps(order), schema_type, [SchemaReference(name, name, 1)])


def serialize(url: str, topic: str, schema_type: str, framing: str, register: bool = True) -> Record:
    """Returns ORDER as a record. Without `register`, the serializer looks up the schema."""
    conf = {"schema.id.serializer": FRAMINGS[framing], "auto.register.schemas": register}
    headers: list[Any] = []
    context = SerializationContext(topic, MessageField.VALUE, headers)
    with SchemaRegistryClient({"url": url}) as registry:
        if schema_type == "AVRO":
            value = AvroSerializer(registry, order_schema(registry, schema_type), conf=conf)(ORDER, context)
        elif schema_type == "JSON":
            value = JSONSerializer(order_schema(registry, schema_type), registry, conf=conf)(ORDER, context)
        else:
            message = json_format.ParseDict(ORDER, ProtobufOrder())
            value = ProtobufSerializer(ProtobufOrder, registry, conf)(message, context)
    return Record(None, value, headers)


def deserialize(url: str, topic: str, schema_type: str, record: Record) -> object:
    """Decodes with a new client, which must fetch the record's schema and its references."""
    context = SerializationContext(topic, MessageField.VALUE, [*record.headers])
    with SchemaRegistryClient({"url": url}) as registry:
        if schema_type == "AVRO":
            return AvroDeserializer(registry)(record.value, context)
        if schema_type == "JSON":
            return JSONDeserializer(None, schema_registry_client=registry)(record.value, context)
        message = ProtobufDeserializer(ProtobufOrder, schema_registry_client=registry)(record.value, context)
        return json_format.MessageToDict(message)
