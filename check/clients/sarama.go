//go:build ignore

// This is the test program for sarama. It has the jobs "quick-consume", "produce" with default settings, and "login"
// (see type client), which reads the JSON copy of a properties file. It is built with sarama.mod, so that dyno does not
// depend on sarama.
package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

func main() {
	jobs := map[string]func(broker, topic string) error{"produce": produce, "quick-consume": consume}
	if job := jobs[os.Args[1]]; job != nil {
		if err := job(os.Args[2], os.Args[3]); err != nil {
			log.Fatal(err)
		}
		return
	}
	for args := os.Args[2:]; len(args) > 0; args = args[3:] {
		records, _ := strconv.Atoi(args[1])
		fmt.Fprintf(os.Stdout, "%q\n", cmp.Or(login(args[0], records, args[2]), errors.New("ok")))
	}
}

func produce(broker, topic string) error {
	producer, err := sarama.NewSyncProducer([]string{broker}, nil)
	if err != nil {
		return err
	}
	for lines := bufio.NewScanner(os.Stdin); err == nil && lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), " ")
		_, _, err = producer.SendMessage(
			&sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(value)})
	}
	return errors.Join(err, producer.Close())
}

func consume(broker, topic string) error {
	group, err := sarama.NewConsumerGroup([]string{broker}, topic, nil)
	if err != nil {
		return err
	}
	go func() { // exits with the program
		for {
			if err := group.Consume(context.Background(), []string{topic}, printer{}); err != nil {
				log.Fatal(err)
			}
		}
	}()
	_, err = io.Copy(io.Discard, os.Stdin)
	return err
}

// printer is a member that prints each record and stays in its group.
type printer struct{ member }

func (printer) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		fmt.Fprintln(os.Stdout, m.Topic, m.Partition, m.Offset, string(m.Key), string(m.Value))
		s.MarkMessage(m, "")
	}
	return nil
}

func login(topic string, records int, file string) error {
	var p map[string]string
	text, err := os.ReadFile(file + ".json")
	if err := errors.Join(err, json.Unmarshal(text, &p)); err != nil {
		return err
	}
	c := sarama.NewConfig()
	c.Producer.Return.Successes = true
	c.Consumer.Return.Errors = true
	c.Consumer.Offsets.Initial = sarama.OffsetOldest
	ca, _ := os.ReadFile(p["ssl.ca.location"]) // The property is missing if the listener does not use TLS.
	c.Net.TLS.Config = &tls.Config{RootCAs: x509.NewCertPool()}
	c.Net.TLS.Enable = c.Net.TLS.Config.RootCAs.AppendCertsFromPEM(ca)
	if pair, err := tls.LoadX509KeyPair(p["ssl.certificate.location"], p["ssl.key.location"]); err == nil {
		c.Net.TLS.Config.Certificates = []tls.Certificate{pair}
	}
	s := &c.Net.SASL
	s.Mechanism = sarama.SASLMechanism(p["sasl.mechanism"])
	s.User = p["sasl.username"]
	s.Password = p["sasl.password"]
	s.Enable = s.Mechanism != ""
	s.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &exchange{mechanism: p["sasl.mechanism"]} }
	if os.Getenv("SASL_HANDSHAKE") == "0" {
		s.Version, c.ApiVersionsRequest = sarama.SASLHandshakeV0, false
	}
	brokers := strings.Split(p["bootstrap.servers"], ",")
	producer, err := sarama.NewSyncProducer(brokers, c)
	if err != nil {
		return err
	}
	defer producer.Close()
	for range records {
		if _, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic}); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	group, err := sarama.NewConsumerGroup(brokers, p["group.id"], c)
	if err != nil {
		return err
	}
	ctx, leave := context.WithCancel(context.Background())
	defer leave()
	return errors.Join(group.Consume(ctx, []string{topic}, member(leave)), group.Close())
}

// member leaves its group as soon as it has read a record.
type member context.CancelFunc

func (member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (leave member) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		s.MarkMessage(m, "")
		leave()
	}
	return nil
}

// exchange connects a SCRAM library to sarama, as sarama's example sasl_scram_client does.
type exchange struct {
	*scram.ClientConversation
	mechanism string
}

func (e *exchange) Begin(user, password, authzID string) error {
	hash := map[string]scram.HashGeneratorFcn{"SCRAM-SHA-256": scram.SHA256, "SCRAM-SHA-512": scram.SHA512}[e.mechanism]
	client, err := hash.NewClient(user, password, authzID)
	if err == nil {
		e.ClientConversation = client.NewConversation()
	}
	return err
}
