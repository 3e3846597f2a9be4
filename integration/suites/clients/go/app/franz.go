package main

import (
	"errors"
	"log"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

type franz struct{ client *kgo.Client }

func newFranz(servers []string) (client, error) {
	created, err := kgo.NewClient(kgo.SeedBrokers(servers...), kgo.ClientID(name))
	return franz{created}, err
}

func (franz) consume(servers []string, group, topic string) error {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(servers...), kgo.ClientID(name), kgo.ConsumerGroup(group),
		kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		// The client takes its leader epoch only from records that it returns. Without the markers it reports
		// data loss after a leader that wrote only aborted transactions.
		kgo.KeepControlRecords())
	if err != nil {
		return err
	}
	defer consumer.Close()
	for {
		fetches := consumer.PollFetches(ctx)
		for _, failure := range fetches.Errors() {
			// The client joins again by itself.
			if _, isSession := errors.AsType[*kgo.ErrGroupSession](failure.Err); !isSession {
				return failure.Err
			}
			log.Print(failure.Err)
		}
		for _, record := range fetches.Records() {
			if !record.Attrs.IsControl() && show(group, record.Partition, record.Offset, record.Key, record.Value) {
				return nil
			}
		}
	}
}

func (f franz) send(topic, value string) error {
	return f.client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
}

func (f franz) groups(topic string) ([]string, error) {
	admin := kadm.NewClient(f.client)
	if _, err := admin.ListTopics(ctx, topic); err != nil {
		return nil, err
	}
	listed, err := admin.ListGroups(ctx)
	return listed.Groups(), err
}
