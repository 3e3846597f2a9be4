package main

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
)

// ../../month/README.md describes the applications.
const (
	flinkSubtasks     = 12
	checkpointsPerDay = 288
	sparkJobsPerDay   = 6
	sparkExecutors    = 4
	coldStartsPerDay  = 500
	newGroupsPerDay   = 500
	newDevicesPerDay  = 300
	gateways          = 300
)

func live(days int) {
	devices := make([]*producer, days*newDevicesPerDay)
	streams := streamsApplication{keys{}}
	sink := newConnectSink()
	for day := range days {
		var running sync.WaitGroup
		running.Go(func() {
			flink(day)
			streams.deploy()
		})
		running.Go(func() {
			connectSource()
			sink.catchUp()
		})
		running.Go(func() { spark(day) })
		running.Go(func() { functions(day) })
		running.Go(func() { fleet(day, devices[:(day+1)*newDevicesPerDay]) })
		running.Wait()
		fmt.Printf("PASS day %d\n", day+1)
	}
	uploadBacklogs()
	serveNewApplication()
	sink.client.Close()
	// The garbage collector closes the connections that it finds.
	runtime.KeepAlive(devices)
}

// The exactly-once sink takes an id for each subtask and checkpoint, whether or not it has records to write.
func flink(day int) {
	const ids = flinkSubtasks * checkpointsPerDay
	each(day*ids, ids, 256, func(s *session, number int) {
		if p := flinkProducer(s, number); number/flinkSubtasks%checkpointsPerDay < 6 {
			p.transact(orders, 1000, orders.partitionOf(number))
		}
	})
}

func flinkProducer(s *session, number int) *producer {
	id := fmt.Sprintf("orders-sink-%d-%d", number%flinkSubtasks, number/flinkSubtasks+1)
	s.clientID = "producer-" + id
	return s.transactionalProducer(id)
}

// Each job has a group of its own, and new executors that write to every partition.
func spark(day int) {
	each(0, sparkJobsPerDay*sparkExecutors, 24, func(s *session, _ int) { writeFeatures(s) })
	each(day*sparkJobsPerDay, sparkJobsPerDay, sparkJobsPerDay, func(s *session, job int) {
		group := fmt.Sprintf("spark-kafka-source-%s-%d-driver-0", uuid(), job)
		s.clientID = "consumer-" + group + "-1"
		s.commitOffsets(group, features, features.partitions, int64(job+1))
	})
}

func writeFeatures(s *session) {
	s.clientID = "producer-1"
	s.idempotentProducer().produce(features, 50, features.allPartitions()...)
}

// Each cold start connects anew. Some functions write, and others read in a group with a random name.
func functions(day int) {
	each(day*coldStartsPerDay, coldStartsPerDay, 128, func(s *session, number int) {
		publishEvent(s, number)
		s.disconnect()
	})
	each(day*newGroupsPerDay, newGroupsPerDay, 128, func(s *session, number int) {
		commitInNewGroup(s, events, events.partitions, number)
	})
}

func publishEvent(s *session, number int) {
	s.clientID = "producer-1"
	s.idempotentProducer().produce(events, 300, events.partitionOf(number))
}

func commitInNewGroup(s *session, t *topic, partitions, number int) {
	group := uuid()
	s.clientID = "consumer-" + group + "-1"
	s.commitOffsets(group, t, partitions, int64(number+1))
}

// A source connector writes records of every size up to the default limit.
func connectSource() {
	each(0, documents.partitions, documents.partitions, func(s *session, task int) {
		s.clientID = fmt.Sprintf("connector-producer-documents-source-%d", task)
		for size := 100; size <= 1_000_000; size *= 10 {
			s.plainProducer().produce(documents, size, int32(task))
		}
	})
}

// The fleet grows every day. A device stays connected, and reports on its first day and twice a month.
func fleet(day int, devices []*producer) {
	each(0, len(devices), 128, func(_ *session, number int) {
		isNew := devices[number] == nil
		if isNew {
			devices[number] = newDevice()
		}
		if isNew || day%15 == 14 {
			report(devices[number], number)
		}
	})
}

func newDevice() *producer { return newSession("rdkafka").plainProducer() }

func report(device *producer, number int) {
	device.produce(readings, 100, readings.partitionOf(number))
}

// After an outage, all gateways send a full request to one broker at once, over slow links.
func uploadBacklogs() {
	uploads.refreshLeaders()
	partitions := slices.DeleteFunc(uploads.allPartitions(), func(p int32) bool { return uploads.leader(p) != uploads.leader(0) })
	each(0, gateways, gateways, func(s *session, number int) {
		s.clientID, s.bytesPerSecond = "rdkafka", 250_000
		s.plainProducer().produce(uploads, 900_000, partitions[number%len(partitions)])
	})
	fmt.Println("PASS the gateways' uploads")
}
