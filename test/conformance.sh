#!/usr/bin/env bash
# Runs the official conformance suite of the Gateway API in a real control plane, without containers. Needs root, and installs
# the programs. The last line has the counts. JETWAY_SUITE_FLAGS=-run-test=NAME runs one test.
# With an argument, it runs the tests of test/membership with this name instead, in the same control plane.
#
# Jetway does not claim the features of these tests: HTTPRouteRequestMirror, -MultipleMirrors and -PercentageMirror (mirroring), HTTPRouteRetry...
# (retry), GatewayInfrastructureMetadata and GatewayInvalidParametersRef (pods for a Gateway), HTTPRouteDisallowedKind, BackendTLSPolicyTLSRouteTerminate
# and ListenerSetAllowedRoutesSupportedKinds (TLSRoute), HTTPRouteBackendURLRewrite (a rewrite for one backend) and
# ...SameHostnameIntersection (routes whose hostnames are the same within their listener count as equally specific).
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. test/steps.sh

dir=${XDG_CACHE_HOME:-$HOME/.cache}/jetway-conformance-$(cksum <test/conformance/go.sum | cut -d' ' -f1)
export JETWAY_CONFORMANCE=$dir JETWAY_REQUIRE_ALL=1 JETWAY_LONG=1

# build_suite takes minutes, so its result is kept. Without optimisation it takes half as long.
build_suite() {
  local quick=('-gcflags=k8s.io/...=-N -l -dwarf=false' '-gcflags=sigs.k8s.io/...=-N -l -dwarf=false')
  [ -x "$dir/suite" ] && return 0
  mkdir -p "$dir/crds" &&
    go -C test/conformance build "${quick[@]}" -o "$dir/echo-basic" sigs.k8s.io/gateway-api-conformance-images/echo-basic &&
    go -C test/conformance mod download sigs.k8s.io/gateway-api &&
    install -m 644 "$(go -C test/conformance list -m -f '{{.Dir}}' sigs.k8s.io/gateway-api)"/config/crd/standard/*.yaml "$dir/crds" &&
    go -C test/conformance test -c -vet=off "${quick[@]}" -o "$dir/suite" .
}

# counts prints the results of the report, for each profile and level.
counts() {
  awk '/^(- |  )(core|extended):/ { level = $NF; sub(":", "", level) }
    /^ +(Failed|Passed|Skipped):/ { n[level, $1] = $2 }
    /^  name: GATEWAY/ {
      for (i = 1; i <= split("core extended", levels, " "); i++)
        printf "%s%s %s: %d passed, %d failed, %d skipped", (shown++ ? "; " : ""), $2, levels[i], n[levels[i], "Passed:"], n[levels[i], "Failed:"], n[levels[i], "Skipped:"]
      split("", n)
    }
    END { print "" }' "$dir/report.yaml"
}

install_helm && install_kubernetes && build_suite || exit 1
[ $# -eq 0 ] || { go test -count=1 -timeout 60m -v -run "$1" ./test/membership; exit; }
rm -f "$dir/report.yaml" "$dir/suite.log"
go test -count=1 -timeout 60m -run '^TestClusterConformance$' ./test/membership
status=$?
sed -n 's|^    --- FAIL: TestConformance/\([^ /]*\) .*|FAILED: \1|p' "$dir/suite.log"
printf 'The log and the report are in %s\n' "$dir"
counts || exit 1
exit $status
