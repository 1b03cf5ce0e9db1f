# The image that make compare-images builds from one commit. It has only the static binary, so it needs no base image.
FROM scratch
COPY dyno /bin/dyno
ENV PATH=/bin
USER 1000:1000
ENTRYPOINT ["dyno"]
