# shellcheck shell=bash
# Runs the example of `docs/install-docker.md`, which is in GUIDE, with images of this build.
export PORTCULLIS_MOSQUITTO_IMAGE=$NAME-mosquitto
trap 'clean_up; docker rmi "$PORTCULLIS_MOSQUITTO_IMAGE" >/dev/null' EXIT
prepare_compose
"$ROOT/deploy/package" mosquitto
cp "$ROOT/deploy/docker/mosquitto.example.conf" .
docker compose up -d
docker compose exec -T node1 portcullis status --wait 60s
eval "$GUIDE"

on() { docker compose exec -T node1 portcullis "$@"; }
on authenticator create -f - <<<'{"mechanism": "password_based", "backend": "built_in_database"}'
on user create ada --password-stdin <<<lovelace
on rules set "allow all devices/\${username}/#"
client=(-h "$PORTCULLIS_IP" -u ada -t devices/ada/hello -q 1)
eventually mosquitto_pub "${client[@]}" -P lovelace --retain -m 'first message'
prints '^first message$' mosquitto_sub "${client[@]}" -P lovelace -C 1 -W 30
fails mosquitto_pub "${client[@]}" -P wrong -m other
