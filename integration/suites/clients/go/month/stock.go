// The applications and checks that use franz-go as any program would.

package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func options(clientID string, more ...kgo.Opt) []kgo.Opt {
	return append(more, kgo.SeedBrokers(brokers...), kgo.ClientID(clientID), kgo.RetryTimeout(timeout),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(500*time.Millisecond))
}

func stockClient(clientID string, more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(options(clientID, more...)...)
	check(err, "configure "+clientID)
	return client
}

func withinTimeout(what string, work func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	check(work(ctx), what)
}

// The keys that a consumer has seen.
type keys map[uint64]bool

// Polls until every record that was written to the topic has been seen.
func (seen keys) catchUp(t *topic, poll func(context.Context) kgo.Fetches, handle func(*kgo.Record)) {
	for total := uint64(acknowledged.Records.get(t.name)); uint64(len(seen)) < total; {
		withinTimeout(fmt.Sprintf("read more than %d of %d %s", len(seen), total, t.name), func(ctx context.Context) error {
			fetches := poll(ctx)
			for record := range fetches.RecordsAll() {
				key := binary.BigEndian.Uint64(record.Key)
				if key == 0 || key > total || seen[key] && !t.mayRepeat {
					return fmt.Errorf("key %d in partition %d at offset %d is unknown or repeated", key, record.Partition, record.Offset)
				}
				seen[key] = true
				handle(record)
			}
			return fetches.Err()
		})
	}
}

func ignore(*kgo.Record) {}

// Turns each order into an invoice, exactly once.
type streamsApplication struct{ seen keys }

// Starts an instance with a new process id, which must continue at the offsets of the last one.
func (a *streamsApplication) deploy() {
	process := "billing-" + uuid()
	instance, err := kgo.NewGroupTransactSession(options(process+"-StreamThread-1-consumer",
		kgo.TransactionalID(process+"-1"), kgo.TransactionTimeout(timeout),
		kgo.ConsumerGroup("billing"), kgo.ConsumeTopics(orders.name))...)
	check(err, "configure "+process)
	defer instance.Close()
	var results []*kgo.Record
	a.seen.catchUp(orders, instance.PollFetches, func(order *kgo.Record) {
		results = append(results, &kgo.Record{Topic: invoices.name, Key: order.Key, Value: order.Value})
	})
	withinTimeout("write invoices", func(ctx context.Context) error { return commit(ctx, instance, results...) })
	acknowledged.Records.add(invoices.name, int64(len(results)))
}

func commit(ctx context.Context, instance *kgo.GroupTransactSession, records ...*kgo.Record) error {
	if err := instance.Begin(); err != nil {
		return err
	}
	if err := instance.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	if isCommitted, err := instance.End(ctx, kgo.TryCommit); !isCommitted {
		return cmp.Or(err, errors.New("the transaction was aborted"))
	}
	return nil
}

// Stays in its group for the whole month.
type connectSink struct {
	client *kgo.Client
	seen   keys
}

func newConnectSink() connectSink {
	client := stockClient("connector-consumer-archive-0", kgo.ConsumerGroup("connect-archive"), kgo.ConsumeTopics(documents.name))
	return connectSink{client, keys{}}
}

func (sink connectSink) catchUp() {
	sink.seen.catchUp(documents, sink.client.PollFetches, ignore)
	withinTimeout("commit the sink's offsets", sink.client.CommitUncommittedOffsets)
}

// Needs one of everything: a topic, connections, a group, a transactional id and a producer.
func serveNewApplication() {
	name := "audit-" + uuid()
	instance, err := kgo.NewGroupTransactSession(options("kgo", kgo.TransactionalID(name), kgo.TransactionTimeout(timeout),
		kgo.ConsumerGroup(name), kgo.ConsumeTopics(invoices.name))...)
	check(err, "configure "+name)
	defer instance.Close()
	keys{}.catchUp(invoices, instance.PollFetches, ignore)
	withinTimeout("serve a new application", func(ctx context.Context) error {
		// One of three brokers may be down.
		if _, err := admin.CreateTopic(ctx, 1, 2, nil, name); err != nil {
			return err
		}
		return commit(ctx, instance, &kgo.Record{Topic: name})
	})
	fmt.Println("PASS a new application")
}

func verify() {
	verifyOffsets()
	for _, t := range topics {
		client := stockClient("kgo", kgo.ConsumeTopics(t.name))
		keys{}.catchUp(t, client.PollFetches, ignore)
		client.Close()
		fmt.Printf("PASS %d %s\n", acknowledged.Records.get(t.name), t.name)
	}
	serveNewApplication()
}

// Checks every group with plain requests, and a sample with the stock client.
func verifyOffsets() {
	committed := acknowledged.Offsets.Values
	groups := slices.Collect(maps.Keys(committed))
	expect := func(group string, sum int64) {
		if sum != committed[group] {
			fail("the offsets of group %s add up to %d, but it committed %d", group, sum, committed[group])
		}
	}
	each(0, len(groups), 32, func(s *session, number int) {
		s.clientID = "consumer-" + groups[number] + "-1"
		expect(groups[number], s.sumOffsets(groups[number]))
	})
	for _, group := range groups[:20] {
		// The client may still know the dead broker, and leaves a refused connection to the application.
		var offsets kadm.OffsetResponses
		newSession("kgo").retry("fetch offsets", func() (err error) {
			offsets, err = admin.FetchOffsets(context.Background(), group)
			return err
		})
		var sum int64
		offsets.Each(func(offset kadm.OffsetResponse) { sum += offset.At })
		expect(group, sum)
	}
	fmt.Printf("PASS the offsets of %d groups\n", len(groups))
}
