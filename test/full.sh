#!/usr/bin/env bash
# The long proofs. "test/full.sh PART..." runs some parts, and without an argument it runs all, which takes many hours.
# FUZZTIME (10m), REPEAT (20) and JETWAY_TIME (1h of mixed load) shorten it.
# Prints "N passed, N failed" last and exits 0 only if nothing failed.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. test/steps.sh

fuzztime=${FUZZTIME:-10m}
repeat=${REPEAT:-20}
binary=$(mktemp -d)

# build_cold builds from an empty cache, which must not take over 120 s.
build_cold() {
  GOCACHE=$binary/cache timeout 120 go build -o "$binary/cold" .
}

# quick_form runs the README's test command from a warm cache, which must not take over 90 s.
quick_form() {
  go test ./... && timeout 90 go test -count=1 ./...
}

# release_twice builds a release in two folders, each with an empty cache.
release_twice() {
  local i
  for i in 1 2; do
    git clone -q . "$binary/clone$i" && GOCACHE=$binary/cache$i GOGC=400 go -C "$binary/clone$i/release" run . || return 1
  done
  cmp "$binary"/clone{1,2}/dist/SHA256SUMS
}

# cases_with_filter runs the HTTP cases with a build that has one more filter: one file and one field.
cases_with_filter() {
  local own=$PWD/proxy/filter
  sed '/^type Config struct {/a CopyBodies CopyBodies `key:"copy_bodies" default:"true"`' "$own/config.go" >"$binary/config.go"
  printf '{"Replace": {"%s": "%s", "%s": "%s"}}' "$own/config.go" "$binary/config.go" \
    "$own/copybodies.go" "$PWD/test/httpcases/testdata/copybodies.go" >"$binary/overlay.json"
  go build -overlay "$binary/overlay.json" -o "$binary/copying" . &&
    "$binary/copying" check -c loadbalancer.conf | grep copy_bodies &&
    JETWAY_REQUIRE_ALL=1 JETWAY_HAS_FILTER=1 JETWAY_BINARY=$binary/copying go test -count=1 -timeout 30m ./test/httpcases
}

# cutovers runs them with real parts, and then simulated.
cutovers() {
  JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 go test -count=1 -timeout 60m -v -run 'Cutover|Pause|Resume' ./test/tenants &&
    JETWAY_REQUIRE_ALL=1 JETWAY_ROUNDS=5000 go test -count=1 -timeout 60m -v ./tenant/orders
}

# demo_often runs the demo's check again and again, at most 40 s each.
demo_often() {
  local i
  for ((i = 0; i < repeat; i++)); do
    timeout 40 "$binary/jetway" demo --check | tail -1 || return 1
  done
}

part_build() {
  step "build from an empty cache within 120 s" build_cold
  step "the quick form of the tests within 90 s" quick_form
  step "demo --check, $repeat times" demo_often
  step "two builds of a release are equal" release_twice
  step "all names are in the list" env JETWAY_LONG=1 go test -count=1 -run Promised ./...
}

part_races() {
  step "go test -race, three times, nothing skipped" env JETWAY_REQUIRE_ALL=1 go test $race_flags -count=3 -timeout 60m $(go list ./... | grep -v '^jetway/test')
}

part_blackbox() {
  step "black-box tests with -race, three times" env JETWAY_REQUIRE_ALL=1 go test -race -count=3 -timeout 120m ./test/...
  step "black-box tests, $repeat times" env JETWAY_REQUIRE_ALL=1 JETWAY_BINARY="$binary/jetway" \
    go test -count="$repeat" -timeout 120m ./test/blackbox
}

part_http() {
  step "traffic: 60 s of canaries, 1 GiB each way, no event late" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 JETWAY_TRAFFIC=60s JETWAY_TRAFFIC_MIB=1024 \
    go test -count=1 -parallel 1 -timeout 30m ./test/traffic
  step "edge: attacks, memory, idle connections" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 go test -count=1 -parallel 1 -timeout 60m -v ./test/edge
  step "HTTP cases beside HAProxy and nginx" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 go test -count=1 -parallel 1 -timeout 30m -skip LikeDirect ./test/httpcases -rivals
  step "gRPC and HTTP in 6,000 random rounds, with and without Jetway" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 go test -count=1 -timeout 60m -run LikeDirect ./test/httpcases
  step "HTTP/3: 500 random scenes" env JETWAY_HTTP3=1 JETWAY_ROUNDS=500 go test -count=1 -timeout 30m -run FeaturesAgree ./proxy
  step "guards in 1,000 random changes" env JETWAY_REQUIRE_ALL=1 JETWAY_ROUNDS=1000 go test -count=1 -timeout 30m -run NoProtectionVanishes ./proxy
  step "a gRPC client that only listens, the whole time of a stream" env JETWAY_LONG=1 go test -count=1 -run 'ListeningClient|WholeTime' ./proxy
  step "the cache with a crowd of 1,000" env JETWAY_LONG=1 go test -count=1 -run Cache ./proxy
  step "HTTP cases with a filter that copies every body" cases_with_filter
  step "the decoder of the OpenTelemetry collector reads the spans" env JETWAY_BINARY="$binary/jetway" go -C test/otlp test -count=1 .
}

part_loops() {
  for loops in epoll go; do
    step "HTTP, faults, limits and upgrades with the event loops $loops" env JETWAY_REQUIRE_ALL=1 JETWAY_EVENT_LOOPS=$loops JETWAY_BINARY="$binary/jetway" \
      go test -count=1 -timeout 60m ./proxy ./test/httpcases ./test/traffic ./test/edge ./test/health ./test/attacks ./test/operate ./test/standby
  done
}

part_tenants() {
  step "tenants: troubles of every directory, a flood of 1,000,000 names and hosts" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -count=1 -timeout 40m -v -skip 'TestFloods$|TestLongWork|TestCrawler|Cutover|Pause|Resume' ./test/tenants ./tenant/directory ./internal/sqlconn
  step "figures of 100,000 tenants for an hour, within 2 KB each" env JETWAY_LONG=1 go test -count=1 -v -run Memory ./tenant/meter
  step "install an OpenID issuer and oauth2-proxy" install_login
  step "credentials: rotated keys, a login in the browser, a flood of bad ones, a million keys" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -p 1 -count=1 -timeout 30m -v -run 'RealIssuer|InBrowser|InPostgres|BadCredentials|MemoryOfKeys' ./test/credentials ./tenant
  step "webhooks: 50 killed leaders, 100,000 quotas, the bill, npm's verifier" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -count=1 -parallel 1 -timeout 60m -v ./test/webhooks
}

part_sharing() {
  step "floods at test members, Tomcat and PHP-FPM, three times" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -count=3 -parallel 4 -timeout 60m -v -run 'TestFloods$' ./test/tenants
  step "long work at the same members, and a crawler beside a user, three times" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -count=3 -parallel 4 -timeout 30m -v -run 'TestLongWork|TestCrawler' ./test/tenants
  step "fair sharing simulated at full size" env JETWAY_LONG=1 go test -count=1 -timeout 90m -v ./balancer/fair
}

part_cutovers() {
  step "pauses and cutovers: PostgreSQL, sites, a failure at each step, 5,000 simulated scenes" cutovers
}

part_orders() {
  step "orders: 100 runs with random faults" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -count=1 -parallel 4 -timeout 120m -v ./test/orders ./test/signup ./test/database
}

# The simulation needs about an hour on a busy machine. A second thread only slows it down.
part_store() {
  step "the store: 5,000 simulated runs, and as many with a database" env JETWAY_REQUIRE_ALL=1 JETWAY_ROUNDS=5000 GOGC=400 \
    go test -count=1 -cpu 1 -timeout 120m -v ./internal/store
}

part_releases() {
  step "releases: seeded scenes, 100 rounds each" env JETWAY_LONG=1 go test -count=1 -timeout 120m -v ./app/release
}

part_members() {
  step "sessions: Tomcats, restarts, floods, ten million" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -count=1 -timeout 60m -v ./test/sessions ./balancer/session
  step "members killed, stopped, cut off, flapping for 60 s" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 go test -count=1 -timeout 30m -v ./test/health
  step "elastic: drivers that fail for good, 100 first orders within 10 ms" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -p 1 -count=1 -timeout 30m -v ./app/autoscale/... ./test/autoscale
  step "balancing simulated at full size, tables built and old files converted in time" env JETWAY_LONG=1 \
    go test -count=1 -timeout 90m -v -run 'Simulation|RebuildIsFast|ManyRanges|HostileFiles|SameRouting' ./balancer ./app/config ./app/config/wso2
  step "membership: 500 memberlists, 2,000 members" env JETWAY_LONG=1 go test -count=1 -timeout 30m -v -run TestMany ./discovery/gossip
}

part_standby() {
  step "standby: 20 crashes, host deaths and hand-overs each; 1,000 seeds; bad links; a million sessions copied; a day in ten minutes" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -count=1 -timeout 60m -v ./app/standby ./test/standby
}

part_certificates() {
  step "certificates: 100,000 hosts for half a year, repairs in real zones, a flood of names, pauses of the authority" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -count=1 -parallel 1 -timeout 120m -v ./app/certificate ./test/certificates
  step "own hosts: owners and proofs in 1,200 random histories" env JETWAY_LONG=1 go test -count=1 -timeout 30m -run RandomHosts ./app/daemon
}

part_operate() {
  step "explain: 10,000 random requests, 100 random changes of a file" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -count=1 -timeout 30m -v -run 'Explain|AgainstLive' ./test/operate
  step "admin abuse, a blocked log, 100,000 tenants; 20 upgrades under load; usage to the byte; the dashboard: 20 times each change on the screen within 1 s, 8,000 members, a day in the browser" \
    env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 go test -count=1 -timeout 60m -v -skip 'Explain|AgainstLive' ./test/operate
}

part_kubernetes() {
  step "install a control plane of Kubernetes" install_kubernetes
  step "membership: noise for a minute, gossip blocked, signatures that run out, Kubernetes, 20 rolling restarts of the chart" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 \
    go test -count=1 -timeout 60m -v ./test/membership ./internal/kubernetes
  step "Gateway API: the official suite" test/conformance.sh
  step "Ingress and Gateway API: 5,000 routes that change under load" test/conformance.sh TestClusterMany
  step "routes beside the specification, and broken ones" env JETWAY_REQUIRE_ALL=1 JETWAY_ROUNDS=5000 go test -count=1 -timeout 60m ./app/ingress
}

part_mixed() {
  step "an hour of mixed load on two peers" env JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1 go test -count=1 -timeout 90m -v ./test/mixed
}

part_speed() {
  step "benchmark beside HAProxy, short" go run ./test/bench -short -proxies jetway,haproxy
  step "benchmarks" go test -run '^$' -bench . -benchmem ./...
}

part_fuzz_proxy() {
  step "fuzzing what clients and members send, $fuzztime each" fuzz_all "$fuzztime" proxy
}

part_fuzz_app() {
  step "fuzzing the configuration, peers and discovery, $fuzztime each" fuzz_all "$fuzztime" app balancer discovery
}

part_fuzz_rest() {
  step "fuzzing all other parsers, $fuzztime each" fuzz_all "$fuzztime" $(ls -d -- */ | grep -vxE '(proxy|app|balancer|discovery)/')
}

part_fuzz() {
  part_fuzz_proxy
  part_fuzz_app
  part_fuzz_rest
}

parts=(build races blackbox http loops tenants sharing cutovers orders store releases members standby certificates operate kubernetes mixed speed fuzz_proxy fuzz_app fuzz_rest)
for part in "$@"; do
  declare -F "part_$part" >/dev/null || { printf 'there is no part "%s"; expected some of: %s\n' "$part" "${parts[*]}" >&2; exit 2; }
done
step "install what black-box tests run" install_tools
step "build" go build -o "$binary/jetway" .
for part in "${@:-${parts[@]}}"; do
  "part_$part"
done
finish
