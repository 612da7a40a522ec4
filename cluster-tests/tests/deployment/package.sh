# Installs the Debian package under a real systemd. GUIDE has the commands of the guide.
export PORTCULLIS_MAINTAINER='Build & Test <test@example.org>'
"$ROOT/deploy/package" deb tarball plugin components
[ "$(dpkg-deb --field portcullis_*.deb Maintainer)" = "$PORTCULLIS_MAINTAINER" ]
sha256sum --check SHA256SUMS
"$ROOT/.ci/check-notices" files .
dpkg-deb --extract portcullis_*.deb unpacked
fails grep -q symtab <(readelf --sections --wide unpacked/usr/bin/portcullis)
prints "$(echo portcullis-*.debug)" readelf --string-dump=.gnu_debuglink unpacked/usr/bin/portcullis
prints symtab readelf --sections --wide portcullis-*.debug
prints man1/portcullis-cluster-backup.1.gz tar -tf portcullis-*.tar.gz
prints usr/lib/mosquitto/portcullis.so dpkg --contents portcullis_*.deb
prints usr/share/doc/portcullis/docs/install.md dpkg --contents portcullis_*.deb
prints deploy/docker/compose.yaml tar -tf portcullis-*.tar.gz
tar -xzf portcullis-*.tar.gz
diff --recursive "$ROOT/deploy/helm/portcullis" portcullis-*/usr/share/doc/portcullis/deploy/helm/portcullis
cmp unpacked/usr/lib/mosquitto/portcullis.so portcullis-*.plugin-glibc.so
jq -r '.components[].purl' portcullis-*.components.cdx.json >components
for component in cargo/sled cargo/rustls deb/debian/libssl3 deb/debian/mosquitto; do grep -q "^pkg:$component@" components; done
fails grep -E 'cargo/(portcullis|proptest)' components
"$ROOT/deploy/package" mosquitto
"$ROOT/.ci/check-notices" image "$NAME-mosquitto"
# The plugin has loaded if it asks for its options.
echo 'plugin /usr/local/lib/mosquitto/portcullis.so' >mosquitto.conf
docker create --name "$NAME-broker" --network none "$NAME-mosquitto"
docker cp mosquitto.conf "$NAME-broker:/etc/mosquitto/"
prints 'set plugin_opt_url' docker start --attach "$NAME-broker"
docker rm "$NAME-broker"
docker rmi "$NAME-mosquitto"
lintian --fail-on error,warning portcullis_*.deb
systemd-analyze security --offline=true --threshold=15 "$ROOT/deploy/systemd/portcullis.service" | tail -1

docker import "$ROOT/target/debian-systemd.tar" "$NAME"
docker run -d --pull never --name "$NAME" --network none --cgroupns=private -e container=docker \
  --cap-add SYS_ADMIN --security-opt seccomp=unconfined --security-opt apparmor=unconfined --tmpfs /run --tmpfs /run/lock \
  "$NAME" sh -c 'umount -R /sys/fs/cgroup; exec /sbin/init'
inside() { docker exec "$NAME" bash -euo pipefail -c "$1"; }
service() { inside "systemctl show --value -p $1 portcullis"; }
eventually prints 'running|degraded' inside 'systemctl is-system-running'
docker cp portcullis_*.deb "$NAME:/"
# Containers cannot create user namespaces everywhere.
inside 'mkdir /etc/systemd/system/portcullis.service.d; printf "[Service]\nPrivateUsers=no\n" >$_/test.conf'

echo "== The commands of the guide"
inside "$GUIDE" || inside 'journalctl -u portcullis -n 20; false'
prints '^root:portcullis 640$' inside 'stat -c "%U:%G %a" /etc/portcullis/portcullis.toml'
prints ^enabled service UnitFileState
eventually prints '^ready$' service StatusText
inside 'portcullis operator recover >key'
admin() { inside "PORTCULLIS_API_KEY_FILE=key portcullis $1"; }
prints DENY admin 'login --username ada --password-stdin <<<any'

echo "== The packaged program runs the trial cluster"
inside 'portcullis dev --once --base-port 7700 --data-dir /tmp/dev'

echo "== A reload keeps the process, and an upgrade restarts it"
pid=$(service MainPID)
inside 'systemctl reload portcullis; portcullis health'
[ "$(service MainPID)" = "$pid" ]
inside 'dpkg -i portcullis_*.deb'
[ "$(service MainPID)" != "$pid" ]
admin 'status --wait 60s'

echo "== A restore needs the user of the service"
inside 'systemctl stop portcullis'
prints 'as the user of the node' inside 'portcullis restore --yes /var/lib/portcullis'
inside 'runuser -u portcullis -- portcullis restore --yes /var/lib/portcullis; systemctl start portcullis'
admin 'status --wait 60s'

echo "== An invalid configuration stops the service, but not an upgrade"
inside 'echo "wrong = 1" >>/etc/portcullis/portcullis.toml; dpkg -i portcullis_*.deb'
prints ^failed service ActiveState
eventually prints 'portcullis.toml:6: `cluster.wrong`' inside 'journalctl -u portcullis'

echo "== A purge keeps the data"
inside 'dpkg --purge portcullis; [ ! -e /etc/portcullis ] && [ -d /var/lib/portcullis/journal ]'
