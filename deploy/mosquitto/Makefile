# Builds the Mosquitto plugin. On Debian it needs: gcc make mosquitto-dev libmosquitto-dev libcurl4-openssl-dev libcjson-dev libssl-dev
CFLAGS ?= -O2 -Wall -Wextra
PREFIX ?= /usr/local

portcullis.so: portcullis.c clients.c leases.c logins.c matcher.c nodes.c reloads.c renewals.c revocations.c topics.c leases.h matcher.h plugin.h
	$(CC) $(CFLAGS) -shared -fPIC -o $@ $(filter %.c,$^) -lcurl -lcjson -lcrypto

install: portcullis.so
	install -D -m 644 $< $(DESTDIR)$(PREFIX)/lib/mosquitto/$<

.PHONY: install
