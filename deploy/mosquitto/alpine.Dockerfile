# Mosquitto's own image, which is based on Alpine, with the plugin. In the source of Portcullis, run:
#   docker build -t mosquitto-with-portcullis -f deploy/mosquitto/alpine.Dockerfile deploy/mosquitto
# `--build-arg MOSQUITTO=eclipse-mosquitto:2.0` selects another version.
ARG MOSQUITTO=eclipse-mosquitto:2.1.2-alpine

FROM $MOSQUITTO AS build
# The image has no headers of Mosquitto. Those of Alpine's version will do, because one build serves 2.0 and 2.1.
RUN apk add --no-cache build-base mosquitto-dev curl-dev cjson-dev openssl-dev
COPY . /source
# The folder can have a build for glibc.
RUN make -C /source --always-make install

FROM $MOSQUITTO
RUN apk add --no-cache cjson libcurl
COPY --from=build /usr/local/lib/mosquitto/portcullis.so /usr/local/lib/mosquitto/
