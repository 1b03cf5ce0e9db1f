# The image for dyno.yaml and for dyno load --kubernetes. To build it, run make package, then:
# docker build -t dyno:local -f packaging/kubernetes/Dockerfile bin/package
FROM debian:bookworm-slim
# dyno load --tls trusts the system's CAs, which the base image lacks.
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists
# BuildKit sets TARGETARCH. A default value in the ARG line would override it.
ARG TARGETARCH
COPY dyno_*_${TARGETARCH:-amd64}.deb /dyno.deb
RUN dpkg --unpack /dyno.deb && rm /dyno.deb
USER 1000:1000
ENTRYPOINT ["dyno"]
