#!/usr/bin/env bash
# Lints the Helm chart, checks its manifests, and tests the alerts. Needs bash and python3;
# scripts/install-helm.sh and scripts/install-promtool.sh find or install the other tools.
set -euo pipefail
cd "$(dirname "$0")/.."
chart=charts/orama
helm="$(scripts/install-helm.sh | tail -n 1)"
promtool="$(scripts/install-promtool.sh | tail -n 1)"

# Isolate helm from the user's configuration, cache and kubeconfig.
scratch="$(mktemp -d)"
trap 'rm -rf "$scratch"' EXIT
export HELM_CACHE_HOME="$scratch/cache" HELM_CONFIG_HOME="$scratch/config" HELM_DATA_HOME="$scratch/data"
export KUBECONFIG=/dev/null

"$helm" lint --strict --quiet "$chart"
python3 -B deploy/check_chart.py "$helm" "$chart"

"$helm" template test "$chart" --namespace apps --show-only templates/monitoring.yaml \
    --set workers.enabled=true,workers.autoscaling.minReplicas=2,service.workersOnly=true \
    --set metrics.rules.enabled=true,metrics.rules.alertLabels.namespace=apps | sed '1,/^spec:/d' >"$scratch/rendered.yaml"

cd deploy/prometheus
cp tests-chart.yaml "$scratch"
tests=(tests.yaml tests-long.yaml "$scratch/tests-chart.yaml")
if ! { "$promtool" check rules rules.yaml && "$promtool" test rules "${tests[@]}"; } >"$scratch/alerts" 2>&1; then
    cat "$scratch/alerts" >&2
    exit 1
fi
echo "alerts: $(grep -o '[0-9]* rules found' "$scratch/alerts"), their tests passed"
