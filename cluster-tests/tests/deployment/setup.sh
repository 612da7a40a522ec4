# Shared by the scripts in this folder. They get ROOT (the repository), NAME (unique) and PORTCULLIS_BINARY, and run in an empty folder.
set -Eeuo pipefail
trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR
docker info >/dev/null || { echo "Docker must run: install the Debian package docker.io" >&2; exit 1; }
export PORTCULLIS_IMAGE=$NAME PORTCULLIS_OUT=$PWD COMPOSE_PROJECT_NAME=$NAME
# Each test publishes its ports on a loopback address of its own.
export PORTCULLIS_IP=127.$((RANDOM % 250 + 1)).$((RANDOM % 250)).1

if ! docker compose version >/dev/null 2>&1; then
  docker() { if [ "$1" = compose ]; then docker-compose "${@:2}"; else command docker "$@"; fi; }
fi

clean_up() {
  local status=$?
  set +e
  trap - ERR
  echo "== Logs"
  # All logs first: a node reports each missed heartbeat of a removed one.
  [ "$status" = 0 ] || for container in $(docker ps -a --format '{{.Names}}' --filter "name=$NAME"); do
    echo "$container"
    docker logs --tail 15 "$container"
  done
  docker ps -aq --filter "name=$NAME" | xargs -r docker rm --force
  for kind in network volume; do docker $kind ls -q --filter "name=$NAME" | xargs -r docker $kind rm; done
  docker rmi "$NAME" >/dev/null
} >&2
trap clean_up EXIT

# Repeats a command until it succeeds, for at most a minute.
eventually() {
  local deadline=$((SECONDS + 60))
  until "$@"; do
    [ $SECONDS -lt $deadline ] || return 1
    sleep 0.1
  done
}

fails() { ! "$@"; }

# Succeeds if the output of a command matches a pattern, whatever its exit code.
prints() {
  local output
  output=$("${@:2}" 2>&1 || true)
  grep -qE -- "$1" <<<"$output" || { echo "expected '$1' in: $output" >&2; return 1; }
}

prepare_compose() {
  "$ROOT/deploy/package" image
  "$ROOT/.ci/check-notices" image "$NAME"
  cp "$ROOT/deploy/docker/compose.yaml" .
}
