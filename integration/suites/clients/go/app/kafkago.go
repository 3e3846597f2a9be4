package main

import (
	"bytes"
	"log"
	"time"

	"github.com/segmentio/kafka-go"
)

type kafkaGo struct {
	writer *kafka.Writer
	admin  *kafka.Client
}

func newKafkaGo(servers []string) (client, error) {
	address, transport := kafka.TCP(servers...), &kafka.Transport{ClientID: name}
	return kafkaGo{
		&kafka.Writer{Addr: address, Transport: transport, BatchSize: 1, RequiredAcks: kafka.RequireAll},
		&kafka.Client{Addr: address, Transport: transport, Timeout: 10 * time.Second},
	}, nil
}

func (kafkaGo) consume(servers []string, group, topic string) error {
	dialer := *kafka.DefaultDialer
	dialer.ClientID = name
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: servers, Dialer: &dialer, GroupID: group, Topic: topic,
		IsolationLevel: kafka.ReadCommitted, CommitInterval: time.Second})
	defer reader.Close()
	for {
		record, err := reader.ReadMessage(ctx)
		if err != nil {
			// The reader reports a broker that it cannot reach, and goes on.
			log.Print(err)
			time.Sleep(100 * time.Millisecond)
			continue
		}
		// With any broker, the reader returns transaction markers and aborted records.
		if bytes.HasPrefix(record.Key, []byte{0, 0}) || string(record.Value) == "aborted" {
			continue
		}
		if show(group, int32(record.Partition), record.Offset, record.Key, record.Value) {
			return nil
		}
	}
}

func (k kafkaGo) send(topic, value string) error {
	return k.writer.WriteMessages(ctx, kafka.Message{Topic: topic, Value: []byte(value)})
}

func (k kafkaGo) groups(topic string) (groups []string, err error) {
	if _, err := k.admin.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{topic}}); err != nil {
		return nil, err
	}
	listed, err := k.admin.ListGroups(ctx, &kafka.ListGroupsRequest{})
	if err != nil {
		return nil, err
	}
	for _, group := range listed.Groups {
		groups = append(groups, group.GroupID)
	}
	return groups, listed.Error
}
