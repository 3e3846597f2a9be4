package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type order struct {
	Number   int32  `avro:"number" json:"number"`
	Customer string `avro:"customer" json:"customer"`
}

// A codec is built from the schema that the registry returns.
type codec interface {
	encode(order) ([]byte, error)
	decode([]byte) (order, error)
}

type format struct {
	schema sr.Schema
	// The position of a Protobuf message in its file.
	index []int
	// The parameters with which the schema is fetched.
	params   []sr.Param
	newCodec func(schema string) (codec, error)
}

var formats = []format{
	{
		schema: sr.Schema{Type: sr.TypeAvro, Schema: `{"type": "record", "name": "Order", "namespace": "shop",
			"fields": [{"name": "number", "type": "int"}, {"name": "customer", "type": "string"}]}`},
		newCodec: newAvroCodec,
	},
	{
		schema: sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; package shop;
			message Order { int32 number = 1; string customer = 2; }`},
		index:    []int{0},
		params:   []sr.Param{sr.Format("serialized")},
		newCodec: newProtobufCodec,
	},
	{
		schema: sr.Schema{Type: sr.TypeJSON, Schema: `{"type": "object", "required": ["number", "customer"],
			"properties": {"number": {"type": "integer"}, "customer": {"type": "string"}}}`},
		newCodec: newJSONCodec,
	},
}

func (f format) fetchCodec(ctx context.Context, registry *sr.Client, id int) (codec, error) {
	fetched, err := registry.SchemaByID(sr.WithParams(ctx, f.params...), id)
	if err != nil {
		return nil, fmt.Errorf("fetch id %d: %w", id, err)
	}
	if fetched.Type != f.schema.Type {
		return nil, fmt.Errorf("id %d has the type %v", id, fetched.Type)
	}
	return f.newCodec(fetched.Schema)
}

type avroCodec struct{ schema *avro.Schema }

func newAvroCodec(text string) (codec, error) {
	schema, err := avro.Parse(text)
	return avroCodec{schema}, err
}

func (c avroCodec) encode(o order) ([]byte, error) { return c.schema.Encode(&o) }

func (c avroCodec) decode(payload []byte) (o order, err error) {
	_, err = c.schema.Decode(payload, &o)
	return o, err
}

type protobufCodec struct {
	message          protoreflect.MessageDescriptor
	number, customer protoreflect.FieldDescriptor
}

func newProtobufCodec(serialized string) (codec, error) {
	data, err := base64.StdEncoding.DecodeString(serialized)
	if err != nil {
		return nil, err
	}
	var descriptor descriptorpb.FileDescriptorProto
	if err := proto.Unmarshal(data, &descriptor); err != nil {
		return nil, err
	}
	file, err := protodesc.NewFile(&descriptor, nil)
	if err != nil {
		return nil, err
	}
	message := file.Messages().Get(0)
	return protobufCodec{message, message.Fields().ByName("number"), message.Fields().ByName("customer")}, nil
}

func (c protobufCodec) encode(o order) ([]byte, error) {
	message := dynamicpb.NewMessage(c.message)
	message.Set(c.number, protoreflect.ValueOfInt32(o.Number))
	message.Set(c.customer, protoreflect.ValueOfString(o.Customer))
	return proto.Marshal(message)
}

func (c protobufCodec) decode(payload []byte) (order, error) {
	message := dynamicpb.NewMessage(c.message)
	err := proto.Unmarshal(payload, message)
	return order{int32(message.Get(c.number).Int()), message.Get(c.customer).String()}, err
}

type jsonCodec struct{ schema *jsonschema.Schema }

func newJSONCodec(text string) (codec, error) {
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	if err != nil {
		return nil, err
	}
	compiler := jsonschema.NewCompiler()
	if err := compiler.AddResource("order.json", document); err != nil {
		return nil, err
	}
	schema, err := compiler.Compile("order.json")
	return jsonCodec{schema}, err
}

func (c jsonCodec) encode(o order) ([]byte, error) { return json.Marshal(o) }

func (c jsonCodec) decode(payload []byte) (o order, err error) {
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(payload))
	if err != nil {
		return o, err
	}
	if err := c.schema.Validate(document); err != nil {
		return o, err
	}
	err = json.Unmarshal(payload, &o)
	return o, err
}
