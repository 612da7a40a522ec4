# Builds the Mosquitto plugin.
# On Debian it needs: gcc make mosquitto-dev libmosquitto-dev libcurl4-openssl-dev libcjson-dev libssl-dev
# On Alpine it needs: build-base mosquitto-dev curl-dev cjson-dev openssl-dev
CFLAGS ?= -O2 -Wall -Wextra
PREFIX ?= /usr/local

# `make -f` builds into the current folder.
SOURCE := $(dir $(lastword $(MAKEFILE_LIST)))

portcullis.so: $(wildcard $(SOURCE)*.[ch]) $(SOURCE)exports.map
	$(CC) -std=c11 $(CFLAGS) -shared -fPIC -fno-semantic-interposition -Wl,--version-script=$(SOURCE)exports.map \
		$(LDFLAGS) -o $@ $(filter %.c,$^) -lcurl -lcjson -lcrypto -ldl -lpthread

install: portcullis.so
	install -D -m 644 $< $(DESTDIR)$(PREFIX)/lib/mosquitto/$<

.PHONY: install
