"""A minimal fake Kubernetes API for helm's `lookup`, used by check_chart.py."""

import contextlib
import http.server
import json
import threading
from collections.abc import Iterator


@contextlib.contextmanager
def cluster_with(
    secret: dict[str, str],
    claims: list[dict] | None = None,
    replicas: int = 1,
    annotations: dict[str, str] | None = None,
    ready: dict[int, bool] | None = None,
    service_selector: dict[str, str] | None = None,
    ready_workers: int = 0,
    pods_chart: str = "",
) -> Iterator[str]:
    """Serves a Secret with this data and a StatefulSet with these claims, and yields the URL.

    `ready` has the readiness of the members' pods that exist, by ordinal.
    """

    def of_helm(name: str) -> dict:
        # helm only modifies objects that have its ownership metadata.
        labels = {"app.kubernetes.io/managed-by": "Helm"}
        annotations = {"meta.helm.sh/release-name": "test", "meta.helm.sh/release-namespace": "apps"}
        return {"name": name, "namespace": "apps", "labels": labels, "annotations": annotations}

    def resources(group: str, *kinds: str) -> dict:
        items = [{"name": k.lower() + "s", "kind": k, "namespaced": True, "verbs": ["get"]} for k in kinds]
        return {"kind": "APIResourceList", "groupVersion": group, "resources": items}

    def group(name: str) -> dict:
        version = {"groupVersion": f"{name}/v1", "version": "v1"}
        return {"name": name, "versions": [version], "preferredVersion": version}

    answers = {
        "/version": {"major": "1", "minor": "30", "gitVersion": "v1.30.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {
            "kind": "APIGroupList",
            "apiVersion": "v1",
            "groups": [group("apps"), group("policy"), group("rbac.authorization.k8s.io")],
        },
        "/api/v1": resources("v1", "ConfigMap", "Pod", "Secret", "Service", "ServiceAccount"),
        "/apis/apps/v1": resources("apps/v1", "Deployment", "StatefulSet"),
        "/apis/policy/v1": resources("policy/v1", "PodDisruptionBudget"),
        "/apis/rbac.authorization.k8s.io/v1": resources("rbac.authorization.k8s.io/v1", "Role", "RoleBinding"),
        "/api/v1/namespaces/apps/secrets/test-orama-keys": {
            "kind": "Secret",
            "apiVersion": "v1",
            "metadata": of_helm("test-orama-keys"),
            "data": secret,
        },
    }
    if claims is not None:
        answers["/apis/apps/v1/namespaces/apps/statefulsets/test-orama"] = {
            "kind": "StatefulSet",
            "apiVersion": "apps/v1",
            "metadata": of_helm("test-orama"),
            "spec": {"replicas": replicas, "volumeClaimTemplates": claims},
        }
        answers["/apis/apps/v1/namespaces/apps/statefulsets/test-orama"]["metadata"]["annotations"] |= annotations or {}
    if service_selector:
        answers["/api/v1/namespaces/apps/services/test-orama"] = {
            "kind": "Service",
            "apiVersion": "v1",
            "metadata": of_helm("test-orama"),
            "spec": {"selector": service_selector},
        }
    if ready_workers:
        answers["/apis/apps/v1/namespaces/apps/deployments/test-orama-workers"] = {
            "kind": "Deployment",
            "apiVersion": "apps/v1",
            "metadata": of_helm("test-orama-workers"),
            "status": {"readyReplicas": ready_workers},
        }
    for ordinal, is_ready in (ready or {}).items():
        answers[f"/api/v1/namespaces/apps/pods/test-orama-{ordinal}"] = {
            "kind": "Pod",
            "apiVersion": "v1",
            "metadata": {"name": f"test-orama-{ordinal}", "labels": {"helm.sh/chart": pods_chart}},
            "status": {"conditions": [{"type": "Ready", "status": str(is_ready)}]},
        }
    absent = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "NotFound", "code": 404}

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            answer = answers.get(self.path.split("?")[0])
            body = json.dumps(answer or absent).encode()
            self.send_response(200 if answer else 404)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        yield f"http://127.0.0.1:{server.server_address[1]}"
    finally:
        server.shutdown()
        server.server_close()
