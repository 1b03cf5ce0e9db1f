# Runs three brokers, each on a separate machine with its own volume. Clients in the same namespace connect to dyno:9092.
# Pod dyno-N has the node id N+1. docs/kubernetes.md describes how to deploy, restart and resize the cluster, and how to
# replace a disk.
apiVersion: v1
kind: Service
metadata:
  name: dyno
  labels: {app: dyno}
spec:
  clusterIP: None
  # Brokers must resolve each other before they are ready, because readiness requires a running majority.
  publishNotReadyAddresses: true
  selector: {app: dyno}
  ports:
    - {name: kafka, port: 9092}
    - {name: raft, port: 9192}
    - {name: admin, port: 9292}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: dyno
  labels: {app: dyno}
data:
  node.yaml: |
    data: /data/node
    broker:
      default.replication.factor: 3
  # The id of a node that has lost its disk and may rejoin with an empty volume. The quotes are required: "3".
  lost: ""
---
# Without secure.yaml, no port has authentication, so only other brokers may connect to the Raft and admin ports. Add
# your metrics scraper to the last rule.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dyno
  labels: {app: dyno}
spec:
  podSelector:
    matchLabels: {app: dyno}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9092}]
      from: [{podSelector: {}}]
    - ports: [{port: 9192}, {port: 9292}]
      from: [{podSelector: {matchLabels: {app: dyno}}}]
---
# Keeps a majority of the brokers running while machines are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: dyno
  labels: {app: dyno}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: dyno}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dyno
  labels: {app: dyno}
spec:
  serviceName: dyno
  # To resize the cluster, change this number. After kubectl scale, applying this file would restore the old size.
  replicas: 3
  # Starting the pods in order would deadlock, because the first pod is not ready until a majority is running.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: dyno}
  template:
    metadata:
      # Istio's ambient mesh tunnels all ports through port 15008, which the NetworkPolicy could only block or open as a
      # whole. The brokers therefore stay outside the mesh and its encryption; secure.yaml adds TLS.
      labels: {app: dyno, istio.io/dataplane-mode: none}
    spec:
      # Longer than a broker needs to transfer its leaderships and close its WAL.
      terminationGracePeriodSeconds: 120
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: dyno}
      containers:
        - name: dyno
          image: dyno:local
          command: [sh, -ec]
          args:
            - |
              id=$((${HOSTNAME##*-} + 1))
              peers=1@dyno-0.dyno:9192,2@dyno-1.dyno:9192,3@dyno-2.dyno:9192
              [ "$id" -le 3 ] || peers=$peers,$id@$HOSTNAME.dyno:9192
              again=; if grep -qx "$id" /etc/dyno/lost; then again=--rejoin; fi
              [ -e /data/node/meta.json ] ||
                dyno format $again $FIRST_USER --data /data/node --cluster-id "$CLUSTER_ID" --node-id "$id"
              case $POD_IP in *:*) ip="[$POD_IP]" ;; *) ip=$POD_IP ;; esac
              address=$HOSTNAME.dyno.$NAMESPACE.svc:9092
              set -- --kafka "$ip:9092" --advertised-kafka "$address"
              [ -z "$LISTENER" ] || set -- --advertised-listener "$LISTENER=$address"
              exec dyno serve --config /etc/dyno/node.yaml --peers "$peers" --raft "$ip:9192" --admin "$ip:9292" "$@"
          env: # secure.yaml adds FIRST_USER and LISTENER
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # Each deployment needs its own id. For an existing cluster, keep the id that dyno cluster status shows.
            - {name: CLUSTER_ID, value: "dyno-$(NAMESPACE)"}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: raft, containerPort: 9192}
            - {name: admin, containerPort: 9292}
          # Startup reads the WAL, which takes seconds, or minutes if it is large. /healthz responds during that time.
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            initialDelaySeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 2
            failureThreshold: 1
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/dyno}
      volumes:
        - name: config
          configMap: {name: dyno}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
