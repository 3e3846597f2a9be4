// The commands that only the busy cluster uses.
package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log"
	"strconv"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A bulkProducer has its library's default settings, and does not wait for a record's result.
type bulkProducer interface {
	offer(topic, key string, value []byte) error
}

func offer(producer bulkProducer, topic, key, bytes string) error {
	size, err := strconv.Atoi(bytes)
	if err != nil {
		return err
	}
	// Random, because franz-go compresses by default.
	value := make([]byte, size)
	rand.Read(value)
	return producer.offer(topic, key, value)
}

func (f franz) offer(topic, key string, value []byte) error {
	f.client.Produce(ctx, &kgo.Record{Topic: topic, Key: []byte(key), Value: value}, func(record *kgo.Record, err error) {
		if err != nil {
			fmt.Println("failed", key, err)
		} else {
			fmt.Println("delivered", key, record.Partition, record.Offset)
		}
	})
	return nil
}

func (s *saramaClient) offer(topic, key string, value []byte) (err error) {
	if s.bulk == nil {
		config := sarama.NewConfig()
		config.Producer.Return.Successes = true
		if s.bulk, err = sarama.NewAsyncProducer(s.servers, config); err != nil {
			return err
		}
		go showResults(s.bulk)
	}
	s.bulk.Input() <- &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.ByteEncoder(value)}
	return nil
}

func showResults(producer sarama.AsyncProducer) {
	for {
		select {
		case record := <-producer.Successes():
			fmt.Println("delivered", record.Key, record.Partition, record.Offset)
		case failure := <-producer.Errors():
			fmt.Println("failed", failure.Msg.Key, failure.Err)
		}
	}
}

// work accepts every job of a queue, whose topic and share group have the same name.
func work(servers []string, queue string) error {
	worker, err := kgo.NewClient(kgo.SeedBrokers(servers...), kgo.ShareGroup(queue), kgo.ConsumeTopics(queue))
	if err != nil {
		return err
	}
	for {
		fetches := worker.PollFetches(ctx)
		for _, failure := range fetches.Errors() {
			log.Print(failure.Err)
		}
		for _, record := range fetches.Records() {
			show(queue, record.Partition, record.Offset, record.Key, nil)
			record.Ack(kgo.AckAccept)
		}
	}
}

// replicas returns what one broker knows of each partition, as JSON: [name, leader, replicas, ISR].
func (f franz) replicas(broker string) ([]string, error) {
	id, err := strconv.Atoi(broker)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(limited, f.client.Broker(id))
	if err != nil {
		return nil, err
	}
	var rows []string
	for _, topic := range metadata.Topics {
		for _, partition := range topic.Partitions {
			label := fmt.Sprintf("%s:%d", *topic.Topic, partition.Partition)
			row, err := json.Marshal([]any{label, partition.Leader, partition.Replicas, partition.ISR})
			if err != nil {
				return nil, err
			}
			rows = append(rows, string(row))
		}
	}
	return rows, nil
}
