package main

import (
	"fmt"
	"runtime"
	"time"
)

// Makes the brokers hold more of one kind of state, with the names that the month's applications use.
func fill(kind string, first, count int) {
	devices := make([]*producer, count)
	add := map[string]func(*session, int){
		"producers":         publishEvent,
		"wide-producers":    func(s *session, _ int) { writeFeatures(s) },
		"groups":            func(s *session, number int) { commitInNewGroup(s, events, 1, number) },
		"wide-groups":       func(s *session, number int) { commitInNewGroup(s, features, features.partitions, number) },
		"transactional-ids": func(s *session, number int) { flinkProducer(s, number) },
		"transactions": func(s *session, number int) {
			flinkProducer(s, number).transact(orders, 100, orders.partitionOf(number))
		},
		"connections": func(_ *session, number int) {
			devices[number-first] = newDevice()
			report(devices[number-first], number)
		},
	}[kind]
	if add == nil {
		fail("unknown kind %q", kind)
	}
	each(first, count, 64, add)
	fmt.Println("filled")
	time.Sleep(time.Hour)
	// The garbage collector closes the connections that it finds.
	runtime.KeepAlive(devices)
}
