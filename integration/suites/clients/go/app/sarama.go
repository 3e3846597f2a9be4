package main

import (
	"context"
	"log"
	"maps"
	"slices"
	"time"

	"github.com/IBM/sarama"
)

type saramaClient struct {
	servers  []string
	producer sarama.SyncProducer
	bulk     sarama.AsyncProducer
}

func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.ClientID = name
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Idempotent = true
	config.Net.MaxOpenRequests = 1
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	return config
}

func newSarama(servers []string) (client, error) { return &saramaClient{servers: servers}, nil }

type member struct {
	group string
	stop  context.CancelFunc
}

func (member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		session.MarkMessage(record, "")
		if show(m.group, record.Partition, record.Offset, record.Key, record.Value) {
			m.stop()
		}
	}
	return nil
}

func (*saramaClient) consume(servers []string, group, topic string) error {
	consumer, err := sarama.NewConsumerGroup(servers, group, saramaConfig())
	if err != nil {
		return err
	}
	defer consumer.Close()
	running, stop := context.WithCancel(ctx)
	defer stop()
	// Sarama leaves it to the application to join again.
	for running.Err() == nil {
		if err := consumer.Consume(running, []string{topic}, member{group, stop}); err != nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
	return nil
}

func (s *saramaClient) send(topic, value string) (err error) {
	if s.producer == nil {
		if s.producer, err = sarama.NewSyncProducer(s.servers, saramaConfig()); err != nil {
			return err
		}
	}
	_, _, err = s.producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
	return err
}

func (s *saramaClient) groups(topic string) ([]string, error) {
	// An admin client keeps its list of brokers for ten minutes.
	admin, err := sarama.NewClusterAdmin(s.servers, saramaConfig())
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	if _, err := admin.DescribeTopics([]string{topic}); err != nil {
		return nil, err
	}
	listed, err := admin.ListConsumerGroups()
	return slices.Collect(maps.Keys(listed)), err
}
