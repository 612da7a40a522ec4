# shellcheck shell=bash
# Runs one suite of the folder `kubernetes`. The arguments are its name, and optionally some of its tests.
for package in kubernetes-helm kubernetes-client kubernetes-server etcd; do
  PATH=$ROOT/target/tests-conda/$package/bin:$PATH
done
PATH=$ROOT/target/tests-python/bin:$PATH:/usr/sbin
suite=(python -B "$HERE/kubernetes/test_$1.py" "${@:2}")

case $1 in
  pods) "$ROOT/deploy/package" image ;;
  control_plane)
    # The servers reach no network, and end with the suite.
    suite=(--net --pid --fork --kill-child --mount-proc "${suite[@]}")
    if [ "$(id -u)" -ne 0 ]; then suite=(--user --map-root-user "${suite[@]}"); fi
    suite=(unshare "${suite[@]}")
    ;;
esac
"${suite[@]}"
