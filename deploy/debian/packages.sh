# shellcheck shell=bash
# `deploy/package` and `deploy/components` share this function.

# Prints the Debian packages that have installed these files. It fails if a file belongs to no package.
packages_of() {
  local paths path owners
  mapfile -t paths < <(realpath "$@")
  # dpkg knows many files below /usr by their former path. Each call reads its whole database, so there is only one.
  owners=$(dpkg --search "${paths[@]}" "${paths[@]#/usr}" 2>/dev/null || true)
  for path in "${paths[@]}"; do
    if ! grep -m1 -oP "^\S+(?=: (/usr)?\Q${path#/usr}\E$)" <<<"$owners"; then
      echo "$path belongs to no Debian package, so its licence is unknown. Build on Debian, with its libraries." >&2
      return 1
    fi
  done
}
