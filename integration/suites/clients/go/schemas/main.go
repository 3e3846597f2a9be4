// The schema-* checks of ../../README.md with franz-go and its registry client.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

const name = "franz-go-sr"

var (
	sent   = order{Number: 7, Customer: "Zoë"}
	header sr.ConfluentHeader
)

// serialize registers the format's schema, and returns the order behind that schema's id.
func serialize(ctx context.Context, registry *sr.Client, subject string, f format) ([]byte, error) {
	registered, err := registry.CreateSchema(ctx, subject, f.schema)
	if err != nil {
		return nil, fmt.Errorf("register: %w", err)
	}
	found, err := registry.LookupSchema(ctx, subject, f.schema)
	if err != nil {
		return nil, fmt.Errorf("look up: %w", err)
	}
	if found.ID != registered.ID {
		return nil, fmt.Errorf("registered id %d, but found id %d", registered.ID, found.ID)
	}
	c, err := f.fetchCodec(ctx, registry, found.ID)
	if err != nil {
		return nil, err
	}
	payload, err := c.encode(sent)
	if err != nil {
		return nil, err
	}
	prefix, err := header.AppendEncode(nil, found.ID, f.index)
	return append(prefix, payload...), err
}

// deserialize decodes a value with the schema that it names.
func deserialize(ctx context.Context, registry *sr.Client, value []byte, f format) (order, error) {
	id, payload, err := header.DecodeID(value)
	if err == nil && f.index != nil {
		_, payload, err = header.DecodeIndex(payload, len(f.index))
	}
	if err != nil {
		return order{}, err
	}
	c, err := f.fetchCodec(ctx, registry, id)
	if err != nil {
		return order{}, err
	}
	return c.decode(payload)
}

// throughTopic writes a value to a new topic and reads it back.
func throughTopic(ctx context.Context, topic string, value []byte) ([]byte, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv("BOOTSTRAP")))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(ctx, 1, 1, nil, topic); err != nil {
		return nil, err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr(); err != nil {
		return nil, err
	}
	client.AddConsumeTopics(topic)
	for {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		if records := fetches.Records(); len(records) > 0 {
			return records[0].Value, nil
		}
	}
}

func roundTrip(check string, f format) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	options := []sr.ClientOpt{sr.URLs(os.Getenv("SCHEMA_REGISTRY"))}
	if user := os.Getenv("SASL_USER"); user != "" {
		options = append(options, sr.BasicAuth(user, os.Getenv("SASL_PASSWORD")))
	}
	registry, err := sr.NewClient(options...)
	if err != nil {
		return err
	}
	topic := fmt.Sprintf("%s-%s-%s", os.Getenv("PREFIX"), name, check)
	value, err := serialize(ctx, registry, topic+"-value", f)
	if err != nil {
		return err
	}
	if value, err = throughTopic(ctx, topic, value); err != nil {
		return err
	}
	received, err := deserialize(ctx, registry, value, f)
	if err == nil && received != sent {
		return fmt.Errorf("sent %v, but received %v", sent, received)
	}
	return err
}

func main() {
	status := 0
	for _, f := range formats {
		check := "schema-" + strings.ToLower(f.schema.Type.String())
		if err := roundTrip(check, f); err != nil {
			fmt.Printf("FAIL %s %s: %v\n", name, check, err)
			status = 1
		} else {
			fmt.Printf("PASS %s %s\n", name, check)
		}
	}
	os.Exit(status)
}
