# A kustomize patch for dyno.yaml that turns on TLS, logins and ACLs. It needs the Secrets dyno-tls and dyno-admin.
# "Deploy a secure cluster" in docs/kubernetes.md creates the Secrets and applies the patch.
apiVersion: v1
kind: ConfigMap
metadata:
  name: dyno
data:
  node.yaml: |
    data: /data/node
    broker:
      default.replication.factor: 3
    listeners:
      - name: secure
        protocol: SASL_SSL
        listen: ":9092"
        cert: /etc/dyno-tls/server.pem
        key: /etc/dyno-tls/server.key
    admin_tls:
      cert: /etc/dyno-tls/server.pem
      key: /etc/dyno-tls/server.key
    peer_tls:
      ca: /etc/dyno-tls/peer-ca.pem
      cert: /etc/dyno-tls/peer.pem
      key: /etc/dyno-tls/peer.key
    security:
      authorization: enforce
      super_users: ["User:admin"]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dyno
spec:
  template:
    spec:
      containers:
        - name: dyno
          env:
            - {name: LISTENER, value: secure}
            - {name: FIRST_USER, value: --user admin --password-from /etc/dyno-admin/password}
          # The probes need no login, and the kubelet does not verify the certificate.
          livenessProbe:
            httpGet: {scheme: HTTPS}
          readinessProbe:
            httpGet: {scheme: HTTPS}
          # Do not use subPath: Kubernetes would no longer update the files when a Secret changes.
          volumeMounts:
            - {name: tls, mountPath: /etc/dyno-tls}
            - {name: admin, mountPath: /etc/dyno-admin}
      volumes:
        - name: tls
          secret: {secretName: dyno-tls, defaultMode: 288} # 0440
        - name: admin
          secret: {secretName: dyno-admin, defaultMode: 288}
