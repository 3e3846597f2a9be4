// The application of ../../README.md with franz-go, Sarama or kafka-go.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
)

type client interface {
	consume(servers []string, group, topic string) error
	send(topic, value string) error
	groups(topic string) ([]string, error)
}

var (
	ctx     = context.Background()
	name    = os.Args[1]
	clients = map[string]func(servers []string) (client, error){
		"franz-go": newFranz, "sarama": newSarama, "kafka-go": newKafkaGo,
	}
)

func text(bytes []byte) string {
	if bytes == nil {
		return "null"
	}
	return string(bytes)
}

// show prints a record, and returns whether it is the last one.
func show(group string, partition int32, offset int64, key, value []byte) bool {
	fmt.Println("record", group, partition, offset, text(key), text(value))
	return string(key) == "end"
}

func main() {
	app, err := clients[name](strings.Split(os.Args[2], ","))
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var results []string
		var err error
		switch words := strings.Fields(lines.Text()); words[0] {
		case "consume":
			go func() {
				if err := app.consume(strings.Split(words[1], ","), words[2], words[3]); err != nil {
					log.Fatal(err)
				}
			}()
		case "send":
			err = app.send(words[1], words[2])
		case "groups":
			results, err = app.groups(words[1])
		case "offer":
			err = offer(app.(bulkProducer), words[1], words[2], words[3])
		case "work":
			go func() { log.Fatal(work(strings.Split(words[1], ","), words[2])) }()
		case "replicas":
			results, err = app.(franz).replicas(words[1])
		}
		if err != nil {
			fmt.Printf("error %q\n", err)
		} else {
			fmt.Println("ok", strings.Join(results, " "))
		}
	}
}
