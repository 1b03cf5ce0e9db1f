//go:build ignore

// This is the test program for kafka-go. It has the jobs "quick-consume" and "produce" with default settings (see type
// client). It is built with kafka-go.mod, so that dyno does not depend on kafka-go.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync"

	"github.com/segmentio/kafka-go"
)

func main() {
	job := map[string]func(broker, topic string) error{"produce": produce, "quick-consume": consume}[os.Args[1]]
	if err := job(os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func produce(broker, topic string) error {
	w := &kafka.Writer{Addr: kafka.TCP(broker), Topic: topic}
	var writes sync.WaitGroup // Each write waits a second for its batch to fill.
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), " ")
		writes.Go(func() {
			m := kafka.Message{Key: []byte(key), Value: []byte(value)}
			if err := w.WriteMessages(context.Background(), m); err != nil {
				log.Fatal(err)
			}
		})
	}
	writes.Wait()
	return w.Close()
}

func consume(broker, topic string) error {
	r := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{broker}, GroupID: topic, Topic: topic})
	go func() { // exits with the program
		for {
			m, err := r.ReadMessage(context.Background())
			if err != nil {
				log.Fatal(err)
			}
			fmt.Fprintln(os.Stdout, m.Topic, m.Partition, m.Offset, string(m.Key), string(m.Value))
		}
	}()
	_, err := io.Copy(io.Discard, os.Stdin)
	return err
}
