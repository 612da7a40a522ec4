# Checks the manifests against the schemas, and runs their pods as containers.
PATH=$ROOT/target/tests-conda/kubernetes-client/bin:$ROOT/target/tests-python/bin:$PATH
kubectl kustomize "$ROOT/deploy/kubernetes" >base.yaml
kubectl kustomize "$ROOT/deploy/kubernetes/overlays/monitoring" >monitoring.yaml
for version in 1.28 1.31 1.37; do
  kubernetes-validate --strict --kubernetes-version $version base.yaml | tee validated
  # An unknown kind passes with a warning.
  fails grep WARN validated
done
prints "image: portcullis:$("$PORTCULLIS_BINARY" --version | cut -d' ' -f2)$" cat base.yaml

"$ROOT/deploy/package" image
"$PORTCULLIS_BINARY" secrets create secrets
docker network create "$NAME"
python "$ROOT/cluster-tests/tests/deployment/pods.py" >probes
for probe in $(cat probes); do eventually curl -sf --noproxy '*' "$probe"; done
docker exec "$NAME-0" portcullis status --wait 60s
prints DENY docker exec -i "$NAME-2" portcullis login --username ada --password-stdin <<<any
