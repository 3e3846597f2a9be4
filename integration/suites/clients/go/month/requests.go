package main

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Prefers a broker to which the session is connected.
func (s *session) anyBroker() string {
	for broker := range s.connections {
		return broker
	}
	return brokers[rand.N(len(brokers))]
}

const groupKey, transactionKey = 0, 1

// The coordinator of a group or a transactional id.
type coordinator struct {
	*session
	keyType int8
	key     string
	address string
}

// Sends a request to the coordinator until errorCode finds no error in the response.
func ask[Response kmsg.Response](c *coordinator, request kmsg.Request, errorCode func(Response) int16) (response Response) {
	c.retry("send "+kmsg.NameForKey(request.Key()), func() (err error) {
		if c.address == "" {
			find := &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: c.key, CoordinatorType: c.keyType}
			found, err := call[*kmsg.FindCoordinatorResponse](c.session, c.anyBroker(), find)
			if err = cmp.Or(err, kerr.ErrorForCode(found.ErrorCode)); err != nil {
				return err
			}
			c.address = fmt.Sprintf("%s:%d", found.Host, found.Port)
		}
		if response, err = call[Response](c.session, c.address, request); err == nil {
			err = kerr.ErrorForCode(errorCode(response))
		}
		if err != nil {
			c.address = ""
		}
		return err
	})
	return response
}

// Commits an offset for the first partitions of a topic, as a consumer does that assigns them itself.
func (s *session) commitOffsets(group string, t *topic, partitions int, offset int64) {
	offsets := kmsg.OffsetCommitRequestTopic{Topic: t.name}
	for partition := range int32(partitions) {
		entry := kmsg.OffsetCommitRequestTopicPartition{Partition: partition, Offset: offset, LeaderEpoch: -1}
		offsets.Partitions = append(offsets.Partitions, entry)
	}
	request := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1}
	request.Topics = append(request.Topics, offsets)
	ask(&coordinator{session: s, keyType: groupKey, key: group}, request, func(r *kmsg.OffsetCommitResponse) (code int16) {
		for _, partition := range r.Topics[0].Partitions {
			code = cmp.Or(code, partition.ErrorCode)
		}
		return code
	})
	acknowledged.Offsets.add(group, int64(partitions)*offset)
}

func (s *session) sumOffsets(group string) (sum int64) {
	request := &kmsg.OffsetFetchRequest{Version: 7, Group: group}
	errorCode := func(r *kmsg.OffsetFetchResponse) int16 { return r.ErrorCode }
	for _, offsets := range ask(&coordinator{session: s, keyType: groupKey, key: group}, request, errorCode).Topics {
		for _, partition := range offsets.Partitions {
			sum += partition.Offset
		}
	}
	return sum
}

type producer struct {
	*session
	id        int64
	epoch     int16
	sequences map[int32]int32
	// Nil without a transactional id.
	coordinator *coordinator
}

// The default of librdkafka, and of Connect's source tasks.
func (s *session) plainProducer() *producer {
	return &producer{session: s, id: -1, epoch: -1, sequences: map[int32]int32{}}
}

// The default of the Java client.
func (s *session) idempotentProducer() *producer {
	p := s.plainProducer()
	s.retry("send InitProducerID", func() error {
		request := &kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1}
		response, err := call[*kmsg.InitProducerIDResponse](s, s.anyBroker(), request)
		p.id, p.epoch = response.ProducerID, response.ProducerEpoch
		return cmp.Or(err, kerr.ErrorForCode(response.ErrorCode))
	})
	return p
}

func (s *session) transactionalProducer(id string) *producer {
	p := s.plainProducer()
	p.coordinator = &coordinator{session: s, keyType: transactionKey, key: id}
	request := &kmsg.InitProducerIDRequest{
		Version: 4, TransactionalID: &id, TransactionTimeoutMillis: 900_000, ProducerID: -1, ProducerEpoch: -1,
	}
	response := ask(p.coordinator, request, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	p.id, p.epoch = response.ProducerID, response.ProducerEpoch
	return p
}

// Commits a transaction with one record.
func (p *producer) transact(t *topic, size int, partition int32) {
	id := p.coordinator.key
	add := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: id, ProducerID: p.id, ProducerEpoch: p.epoch}
	add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: t.name, Partitions: []int32{partition}}}
	ask(p.coordinator, add, func(r *kmsg.AddPartitionsToTxnResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	p.produce(t, size, partition)
	end := &kmsg.EndTxnRequest{Version: 3, TransactionalID: id, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: true}
	ask(p.coordinator, end, func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
}

// Writes one record to each of the partitions. A producer keeps to one topic.
func (p *producer) produce(t *topic, size int, partitions ...int32) {
	var unsent []kmsg.ProduceRequestTopicPartition
	for _, partition := range partitions {
		// The keys of a topic count from 1, so that a reader can tell which are missing.
		key := binary.BigEndian.AppendUint64(nil, uint64(acknowledged.Records.add(t.name, 1)))
		unsent = append(unsent, kmsg.ProduceRequestTopicPartition{Partition: partition, Records: p.batch(partition, key, size)})
	}
	p.retry("write to "+t.name, func() (failure error) {
		byLeader := map[string][]kmsg.ProduceRequestTopicPartition{}
		for _, batch := range unsent {
			leader := t.leader(batch.Partition)
			byLeader[leader] = append(byLeader[leader], batch)
		}
		for leader, batches := range byLeader {
			stored, err := p.send(leader, kmsg.ProduceRequestTopic{Topic: t.name, Partitions: batches})
			unsent = slices.DeleteFunc(unsent, func(batch kmsg.ProduceRequestTopicPartition) bool { return stored[batch.Partition] })
			failure = cmp.Or(failure, err)
		}
		if failure != nil {
			t.refreshLeaders()
		}
		return failure
	})
}

func (p *producer) send(leader string, batches kmsg.ProduceRequestTopic) (map[int32]bool, error) {
	request := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{batches}}
	if p.coordinator != nil {
		request.TransactionID = &p.coordinator.key
	}
	response, err := call[*kmsg.ProduceResponse](p.session, leader, request)
	if err != nil {
		return nil, err
	}
	stored := map[int32]bool{}
	for _, partition := range response.Topics[0].Partitions {
		stored[partition.Partition] = partition.ErrorCode == 0
		err = cmp.Or(err, kerr.ErrorForCode(partition.ErrorCode))
	}
	return stored, err
}

func (p *producer) batch(partition int32, key []byte, size int) []byte {
	const transactional, lengthAt, crcAt = 0x10, 8, 17
	record := kmsg.Record{Key: key, Value: make([]byte, size)}
	// The length does not count itself, and a length of 0 takes one byte.
	record.Length = int32(len(record.AppendTo(nil)) - 1)
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: p.id, ProducerEpoch: p.epoch, FirstSequence: -1, NumRecords: 1, Records: record.AppendTo(nil),
	}
	if p.id >= 0 {
		batch.FirstSequence = p.sequences[partition]
		p.sequences[partition]++
	}
	if p.coordinator != nil {
		batch.Attributes = transactional
	}
	bytes := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(bytes[lengthAt:], uint32(len(bytes[lengthAt+4:])))
	binary.BigEndian.PutUint32(bytes[crcAt:], crc32.Checksum(bytes[crcAt+4:], crc32.MakeTable(crc32.Castagnoli)))
	return bytes
}
