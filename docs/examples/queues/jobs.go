// Jobs sends four jobs to a queue and works them off.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

var jobs = []struct{ name, header, value string }{
	{"reminder", "goatq-delay-ms", "2000"},
	{"flaky", "goatq-ttl-ms", "3600000"},
	{"invalid", "goatq-message-id", rand.Text()},
	{"urgent", "goatq-priority", "9"},
}

func send(ctx context.Context, servers kgo.Opt, queue string) error {
	producer, err := kgo.NewClient(servers, kgo.DefaultProduceTopic(queue))
	if err != nil {
		return err
	}
	defer producer.Close()
	var records []*kgo.Record
	for _, job := range jobs {
		record := kgo.KeyStringRecord(job.name, job.name)
		record.Headers = []kgo.RecordHeader{{Key: job.header, Value: []byte(job.value)}}
		records = append(records, record)
	}
	return producer.ProduceSync(ctx, records...).FirstErr()
}

func process(record *kgo.Record) kgo.AckStatus {
	switch job := string(record.Value); {
	case job == "invalid":
		fmt.Println(job + ": rejected")
		return kgo.AckReject // to the dead-letter topic
	case job == "flaky" && record.DeliveryCount() == 1:
		fmt.Println(job + ": will retry")
		return kgo.AckRelease // again after the backoff
	default:
		fmt.Println(job + ": done")
		return kgo.AckAccept
	}
}

func work(ctx context.Context, servers kgo.Opt, queue string) error {
	consumer, err := kgo.NewClient(servers, kgo.ShareGroup(queue), kgo.ConsumeTopics(queue), kgo.ShareMaxRecords(1))
	if err != nil {
		return err
	}
	defer consumer.Close()
	for finished := 0; finished < len(jobs); { // A real worker loops until it is stopped.
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			outcome := process(record)
			record.Ack(outcome)
			if outcome != kgo.AckRelease {
				finished++
			}
		}
		if err := consumer.FlushAcks(ctx); err != nil {
			return err
		}
	}
	return nil
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: jobs BOOTSTRAP_SERVERS QUEUE")
	}
	ctx, servers, queue := context.Background(), kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), os.Args[2]
	if err := send(ctx, servers, queue); err != nil {
		log.Fatal(err)
	}
	if err := work(ctx, servers, queue); err != nil {
		log.Fatal(err)
	}
}
