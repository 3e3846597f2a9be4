// The loads of ../../month, on the brokers in BOOTSTRAP.
//
//	month live DAYS FILE         runs the applications, and writes what the brokers acknowledged to FILE
//	month verify FILE            checks that the brokers still have that, and serve a new application
//	month fill KIND FIRST COUNT  adds items of one kind, prints a line, and keeps its connections until it is killed
package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
)

var (
	brokers = strings.Split(os.Getenv("BOOTSTRAP"), ",")
	admin   *kadm.Client
	// The records of each topic, and the sum of each group's offsets. The program ends if a write fails.
	acknowledged struct{ Records, Offsets counters }
	retries      counters
	failure      sync.Once
)

func main() {
	admin = kadm.NewClient(stockClient("adminclient-1"))
	admin.SetTimeoutMillis(int32(timeout.Milliseconds()))
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "live":
		createTopics()
		live(number(args[1]))
		text, err := json.Marshal(&acknowledged)
		check(err, "encode the results")
		check(os.WriteFile(args[2], text, 0o644), "write the results")
	case len(args) == 2 && args[0] == "verify":
		text, err := os.ReadFile(args[1])
		check(err, "read the results")
		check(json.Unmarshal(text, &acknowledged), "decode the results")
		verify()
	case len(args) == 4 && args[0] == "fill":
		createTopics()
		fill(args[1], number(args[2]), number(args[3]))
	default:
		fail("usage: month live DAYS FILE | verify FILE | fill KIND FIRST COUNT")
	}
	printRetries()
}

func fail(format string, args ...any) {
	failure.Do(func() {
		printRetries()
		fmt.Printf("FAIL "+format+"\n", args...)
		os.Exit(1)
	})
}

func check(err error, what string) {
	if err != nil {
		fail("cannot %s: %v", what, err)
	}
}

func number(text string) int {
	value, err := strconv.Atoi(text)
	check(err, "read an argument")
	return value
}

func uuid() string {
	var b [16]byte
	rand.Read(b[:])
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// Does the work for count numbers from first on, in parallel sessions.
func each(first, count, sessions int, work func(s *session, number int)) {
	var taken atomic.Int64
	var running sync.WaitGroup
	for range min(count, sessions) {
		running.Go(func() {
			s := newSession("")
			defer s.disconnect()
			for next := taken.Add(1); next <= int64(count); next = taken.Add(1) {
				work(s, first+int(next)-1)
			}
		})
	}
	running.Wait()
}

type counters struct {
	lock   sync.Mutex
	Values map[string]int64
}

// Returns the new value.
func (c *counters) add(name string, amount int64) int64 {
	c.lock.Lock()
	defer c.lock.Unlock()
	if c.Values == nil {
		c.Values = map[string]int64{}
	}
	c.Values[name] += amount
	return c.Values[name]
}

func (c *counters) get(name string) int64 { return c.add(name, 0) }

func printRetries() {
	retries.lock.Lock()
	defer retries.lock.Unlock()
	for what, count := range retries.Values {
		fmt.Printf("%d retries to %s\n", count, what)
	}
}
