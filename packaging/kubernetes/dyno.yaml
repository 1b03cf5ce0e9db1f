# Runs three brokers, each on a separate machine with its own volume:
#
#   kubectl apply -n NAMESPACE -f dyno.yaml
#
# Clients in that namespace connect to dyno:9092. Pod dyno-N has the node id N+1. The steps below use this function:
#
#   dyno() { kubectl exec -n NAMESPACE dyno-0 -- dyno "$@" --admin dyno-0.dyno:9292; }
#
# To add a broker:
#   1. dyno cluster add-node --node 4
#   2. kubectl scale statefulset dyno --replicas 4
#
# To remove that broker:
#   1. dyno cluster remove-node --node 4
#   2. Scale the StatefulSet down, and delete the volume claim data-dyno-3.
#
# If pod dyno-2 (node 3) has lost its disk:
#   1. Set lost to "3" in the ConfigMap below, and apply this file.
#   2. Delete the volume claim data-dyno-2 and the pod.
#   3. After the pod has been recreated, clear lost and apply this file again.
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
  lost: ""
---
# None of the ports has authentication, so only other brokers may connect to the Raft and admin ports. Add your metrics
# scraper to the last rule.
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
  replicas: 3
  # Starting the pods in order would deadlock, because the first pod is not ready until a majority is running.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: dyno}
  template:
    metadata:
      labels: {app: dyno}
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
          image: dyno
          command: [sh, -ec]
          args:
            - |
              id=$((${HOSTNAME##*-} + 1))
              peers=1@dyno-0.dyno:9192,2@dyno-1.dyno:9192,3@dyno-2.dyno:9192
              [ "$id" -le 3 ] || peers=$peers,$id@$HOSTNAME.dyno:9192
              again=; if grep -qx "$id" /etc/dyno/lost; then again=--rejoin; fi
              [ -e /data/node/meta.json ] || dyno format $again --data /data/node --cluster-id "$CLUSTER_ID" --node-id "$id"
              exec dyno serve --config /etc/dyno/node.yaml --peers "$peers" --raft "$POD_IP:9192" --admin "$POD_IP:9292" \
                --kafka "$POD_IP:9092" --advertised-kafka "$HOSTNAME.dyno.$NAMESPACE.svc:9092"
          env:
            - {name: CLUSTER_ID, value: dyno}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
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
