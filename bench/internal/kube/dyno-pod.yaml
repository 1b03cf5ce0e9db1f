# The pod of one dyno broker in a comparison of images. Copy this file and pass it to --pod-template in order to change
# the resources, the volume or the settings. docs/agents-and-pods.md lists the variables.
apiVersion: v1
kind: Pod
metadata:
  annotations:
    # The node's configuration file. By default, a new node fills its first segments with zeros. That can take all of
    # this pod's minute, and would disturb the other image's broker on the same disk.
    node.yaml: |
      wal:
        space: allocated
spec:
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    seccompProfile: {type: RuntimeDefault}
  initContainers:
    - name: format
      command: [dyno, format, --data, /data/node, --cluster-id, $(DYNO_CLUSTER), --node-id, $(DYNO_NODE)]
      securityContext: &restricted
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts: [{name: data, mountPath: /data}]
  containers:
    - name: broker
      command: [dyno, serve, --config, /config/node.yaml, --data, /data/node, --peers, $(DYNO_PEERS),
        --raft, "[$(DYNO_IP)]:9192", --kafka, "[$(DYNO_IP)]:9092", --advertised-kafka, "$(DYNO_HOST):9092"]
      # There is no CPU limit, because throttling would count as latency. The emptyDir counts as ephemeral-storage,
      # which GKE Autopilot limits to 1 GiB unless you request more.
      resources:
        requests: {cpu: 100m, memory: 256Mi}
      securityContext: *restricted
      volumeMounts: [{name: data, mountPath: /data}, {name: config, mountPath: /config}]
  volumes:
    - {name: data, emptyDir: {}}
    - name: config
      downwardAPI:
        items: [{path: node.yaml, fieldRef: {fieldPath: "metadata.annotations['node.yaml']"}}]
