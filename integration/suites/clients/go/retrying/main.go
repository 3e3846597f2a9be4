// The consumer of ../../../teams/consumers.py with franz-go. Takes a topic and a file with librdkafka's properties.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func options(topic, file string) []kgo.Opt {
	text, err := os.ReadFile(file)
	if err != nil {
		log.Fatal(err)
	}
	settings := map[string]string{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		settings[key] = value
	}
	login := scram.Auth{User: settings["sasl.username"], Pass: settings["sasl.password"]}
	all := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(settings["bootstrap.servers"], ",")...), kgo.SASL(login.AsSha256Mechanism()),
		kgo.ClientID(settings["client.id"]), kgo.ConsumerGroup(settings["group.id"]), kgo.ConsumeTopics(topic),
		kgo.Rack(settings["client.rack"]), kgo.DisableAutoCommit(), kgo.FetchMaxWait(500 * time.Millisecond),
	}
	if settings["group.protocol"] == "consumer" {
		all = append(all, kgo.ServerSideBalancer())
	}
	if settings["partition.assignment.strategy"] == "range" {
		all = append(all, kgo.Balancers(kgo.RangeBalancer()))
	}
	if instance, isStatic := settings["group.instance.id"]; isStatic {
		all = append(all, kgo.InstanceID(instance))
	}
	return all
}

func commit(consumer *kgo.Client, record *kgo.Record, offset int64) {
	before := *record
	before.Offset = offset - 1
	if err := consumer.CommitRecords(context.Background(), &before); err != nil {
		log.Print(err)
	}
}

func handle(consumer *kgo.Client, records []*kgo.Record) {
	for _, record := range records {
		if value := string(record.Value); strings.HasPrefix(value, "poison") {
			fmt.Println("failed", record.Partition, record.Offset)
			again := kgo.EpochOffset{Epoch: record.LeaderEpoch, Offset: record.Offset}
			consumer.SetOffsets(map[string]map[int32]kgo.EpochOffset{record.Topic: {record.Partition: again}})
			if strings.HasSuffix(value, "slow") {
				time.Sleep(8 * time.Second)
			} else {
				time.Sleep(200 * time.Millisecond)
			}
			commit(consumer, record, record.Offset)
			return
		}
		fmt.Println("done", record.Partition, record.Offset)
		commit(consumer, record, record.Offset+1)
	}
}

func main() {
	// The client's documentation asks for this option where an application seeks and commits by itself.
	consumer, err := kgo.NewClient(append(options(os.Args[1], os.Args[2]), kgo.BlockRebalanceOnPoll())...)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := consumer.PollFetches(context.Background())
		for _, failure := range fetches.Errors() {
			// The client joins again by itself.
			if _, isSession := errors.AsType[*kgo.ErrGroupSession](failure.Err); !isSession {
				log.Fatal(failure.Err)
			}
			log.Print(failure.Err)
		}
		fetches.EachPartition(func(partition kgo.FetchTopicPartition) { handle(consumer, partition.Records) })
		consumer.AllowRebalance()
	}
}
