# `deploy/package` builds this. It prepares both files.
FROM scratch
ADD rootfs.tar /
COPY portcullis /usr/bin/portcullis
USER 65532:65532
WORKDIR /var/lib/portcullis
ENTRYPOINT ["/usr/bin/portcullis"]
CMD ["serve"]
