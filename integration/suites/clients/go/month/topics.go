package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

type topic struct {
	name       string
	partitions int
	// Its producers are not idempotent, so a retry may store a record twice.
	mayRepeat bool

	lock      sync.Mutex
	metadata  kadm.Metadata
	refreshed time.Time
}

var (
	orders    = &topic{name: "orders", partitions: 6}
	invoices  = &topic{name: "invoices", partitions: 3}
	features  = &topic{name: "features", partitions: 100}
	events    = &topic{name: "events", partitions: 6}
	documents = &topic{name: "documents", partitions: 3, mayRepeat: true}
	readings  = &topic{name: "readings", partitions: 6, mayRepeat: true}
	uploads   = &topic{name: "uploads", partitions: 24, mayRepeat: true}
	topics    = []*topic{orders, invoices, features, events, documents, readings, uploads}
)

func createTopics() {
	newSession("admin").retry("see all brokers", func() error {
		metadata, err := admin.BrokerMetadata(context.Background())
		if err == nil && len(metadata.Brokers) < len(brokers) {
			return kerr.BrokerNotAvailable
		}
		return err
	})
	for _, t := range topics {
		_, err := admin.CreateTopic(context.Background(), int32(t.partitions), int16(len(brokers)), nil, t.name)
		if !errors.Is(err, kerr.TopicAlreadyExists) {
			check(err, "create "+t.name)
		}
		t.refreshLeaders()
	}
}

// After an error, the old leaders stay until the next failed write.
func (t *topic) refreshLeaders() {
	t.lock.Lock()
	defer t.lock.Unlock()
	if time.Since(t.refreshed) > time.Second {
		if metadata, err := admin.Metadata(context.Background(), t.name); err == nil {
			t.metadata = metadata
		}
		t.refreshed = time.Now()
	}
}

// Returns any broker while the leader is unknown.
func (t *topic) leader(partition int32) string {
	t.lock.Lock()
	defer t.lock.Unlock()
	for _, broker := range t.metadata.Brokers {
		if broker.NodeID == t.metadata.Topics[t.name].Partitions[partition].Leader {
			return fmt.Sprintf("%s:%d", broker.Host, broker.Port)
		}
	}
	return brokers[0]
}

func (t *topic) partitionOf(number int) int32 { return int32(number % t.partitions) }

func (t *topic) allPartitions() (all []int32) {
	for partition := range int32(t.partitions) {
		all = append(all, partition)
	}
	return all
}
