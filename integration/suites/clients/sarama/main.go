// The checks of ../README.md with Sarama 1.45.0, which leaves the maximum timestamp of every batch at -1.
package main

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

const (
	name    = "sarama"
	records = 1000
	timeout = time.Minute
)

// A session is one check's client and its single-partition topic, which holds the shared data set.
type session struct {
	client sarama.Client
	topic  string
	start  time.Time // Record i is dated i seconds later.
}

// record returns record i of the shared data set.
func record(i int) (key, value string) {
	digest := fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "goatq-%d", i)))
	length := i * 37 % 2000
	return fmt.Sprintf("key-%d", i), strings.Repeat(digest, length/64+1)[:length]
}

func (s *session) timestamp(i int) time.Time { return s.start.Add(time.Duration(i) * time.Second) }

func (s *session) produce() error {
	producer, err := sarama.NewSyncProducerFromClient(s.client)
	if err != nil {
		return err
	}
	var messages []*sarama.ProducerMessage
	for i := range records {
		key, value := record(i)
		messages = append(messages, &sarama.ProducerMessage{
			Topic: s.topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(value), Timestamp: s.timestamp(i),
			Headers: []sarama.RecordHeader{{Key: []byte("n"), Value: fmt.Append(nil, i)}},
		})
	}
	return errors.Join(producer.SendMessages(messages), producer.Close())
}

// readBack compares every record with what was sent and returns the checksum.
func readBack(s *session) (string, error) {
	consumer, err := sarama.NewConsumerFromClient(s.client)
	if err != nil {
		return "", err
	}
	partition, err := consumer.ConsumePartition(s.topic, 0, sarama.OffsetOldest)
	if err != nil {
		return "", err
	}
	defer partition.Close()
	var lines []string
	for i := range records {
		select {
		case got := <-partition.Messages():
			key, value := record(i)
			if got == nil || string(got.Key) != key || string(got.Value) != value || !got.Timestamp.Equal(s.timestamp(i)) {
				return "", fmt.Errorf("record %d differs from what was sent", i)
			}
			lines = append(lines, fmt.Sprintf("%s\t%s\n", got.Key, got.Value))
		case <-time.After(timeout):
			return "", fmt.Errorf("timed out after %d records", i)
		}
	}
	slices.Sort(lines)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(lines, "")))), nil
}

// maxTimestamp checks that the broker has corrected the batch headers.
func maxTimestamp(s *session) (string, error) {
	leader, err := s.client.Leader(s.topic, 0)
	if err != nil {
		return "", err
	}
	request := &sarama.FetchRequest{Version: 10, MaxBytes: 8 << 20, SessionEpoch: -1}
	request.AddBlock(s.topic, 0, 0, 8<<20, -1)
	response, err := leader.Fetch(request)
	if err != nil {
		return "", err
	}
	block := response.GetBlock(s.topic, 0)
	if block == nil || len(block.RecordsSet) == 0 {
		return "", errors.New("the fetch returned no batches")
	}
	for _, set := range block.RecordsSet {
		batch := set.RecordBatch
		if want := s.timestamp(int(batch.LastOffset())); !batch.MaxTimestamp.Equal(want) {
			return "", fmt.Errorf("batch %d has maximum timestamp %v, want %v", batch.FirstOffset, batch.MaxTimestamp, want)
		}
	}
	return "", nil
}

func seekByTime(s *session) (string, error) {
	for afterMs, want := range map[int64]int64{0: 0, 41_500: 42, 999_000: 999, 999_001: -1} {
		got, err := s.client.GetOffset(s.topic, 0, s.start.UnixMilli()+afterMs)
		if err != nil || got != want {
			return "", fmt.Errorf("offset %d after %d ms, want %d (error: %v)", got, afterMs, want, err)
		}
	}
	return "", nil
}

// A member commits offset 42 after the first record it reads, and ends its group session.
type member struct{ firstOffset int64 }

func (*member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*member) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (m *member) ConsumeClaim(group sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	if message, ok := <-claim.Messages(); ok {
		m.firstOffset = message.Offset
		group.MarkOffset(claim.Topic(), claim.Partition(), 42, "")
		group.Commit()
	}
	return nil
}

func offsetCommit(s *session) (string, error) {
	group, err := sarama.NewConsumerGroupFromClient(s.topic, s.client)
	if err != nil {
		return "", err
	}
	defer group.Close()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, want := range []int64{0, 42} {
		m := &member{firstOffset: -1}
		if err := group.Consume(ctx, []string{s.topic}, m); err != nil || m.firstOffset != want {
			return "", fmt.Errorf("the group started at %d, want %d (error: %v)", m.firstOffset, want, err)
		}
	}
	return "", nil
}

type check struct {
	name  string
	codec sarama.CompressionCodec
	body  func(*session) (string, error)
}

func (c check) run() (string, error) {
	config := sarama.NewConfig()
	config.Net.TLS.Config = mutualTLS()
	config.Net.TLS.Enable = config.Net.TLS.Config != nil
	config.Net.MaxOpenRequests = 1
	config.Metadata.Retry.Max = 40
	config.Producer.Retry.Max = 40
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Compression = c.codec
	config.Consumer.MaxWaitTime = 100 * time.Millisecond
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	client, err := sarama.NewClient([]string{os.Getenv("BOOTSTRAP")}, config)
	if err != nil {
		return "", err
	}
	defer client.Close()
	admin, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		return "", err
	}
	s := &session{client, os.Getenv("PREFIX") + "-" + name + "-" + c.name, time.Now().Add(-time.Hour).Truncate(time.Second)}
	if err := admin.CreateTopic(s.topic, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false); err != nil {
		return "", err
	}
	if err := s.produce(); err != nil {
		return "", err
	}
	return c.body(s)
}

func main() {
	var checks []check
	for codec := sarama.CompressionNone; codec <= sarama.CompressionZSTD; codec++ {
		checks = append(checks,
			check{"codec-" + codec.String(), codec, readBack},
			check{"max-timestamp-" + codec.String(), codec, maxTimestamp})
	}
	checks = append(checks,
		check{"seek-by-time", sarama.CompressionGZIP, seekByTime},
		check{"offset-commit", sarama.CompressionSnappy, offsetCommit})
	status := 0
	for _, c := range checks {
		if checksum, err := c.run(); err != nil {
			fmt.Printf("FAIL %s %s: %v\n", name, c.name, err)
			status = 1
		} else {
			fmt.Println(strings.TrimSpace(fmt.Sprintf("PASS %s %s %s", name, c.name, checksum)))
		}
	}
	os.Exit(status)
}

// mutualTLS returns nil without CLIENT_PEM. The CA comes from SSL_CERT_FILE.
func mutualTLS() *tls.Config {
	path := os.Getenv("CLIENT_PEM")
	if path == "" {
		return nil
	}
	identity, err := tls.LoadX509KeyPair(path, path)
	if err != nil {
		panic(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{identity}}
}
