package main

import (
	"context"
	"crypto/x509/pkix"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"dyno/internal/tlsconn"
)

// securitySettings adds two listeners to the SASL_SSL listener of dyno up --secure.
const securitySettings = `broker: {group.initial.rebalance.delay.ms: 0}
listeners:
- {name: sasl, protocol: SASL_PLAINTEXT, listen: "127.0.0.1:%d"}
- {name: mutual, protocol: SSL, listen: "127.0.0.1:%d", cert: %q, key: %q, client_ca: %q,
   principal_rules: ["RULE:^CN=(.*),O=Example$/$1/L"]}
`

// security runs Kafka's tools against a secure cluster (Tools.java), and then lets each client log in (logins.py). Both
// programs report in the format that adminCheck describes. The cluster is restarted before the second part of
// logins.py, because only that part can use a short session lifetime.
func security(ctx context.Context, dyno, dir string) (tally, error) {
	programs, err := securityPrograms(ctx, dir)
	if err != nil {
		return tally{}, fmt.Errorf("%w: %w", errLeftOut, err)
	}
	home, until := dir+"/security", time.Now().Add(time.Hour)
	ca := tlsconn.NewAuthority("clients", until)
	app := ca.Issue(pkix.Name{CommonName: "App", Organization: []string{"Example"}}, until)
	commands, jsonErr := json.Marshal(programs)
	port, err := freePort(9) // three listeners on each of three nodes
	err = errors.Join(err, jsonErr, os.MkdirAll(home, 0o700), ca.Write(home+"/ca"), app.Write(home+"/app"),
		ca.Issue(pkix.Name{CommonName: "localhost"}, until).Write(home+"/server"))
	if err != nil {
		return tally{}, err
	}
	settings := fmt.Sprintf(securitySettings, port+3, port+6, home+"/server.pem", home+"/server.key", home+"/ca.pem")
	c, err := newClusterAt(ctx, dyno, home+"/up", 3, port, settings, "--secure")
	if err != nil {
		return tally{}, err
	}
	verdicts := ""
	run := func(command ...string) error {
		ctx, cancel := context.WithTimeout(ctx, 2*stepTimeout)
		defer cancel()
		text, err := output(ctx, command...)
		verdicts += text + "\n"
		return err
	}
	logins := []string{dir + "/python/bin/python", dir + "/logins.py", home, strconv.Itoa(port), string(commands)}
	if err = run(append(programs["tools"], c.brokers, home+"/up/cluster/client.properties")...); err == nil {
		err = run(append(logins, "logins")...)
	}
	settings += "security: {authorization: enforce, session_lifetime: 5s}\n"
	err = errors.Join(err, c.stop(), os.WriteFile(home+"/up/settings.yaml", []byte(settings), 0o600))
	if err == nil {
		if err = c.start(ctx); err == nil {
			err = errors.Join(run(append(logins, "renewal")...), c.stop())
			table, _ := os.ReadFile(home + "/table.txt") // The file is missing only if logins.py has failed.
			fmt.Fprint(os.Stdout, string(table))
		}
	}
	result := judgeAdminCalls(map[int]string{3: verdicts}, nil)
	result.Subject = "all, and Kafka's tools"
	return result, err
}

// securityPrograms installs all clients, sarama and Kafka's tools. It returns the programs' commands by name.
func securityPrograms(ctx context.Context, dir string) (map[string][]string, error) {
	clients, err := knownClients(dir)
	tools := dir + "/tools"
	clients = append(clients, goClient(dir, "sarama"), &client{name: "tools", command: append(jvm(tools), "Tools"),
		needs: maven(dir, tools, "tools-pom.xml", "Tools.java")})
	programs := map[string][]string{}
	for _, c := range clients {
		programs[c.name], err = c.command, errors.Join(err, c.needs.install(ctx, dir))
	}
	return programs, err
}
