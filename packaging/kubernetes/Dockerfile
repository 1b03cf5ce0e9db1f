# The image for dyno.yaml. To build it, run make package, then:
# docker build -t dyno -f packaging/kubernetes/Dockerfile bin/package
FROM debian:bookworm-slim
ARG TARGETARCH=amd64
COPY dyno_*_${TARGETARCH}.deb /dyno.deb
RUN dpkg --unpack /dyno.deb && rm /dyno.deb
USER 1000:1000
ENTRYPOINT ["dyno"]
