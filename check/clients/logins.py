"""Lets each client log in to a secure cluster: logins.py DIR PORT PROGRAMS logins|renewal.

PROGRAMS is a JSON object with each client's command. Tools.java has created the users, the topics and the ACLs.
admin.go describes the output. The program also writes a table of the results to DIR/table.txt.
"""
import glob
import json
import re
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

DIR, PORT, PROGRAMS, PART = sys.argv[1], int(sys.argv[2]), json.loads(sys.argv[3]), sys.argv[4]
del PROGRAMS["tools"]
PROGRAMS["sarama-v0"] = ["env", "SASL_HANDSHAKE=0", *PROGRAMS["sarama"]]
PROTOCOLS = ["SASL_SSL", "SASL_PLAINTEXT", "SSL"]  # the listeners, in the order of their ports
REFUSAL_SECONDS = 20  # A client that retries until its own timeout needs longer.
OK, REFUSED = "^ok$", "(?i)sasl.?authentication"
DENIED = "(?i)topic.?authorization|not authorized to access this topic"

# These clients also fail with Apache Kafka 4.1.2. The expression matches "CLIENT/CASE".
LIMITS = {
    "sarama-v0/.*wrong-password": "EOF",  # After version 0 of the handshake, the protocol cannot report an error.
    "kafka-python/.*wrong-password": "KafkaTimeoutError.*SaslAuthenticationFailed",  # The client retries the login.
    "kafka-python/SCRAM.*unusual-name": REFUSED,  # The client does not escape "," and "=" in the name.
}
NO_RENEWAL = ["kcat", "sarama-v0"]  # KIP-368 needs librdkafka 2.2 and version 1 of the handshake.


def case(mechanism, want=OK, protocol="SASL_SSL", user="app", password="secret", topic="allowed", records=1):
    if mechanism == "certificate":
        protocol = "SSL"
        properties = {"ssl.certificate.location": DIR + "/app.pem", "ssl.key.location": DIR + "/app.key",
                      "ssl.ca.location": DIR + "/ca.pem"}
    else:
        properties = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}
    if protocol == "SASL_SSL":
        properties["ssl.ca.location"] = DIR + "/up/cluster/security/ca.pem"
    first = PORT + 3 * PROTOCOLS.index(protocol)
    properties["bootstrap.servers"] = ",".join(f"127.0.0.1:{first + node}" for node in range(3))
    return {**properties, "security.protocol": protocol}, topic, records, want


CASES = {"certificate": case("certificate"),
         "certificate,forbidden-topic": case("certificate", DENIED, topic="forbidden")}
for m in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]:
    CASES[m] = case(m)
    CASES[m + ",without-TLS"] = case(m, protocol="SASL_PLAINTEXT")
    CASES[m + ",wrong-password"] = case(m, REFUSED, password="wrong")
    CASES[m + ",forbidden-topic"] = case(m, DENIED, topic="forbidden")
    CASES[m + ",unusual-name"] = case(m, user="zoë,a=b", password="pä,ss=wörd€")
if PART == "renewal":  # Producing takes more than two session lifetimes.
    CASES = {"session-renewal": case("SCRAM-SHA-512", records=120)}


def limit_of(client, name):
    return next((answer for cases, answer in LIMITS.items() if re.match(cases, f"{client}/{name}")), None)


def run(client):
    """Runs all cases in one process of the client. Returns each case's cell in the table, and any failure."""
    if PART == "renewal" and client in NO_RENEWAL:
        return {name: ("-", None) for name in CASES}
    arguments, results = [], {}
    for name, (properties, topic, records, _) in CASES.items():
        file = f"{DIR}/{client}-{name}"
        properties = {**properties, "group.id": f"login-{client}-{name}"}
        if client == "kafka-python" and limit_of(client, name):
            properties["bootstrap.timeout.ms"] = 3000
        with open(file, "w", encoding="utf-8") as text, open(file + ".json", "w") as copy:
            text.writelines(f"{key}={value}\n" for key, value in properties.items())
            json.dump(properties, copy)
        arguments += [topic, str(records), file]
    with open(f"{DIR}/{client}-{PART}.log", "w") as log, subprocess.Popen(
            [*PROGRAMS[client], "login", *arguments], stdout=subprocess.PIPE, stderr=log, errors="replace") as process:
        timeout = threading.Timer(240, process.kill)
        timeout.start()
        for name, (*_, want) in CASES.items():
            limit = limit_of(client, name)
            began = time.monotonic()
            answer = process.stdout.readline().strip('"\n')
            seconds = time.monotonic() - began
            if not re.search(limit or want, answer) or want != OK and seconds > REFUSAL_SECONDS:
                results[name] = "FAIL", f"got {answer!r} after {seconds:.0f} s, want {limit or want}; see {log.name}"
            else:
                results[name] = "as Kafka" if limit else "ok", None
        process.wait()
        timeout.cancel()
    return results


def report(name, failure):
    print("call", name)
    print(f"fail {name} {failure}" if failure else f"ok {name}")


with ThreadPoolExecutor(len(PROGRAMS)) as pool:
    RESULTS = dict(zip(PROGRAMS, pool.map(run, PROGRAMS)))
with open(DIR + "/table.txt", "a" if PART == "renewal" else "w") as table:
    rows = {} if PART == "renewal" else {"login": list(RESULTS)}
    rows.update({name: [results[name][0] for results in RESULTS.values()] for name in CASES})
    for name, cells in rows.items():
        print(f"{name:31}", *(f"{cell:{max(len(client), 8) + 1}}" for client, cell in zip(RESULTS, cells)), file=table)
for client, results in RESULTS.items():
    for name, (cell, failure) in results.items():
        if cell != "-":
            report(f"{client}/{name}", failure)
if PART == "renewal":  # A client hides a closed connection by retrying, so only a node's log shows a missed renewal.
    logs = [open(path).read() for path in glob.glob(glob.escape(DIR) + "/up/cluster/node-*/dyno.log")]
    report("no-session-expired", re.findall(".*session.* has expired.*", "".join(logs)) if logs else "found no logs")
