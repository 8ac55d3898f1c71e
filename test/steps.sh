# Sourced by .ci/run and test/full.sh: named steps, counted, the last line
# "N passed, N failed". A failed step does not keep the others from running.

# By default, each program with the race detector sleeps for a second at its end.
export GORACE=atexit_sleep_ms=50

# With several threads, the timers of testing/synctest can crash the race detector (golang/go#78156).
# It finds races by the order that locks and channels give, so it needs only one. Tests that shared it would starve each other.
race_flags="-race -cpu 1 -parallel 1"

passed=0
failed=0
failures=()
durations=()               # "SECONDS NAME" of each step
results=$(mktemp -d)       # what each run of timed found, as go test -json
trap 'rm -rf "$results" "${binary:-}"' EXIT

# step NAME COMMAND... runs a command, shows how long it took and counts it.
step() {
  local name=$1 start=$SECONDS
  shift
  printf '\n=== %s\n' "$name"
  if "$@" </dev/null; then
    passed=$((passed + 1))
    printf -- '--- passed in %d s: %s\n' $((SECONDS - start)) "$name"
  else
    failed=$((failed + 1))
    failures+=("$name")
    printf -- '--- FAILED in %d s: %s\n' $((SECONDS - start)) "$name"
  fi
  durations+=("$((SECONDS - start)) $name")
}

# in_background NAME COMMAND... runs a command with the processor time that the following
# steps leave, so that it does not make them slower. Then "await_background NAME" is a step.
declare -A background
in_background() {
  (
    chrt --idle --pid 0 "$BASHPID"
    "${@:2}"
  ) >"$results/$1.log" 2>&1 </dev/null &
  background[$1]=$!
}

await_background() {
  local status=0
  wait "${background[$1]}" || status=$?
  cat "$results/$1.log"
  return "$status"
}

# build_tool PACKAGE builds a command of test/tools into $binary. "go tool" ignores GOFLAGS, so it would compile all libraries again.
build_tool() {
  GOGC=400 go -C test/tools build -ldflags=-w -o "$binary/" "$1"
}

# timed COMMAND... runs a "go test -json" and keeps how long each test took. It needs the tool gotestsum.
# It prints a line for each package, and all output of tests that fail.
timed() {
  "$binary/gotestsum" --format pkgname --hide-summary skipped --jsonfile "$results/$SECONDS.json" --raw-command -- "$@"
}

# slowest prints the ten slowest steps, and the ten slowest tests of timed.
slowest() {
  printf '\nthe slowest steps:\n'
  printf '%s\n' "${durations[@]}" | sort -rn | head -10 | sed 's/^\([0-9]*\) /  \1 s  /'
  compgen -G "$results/*.json" >/dev/null || return 0
  printf '\nthe slowest tests:\n'
  cat "$results"/*.json | "$binary/gotestsum" tool slowest --num 10 | sed 's/^/  /'
}

# finish prints what came of all steps; its status is that of the script.
finish() {
  slowest
  printf '\n'
  local name
  for name in ${failures[@]+"${failures[@]}"}; do
    printf 'FAILED: %s\n' "$name"
  done
  printf 'took %d s\n' "$SECONDS"
  printf '%d passed, %d failed\n' "$passed" "$failed"
  [ "$failed" -eq 0 ]
}

# install_tools installs the programs that black-box tests run. If all of them
# are there already, it asks no registry.
install_tools() {
  local missing=() tool
  install_helm || return 1
  for tool in sqlite3 serf haproxy nginx caddy curl openssl slowhttptest dnsmasq lighttpd litmus chromium tmux rpm logrotate debootstrap runsc brotli zstd; do
    PATH=$PATH:/usr/sbin:/sbin command -v "$tool" >/dev/null || missing+=("$tool")
  done
  for tool in keepalived:keepalived systemctl:systemd nft:nftables ip:iproute2 apache2:apache2-bin aws:awscli certutil:libnss3-tools knotd:knot gtlsclient:ngtcp2-client; do
    PATH=$PATH:/usr/sbin:/sbin command -v "${tool%%:*}" >/dev/null || missing+=("${tool##*:}")
  done
  PATH=$PATH:/usr/sbin:/sbin command -v ip >/dev/null || missing+=(iproute2)
  PATH=$PATH:/usr/sbin:/sbin command -v nft >/dev/null || missing+=(nftables)
  command -v promtool >/dev/null || missing+=(prometheus)
  compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || missing+=(postgresql)
  PATH=$PATH:/usr/sbin command -v pgbouncer >/dev/null || missing+=(pgbouncer)
  compgen -G '/usr/sbin/php-fpm*' >/dev/null || missing+=(php-fpm)
  [ -x /usr/share/tomcat10/bin/catalina.sh ] || missing+=(tomcat10)
  PATH=$PATH:/usr/sbin command -v mariadbd >/dev/null || missing+=(mariadb-server)
  [ ${#missing[@]} -eq 0 ] && return 0
  export DEBIAN_FRONTEND=noninteractive
  apt-get update -qq && apt-get install -y -qq --no-install-recommends "${missing[@]}"
}

# install_helm installs helm from conda-forge, because Debian does not have it.
install_helm() {
  local dir=${XDG_CACHE_HOME:-$HOME/.cache}/jetway-helm
  command -v helm >/dev/null && return 0
  [ -x "$dir/bin/helm" ] || micromamba create -y -q --no-deps -p "$dir" --override-channels -c conda-forge kubernetes-helm >/dev/null || return 1
  export PATH=$PATH:$dir/bin
}

# install_kubernetes installs the control plane that TestCluster runs, and kubectl, from conda-forge.
# It fails if it cannot, because these tests would be skipped.
install_kubernetes() {
  local dir=${XDG_CACHE_HOME:-$HOME/.cache}/jetway-kubernetes
  if ! command -v kubectl >/dev/null; then
    [ -x "$dir-client/bin/kubectl" ] || micromamba create -y -q -p "$dir-client" --override-channels -c conda-forge kubernetes-client >/dev/null || return 1
    export PATH=$PATH:$dir-client/bin
  fi
  [ -n "${JETWAY_KUBERNETES:-}" ] && return 0
  [ -x "$dir/bin/kube-apiserver" ] || micromamba create -y -q -p "$dir" --override-channels -c conda-forge kubernetes-server etcd >/dev/null || return 1
  export JETWAY_KUBERNETES=$dir/bin
}

# install_login installs an OpenID issuer and a verifier of webhooks from npm, and oauth2-proxy from conda-forge, if their tools are there.
install_login() {
  local dir=${XDG_CACHE_HOME:-$HOME/.cache}/jetway-login
  [ -n "${JETWAY_LOGIN:-}" ] && return 0
  command -v micromamba >/dev/null && command -v npm >/dev/null || { printf 'micromamba or npm is missing\n'; return 0; }
  [ -x "$dir/bin/oauth2-proxy" ] || micromamba create -y -q -p "$dir" -c conda-forge oauth2-proxy >/dev/null || return 1
  [ -d "$dir/node_modules/oidc-provider" ] || npm install --prefix "$dir" --ignore-scripts oidc-provider@9.17.0 >/dev/null || return 1
  [ -d "$dir/node_modules/standardwebhooks" ] || npm install --prefix "$dir" --ignore-scripts standardwebhooks@1.4.2 >/dev/null || return 1
  export JETWAY_LOGIN=$dir
}

# formatted fails on Go files that gofmt would change.
formatted() {
  local files
  files=$(gofmt -l .)
  [ -z "$files" ] || { printf 'gofmt would change:\n%s\n' "$files"; return 1; }
}

static_check() {
  build_tool honnef.co/go/tools/cmd/staticcheck && GOGC=400 GOMEMLIMIT=4GiB "$binary/staticcheck" ./...
}

# fuzz_all TIME FOLDER... runs every fuzz target below the folders for that long, one on each
# core. All targets of a package share one binary, because linking takes as long
# as a short run. Only our own packages report coverage, so that the libraries need no build of their own.
fuzz_all() {
  local pkg packages
  export -f fuzz_one
  export time=$1 results
  packages=$(grep -rl --include='*_test.go' '^func Fuzz' "${@:2}" | xargs -n1 dirname | sort -u) || return 1
  for pkg in $packages; do
    go test -c -gcflags="$(go list -m)/...=-d=libfuzzer" -o "$results/$pkg/fuzz" "./$pkg" || return 1
  done
  for pkg in $packages; do
    grep -hoE '^func Fuzz[A-Za-z0-9_]+' "$pkg"/*_test.go | sed "s|^func|$pkg|"
  done | xargs -P "$(nproc)" -L 1 bash -c 'fuzz_one "$@"' fuzz_one
}

# fuzz_one PACKAGE TARGET runs one target, with the variables of fuzz_all.
fuzz_one() {
  local output status=0 cache
  cache=$(go env GOCACHE)/fuzz/$(go list -m)/$1
  output=$(cd "$1" && "$results/$1/fuzz" -test.run '^$' -test.fuzz "^$2\$" -test.fuzztime "$time" -test.parallel 1 -test.fuzzcachedir "$cache" 2>&1) || status=1
  printf '%s %s\n%s\n' "$1" "$2" "$output"
  return $status
}
