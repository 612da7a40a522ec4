# Mosquitto with the plugin. `deploy/package mosquitto` builds this, and prepares the file.
FROM scratch
ADD rootfs.tar /
USER 1883:1883
WORKDIR /var/lib/mosquitto
ENTRYPOINT ["/usr/sbin/mosquitto"]
CMD ["-c", "/etc/mosquitto/mosquitto.conf"]
