# A pod template for dyno compare --pod-template that runs Apache Kafka 4. The image must have Java, and Kafka's jars in
# /opt/kafka/libs. Give --settle 30s, so that the JIT compiler has finished before the brokers are measured.
apiVersion: v1
kind: Pod
spec:
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: broker
      command: [sh, -ec]
      args:
        - |
          cat >/data/server.properties <<END
          process.roles=broker,controller
          node.id=$(DYNO_NODE)
          controller.quorum.voters=$(DYNO_PEERS)
          listeners=PLAINTEXT://:9092,CONTROLLER://:9192
          advertised.listeners=PLAINTEXT://$(DYNO_HOST):9092,CONTROLLER://$(DYNO_HOST):9192
          controller.listener.names=CONTROLLER
          log.dirs=/data/kafka
          END
          java -cp '/opt/kafka/libs/*' kafka.tools.StorageTool format --cluster-id $(DYNO_CLUSTER) --config /data/server.properties
          exec java -Xmx1g -cp '/opt/kafka/libs/*' kafka.Kafka /data/server.properties
      resources:
        requests: {cpu: 100m, memory: 1Gi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: tmp, mountPath: /tmp} # Java unpacks the libraries of the codecs there
  volumes:
    - {name: data, emptyDir: {}}
    - {name: tmp, emptyDir: {}}
