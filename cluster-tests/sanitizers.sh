# shellcheck shell=bash
# Builds the Mosquitto plugin with AddressSanitizer and UBSan, for `cluster-tests/plugin` and `cluster-tests/fleet`.

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
make --silent -C "$work" -f "$PWD/deploy/mosquitto/Makefile" \
  CFLAGS='-O1 -g -fno-omit-frame-pointer -fsanitize=address,undefined -fno-sanitize-recover=all'

# The runtime must start before all other libraries. Otherwise a broker with the HTTP API hangs at its end, because the first
# allocation of p11-kit has started the runtime while a lock of libc was held.
cc -shared -fPIC -fsanitize=address -Wl,-z,initfirst -o "$work/first.so" -x c - <<<'void nothing(void) {}'

# The runtime of GCC 12 can fail at its start if the kernel chooses addresses with more than 28 random bits.
fixed_addresses=()
if setarch -R true 2>/dev/null; then fixed_addresses=(setarch -R); fi

# Writes a program that starts a broker with the sanitizers. It keeps what they print, because a test need not notice a crash.
# Mosquitto itself leaks memory when it stops, so leaks are not reported.
write_starter() {
  cat >"$work/mosquitto" <<STARTER
#!/usr/bin/env bash
export ASAN_OPTIONS=detect_leaks=0:handle_abort=1:log_path=$work/report UBSAN_OPTIONS=print_stacktrace=1:abort_on_error=1
exec ${fixed_addresses[*]} env LD_PRELOAD=$(cc -print-file-name=libasan.so):$work/first.so ${1@Q} "\$@"
STARTER
  chmod +x "$work/mosquitto"
}

# Runs tests of `promises` on a broker with that plugin. The first argument is the broker, and the others select the tests.
run_with_sanitizers() {
  write_starter "$1"
  local runner=(cargo nextest run --workspace --test promises "${nextest_options[@]}" --)
  if ! cargo nextest --version >/dev/null 2>&1; then runner=(cargo test --workspace --test promises -- --test-threads=2); fi
  PORTCULLIS_TEST_MOSQUITTO=$work/mosquitto PORTCULLIS_TEST_PLUGIN=$work/portcullis.so "${runner[@]}" "${@:2}"
}
nextest_options=()

# Fails if a sanitizer has found something.
print_reports() {
  if ! compgen -G "$work/report.*" >/dev/null; then return; fi
  cat "$work"/report.* >&2
  return 1
}
