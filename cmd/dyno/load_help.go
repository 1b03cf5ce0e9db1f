package main

const loadAbout = `Load any Kafka-protocol cluster (Kafka 2.1+), measure response times and, with --verify, read every record back.
Without --rate or --closed-loop, the load saturates the cluster. Response times count from the intended send time, so a
stall affects every record that was due during the stall. Flags override the workload file.
Exit codes: 0 success, 1 verification failed, 4 a limit of --slo was missed, 64 usage error, 69 could not connect, run
or check every record, most records failed, or a command failed.`

const loadExamples = `  dyno load --brokers a:9092,b:9092 --topic t --create --rf 3 --rate 10k --size 1KB --duration 30s --verify
  dyno load --brokers a:9092 --topic t --rate 5MB/s --groups 3 --slo 'p99<10ms,errors=0' --out result

  # Kill a broker during the load
  dyno load --brokers a:9092 --topic t --rate 5k --duration 3m --verify \
    --at '60s:kubectl delete pod kafka-1' --slo recovery=10s

  # Three times the traffic that dyno learn has sampled
  dyno load --brokers b:9092 --topic t --create --rf 3 --workload traffic.yaml --rate 3x

  # More examples, also of logins to managed clusters
  dyno help load-examples`

const moreLoadExamples = `  dyno load --brokers a:9092 --topic t --closed-loop 64 --records 1000000 --json
  dyno load --brokers a:9092 --topic t --saturate --until-steady --duration 20m --verify-live
  dyno load --brokers a:9092 --topic t --rate-curve 0s=1k,5m=20k --size 100=9,1KB-64KB=1 --partition-weights 5,1,1,1
  dyno load --brokers a:9092 --topic t --rate 5000 --at '30s:docker pause kafka-1' --undo 'docker unpause kafka-1'
  dyno load --brokers a:9092 --topic t --read --consumers 3
  dyno load --brokers a:9092 --topic orders --producers 0 --groups 5 --processing-time 2ms --duration 10m
  dyno load --brokers a:9092 --topic t --topics 10 --create --topic-config retention.ms=600000 --rate 5000
  dyno load --brokers a:9092 --topic orders,payments --rate 5000 --groups 3 --consumers 4 --rebalance-every 20s
  dyno load --brokers a:9092 --topic t --rate 50000 --groups 1 --backlog 10GiB
  dyno load --brokers a:9092 --topic t --rate 5000 --values-from orders.jsonl --keys-from customers.txt --verify
  dyno load --brokers a:9092 --topic t --rate 5000 --transactions --commit-every 100ms --abort-share 0.1 --verify
  dyno load --brokers a:9092 --topic state --create --topic-config cleanup.policy=compact --rate 5000 \
    --keys uniform:1000000 --tombstones 0.05 --verify
  dyno load --brokers a:9092 --topic canary --rate 20 --consumers 1 --until-stopped --verify-live --metrics 9464
  dyno load --brokers a:9092 --topic t --rate 50000 --duration 1h --slo p99=50ms --slo-stop-after 30s
  dyno load --brokers a:9092 --topic t --rate 5000 --groups 1 --fetch-min-bytes 64KiB --group-protocol consumer
  dyno load --command-config client.properties --topic t --rate 5000
  dyno load --brokers a:9093 --topic t --tls-ca ca.pem --sasl scram-512:alice:password.txt --workload shop.yaml

  # Confluent Cloud: an API key and its secret
  dyno load --topic t --rate 5000 --brokers pkc-1.aws.confluent.cloud:9092 --tls --sasl plain:KEY:secret.txt
  # Amazon MSK with IAM: keys from the AWS_* environment variables or ~/.aws/credentials
  dyno load --topic t --rate 5000 --brokers b-1.mine.kafka.eu-west-1.amazonaws.com:9098 --tls --sasl aws-msk-iam
  # Azure Event Hubs: the connection string is the password
  dyno load --topic t --rate 5000 --brokers mine.servicebus.windows.net:9093 --tls \
    --sasl 'plain:$ConnectionString:env:CONNECTION'
  # Aiven: the three files that its console offers
  dyno load --topic t --rate 5000 --brokers mine.aivencloud.com:12345 \
    --tls-ca ca.pem --tls-cert service.cert --tls-key service.key
  # Redpanda Cloud
  dyno load --topic t --rate 5000 --brokers mine.cloud.redpanda.com:9092 --tls --sasl scram-256:alice:env:PASSWORD`
