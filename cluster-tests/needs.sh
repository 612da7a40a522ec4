# shellcheck shell=bash
# Reads needs.txt, for `cluster-tests/install` and `cluster-tests/run`.

has_docker() { docker info; }
can_mount() { can_unshare --mount; }
can_isolate() { can_unshare --net --pid --fork --mount-proc; }
can_unshare() {
  if [ "$(id -u)" -eq 0 ]; then unshare "$@" true; else unshare "$@" --user --map-root-user true; fi
}

# Prints the names of the groups that have no option, or one of the arguments.
needed_groups() {
  awk -F '[][] ?' -v options=" $* " '/^\[/ && ($3 == "" || index(options, " " $3 " ")) { print $2 }' cluster-tests/needs.txt
}

lines_of() {
  awk -F '[][]' -v group="$1" '/^\[/ { is_inside = $2 == group; next } is_inside && /^[a-z]/' cluster-tests/needs.txt
}

# Prints the parts of the names of the tests that need a group.
tests_of() { lines_of "$1" | sed -n 's/^tests //p' | tr ' ' '\n'; }

is_present() {
  case $1 in
    debian) compgen -G "$3" ;;
    conda) compgen -G "target/tests-conda/$2/conda-meta/$2-$3-*.json" ;;
    prepared) test -e "$2" ;;
    check) "$2" ;;
    tests) true ;;
    *) false ;;
  esac
}

# Prints the lines of a group that this machine does not meet.
missing_of() {
  local kind name rest
  while read -r kind name rest; do
    if ! is_present "$kind" "$name" "$rest" </dev/null >/dev/null 2>&1; then echo "$kind $name $rest"; fi
  done < <(lines_of "$1")
}
