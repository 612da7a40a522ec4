# Breaks the compose cluster in the ways that the guide does not.
prepare_compose
docker compose up -d
for n in 1 2 3; do node[n]=$(docker compose ps -q node$n); done
on() { docker exec -i "${node[$1]}" portcullis "${@:2}"; }
inspect() { docker inspect --format "$2" "${node[$1]}"; }
log_in() { on "$1" login --username ada --password-stdin <<<lovelace; }
metrics() { curl -s "http://$PORTCULLIS_IP:7602/metrics"; }
on 1 status --wait 60s

echo "== The containers are locked down, and a new cluster denies logins"
prints '^65532:65532 true$' inspect 1 '{{.Config.User}} {{.HostConfig.ReadonlyRootfs}}'
fails docker exec "${node[1]}" sh -c true
prints DENY log_in 1
on 1 authenticator create -f - <<<'{"mechanism": "password_based", "backend": "built_in_database"}'
on 1 user create ada --password-stdin <<<lovelace
prints "$PORTCULLIS_IP:7612" on 1 cluster status --output json
eventually prints ^healthy inspect 1 '{{.State.Health.Status}}'

echo "== A second start and SIGHUP change nothing"
before="$(on 1 operator first-key) $(inspect 1 '{{.State.Pid}}')"
docker kill --signal HUP "${node[1]}"
docker compose up -d
[ "$before" = "$(on 1 operator first-key) $(inspect 1 '{{.State.Pid}}')" ]

echo "== A killed node returns by itself"
# After `docker kill`, Docker would not restart it.
kill -KILL "$(inspect 2 '{{.State.Pid}}')"
on 1 status --wait 60s
log_in 2

echo "== A leader without a quorum says so, and still answers logins and makes backups"
on 1 cluster transfer 1
for n in 2 3; do docker network disconnect "${NAME}_default" "${node[n]}"; done
eventually prints '^portcullis_raft_quorum 0' metrics 2>/dev/null
prints '^portcullis_raft_leader 0' metrics
log_in 1
prints 'has no quorum' on 1 cluster backup /tmp/backup
fails on 1 status --wait 1s
for n in 3 2; do docker network connect --alias node$n "${NAME}_default" "${node[n]}"; done
on 1 status --wait 60s

echo "== A node stops within its grace period, and refuses an older copy of its folder"
docker stop "${node[3]}"
prints '^0$' inspect 3 '{{.State.ExitCode}}'
docker cp "${node[3]}:/var/lib/portcullis/." - >old.tar
docker start "${node[3]}"
on 1 user create grace --password-stdin <<<hopper
on 1 status --wait 60s
docker compose rm --stop --force node3
docker volume rm "${NAME}_node3"
docker compose up --no-start --no-deps node3
node[3]=$(docker compose ps -aq node3)
docker cp - "${node[3]}:/var/lib/portcullis" <old.tar
docker start "${node[3]}"
eventually prints 'older copy' on 3 health
on 3 health --live

echo "== The image runs a test cluster"
docker run -d --pull never --name "$NAME-dev" -p "$PORTCULLIS_IP:7702:7602" "$NAME" dev --nodes 1 --listen 0.0.0.0
eventually curl -sf "http://$PORTCULLIS_IP:7702/readyz"
