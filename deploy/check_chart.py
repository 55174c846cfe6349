"""Renders the chart with several sets of values and checks the manifests.

Usage: check_chart.py HELM CHART. Standard library only: a temporary chart
converts the manifests to JSON with helm's own `fromYaml | toJson`.
"""

import base64
import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from fake_kubernetes import cluster_with

HELM, CHART = sys.argv[1:3]
CHECKS = 0
VERSION = re.search(r'^appVersion: "?([^"\n]+)', Path(CHART, "Chart.yaml").read_text(), re.M)[1]


def check(fact: bool, what: str) -> None:
    global CHECKS
    CHECKS += 1
    if not fact:
        sys.exit(f"error: chart: {what}")


def run(*args: str) -> subprocess.CompletedProcess:
    return subprocess.run([HELM, *args], capture_output=True, text=True, timeout=60)


def to_objects(text: str) -> list[dict]:
    with tempfile.TemporaryDirectory() as temp:
        root = Path(temp)
        (root / "templates").mkdir()
        (root / "Chart.yaml").write_text("apiVersion: v2\nname: json\nversion: 0.1.0\n")
        documents = [d for d in ("\n" + text).split("\n---\n") if d.strip()]
        for i, document in enumerate(documents):
            (root / f"d{i}.txt").write_text(document)
        (root / "templates/all.yaml").write_text(
            '{{- range $path, $_ := .Files.Glob "*.txt" }}\n'
            "---\n{{ $.Files.Get $path | fromYaml | toJson }}\n{{- end }}\n"
        )
        done = run("template", "json", temp)
        check(done.returncode == 0, f"the manifests are not valid YAML:\n{done.stderr}")
        # One line of JSON for each document.
        objects = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
    check(len(objects) == len(documents), f"{len(documents)} manifests, {len(objects)} of them readable")
    for item in objects:
        check("Error" not in item and "kind" in item, f"a manifest is not valid YAML: {item}")
    return objects


def asking(cluster: str | None, namespace: str = "apps") -> list[str]:
    server = ["--dry-run=server", "--disable-openapi-validation", "--kube-apiserver", cluster]
    return ["--namespace", namespace, *(server if cluster else [])]


def render(
    *sets: str,
    values: dict | None = None,
    release: str = "test",
    namespace: str = "apps",
    cluster: str | None = None,
) -> dict[str, dict]:
    """Returns the objects by `Kind/name`; `cluster` is the API server that `lookup` queries."""
    args = ["template", release, CHART, *asking(cluster, namespace)]
    for item in sets:
        args += ["--set", item]
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        json.dump(values or {}, file)
        file.flush()
        done = run(*args, "--values", file.name)
    check(done.returncode == 0, f"does not render with {sets} {values}:\n{done.stderr}")
    objects = to_objects(done.stdout)
    named = {f"{o['kind']}/{o['metadata']['name']}": o for o in objects}
    check(len(named) == len(objects), "two objects share a name")
    return named


def notes(*args: str) -> str:
    """Renders NOTES.txt as a manifest, because `helm template` does not print it."""
    with tempfile.TemporaryDirectory() as temp:
        shutil.copytree(CHART, temp, dirs_exist_ok=True)
        Path(temp, "templates/notes.yaml").write_text(
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: notes}\n"
            'data: {text: {{ include (print .Template.BasePath "/NOTES.txt") . | toJson }}}\n'
        )
        done = run("template", "test", temp, "--show-only", "templates/notes.yaml", *args)
    check(done.returncode == 0, f"the notes do not render:\n{done.stderr}")
    return done.stdout


def refused(*sets: str, saying: str, cluster: str | None = None) -> None:
    args = ["template", "test", CHART, *asking(cluster)]
    for item in sets:
        args += ["--set", item]
    done = run(*args)
    check(done.returncode != 0, f"accepts {sets}")
    check(saying in done.stderr, f"rejects {sets} without saying {saying!r}:\n{done.stderr}")


def container(objects: dict[str, dict], name: str) -> dict:
    containers = objects[f"StatefulSet/{name}"]["spec"]["template"]["spec"]["containers"]
    check(len(containers) == 1, "one container expected")
    return containers[0]


def env(objects: dict[str, dict], name: str) -> dict[str, str]:
    variables = container(objects, name)["env"]
    names = [v["name"] for v in variables]
    check(len(set(names)) == len(names), f"a variable is set twice: {names}")

    def value(variable: dict) -> str | None:
        source = variable.get("valueFrom", {}).get("configMapKeyRef")
        return objects[f"ConfigMap/{source['name']}"]["data"][source["key"]] if source else variable.get("value")

    return {v["name"]: value(v) for v in variables}


def defaults() -> None:
    name = "test-orama"
    objects = render()
    check(
        sorted(objects)
        == [
            f"ConfigMap/{name}-bootstrap",
            f"Pod/{name}-test",
            f"Role/{name}",
            f"RoleBinding/{name}",
            f"Secret/{name}-keys",
            f"Secret/{name}-metrics",
            f"Service/{name}",
            f"Service/{name}-headless",
            f"ServiceAccount/{name}",
            f"StatefulSet/{name}",
        ],
        f"other objects than expected: {sorted(objects)}",
    )
    secret = objects[f"Secret/{name}-keys"]
    key = base64.b64decode(base64.b64decode(secret["data"]["master-key"], validate=True), validate=True)
    check(len(key) == 32, f"the master key has {len(key)} bytes")
    token = base64.b64decode(secret["data"]["admin-token"], validate=True)
    check(len(token) >= 32 and token.isalnum(), "the admin token is weak")
    check(secret["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep", "an uninstall deletes the keys")
    again = render()[f"Secret/{name}-keys"]
    check(secret["data"] != again["data"], "the keys are not random")

    spec = objects[f"StatefulSet/{name}"]["spec"]
    pod = spec["template"]["spec"]
    one = container(objects, name)
    check(spec["replicas"] == 1, "not one replica")
    check(spec["serviceName"] == f"{name}-headless", "serviceName is not the headless service")
    check(one["image"] == f"orama:{VERSION}", f"image {one['image']}")
    check(one["args"] == ["node", "run"], f"args {one['args']}")
    for probe, path in [("startupProbe", "/livez"), ("livenessProbe", "/livez"), ("readinessProbe", "/readyz")]:
        check(one[probe]["httpGet"] == {"path": path, "port": "metrics"}, f"{probe} {one[probe]}")
    ports = {p["name"]: p["containerPort"] for p in one["ports"]}
    check(ports == {"http": 6001, "metrics": 9090, "mesh": 4001}, f"ports {ports}")
    check(pod["terminationGracePeriodSeconds"] == 3655, "the grace period is too short to move the data")
    check(pod["securityContext"]["runAsNonRoot"] is True and pod["securityContext"]["runAsUser"] > 0, "runs as root")
    check(
        one["securityContext"]
        == {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}},
        "the container's security context",
    )
    check(pod["enableServiceLinks"] is False, "service links put ORAMA_* variables into the pod")
    # A member may read only its StatefulSet.
    check(pod["automountServiceAccountToken"] is True, "no service account token is mounted")
    (rule,) = objects[f"Role/{name}"]["rules"]
    check((rule["resources"], rule["resourceNames"], rule["verbs"]) == (["statefulsets"], [name], ["get"]), f"{rule}")
    check(env(objects, name)["ORAMA_STATEFULSET"] == name, "the name of the StatefulSet")

    mounts = {m["name"]: m["mountPath"] for m in one["volumeMounts"]}
    variables = env(objects, name)
    check(variables["ORAMA_DATA_DIR"].startswith(mounts["data"] + "/"), "the data directory is not on the volume")
    volume = next(v for v in pod["volumes"] if v["name"] == "keys")
    check(volume["secret"]["secretName"] == f"{name}-keys", "the keys' volume names another secret")
    for variable, item in [("ORAMA_MASTER_KEY_FILE", "master-key"), ("ORAMA_ADMIN_TOKEN_FILE", "admin-token")]:
        check(variables[variable] == f"{mounts['keys']}/{item}", f"{variable} {variables[variable]}")
    check(variables["ORAMA_DRAIN_TIMEOUT"] == "30s", "the drain timeout")
    check(variables["ORAMA_DRAIN_DELAY"] == "15s", "the drain delay is not 15 s")
    # A single node bootstraps a one-member cluster that others can join.
    check(variables["ORAMA_CLUSTER_SECRET_FILE"] == f"{mounts['keys']}/cluster-secret", "the cluster secret's file")
    check({i["key"] for i in volume["secret"]["items"]} == set(secret["data"]), "keys that are not mounted")
    check(len(base64.b64decode(secret["data"]["cluster-secret"], validate=True)) >= 32, "the cluster secret is weak")
    check(variables["ORAMA_BOOTSTRAP_EXPECT"] == "1", "one node waits for others")
    check([c["metadata"]["name"] for c in spec["volumeClaimTemplates"]] == ["data"], "the volume claim")
    check(spec["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Retain", "an uninstall deletes the volume")

    labels = spec["template"]["metadata"]["labels"]
    selectors = [spec["selector"]["matchLabels"]]
    selectors += [objects[f"Service/{s}"]["spec"]["selector"] for s in (name, f"{name}-headless")]
    check(all(s.items() <= labels.items() for s in selectors), "a selector does not select the pods")
    check(objects[f"Service/{name}-headless"]["spec"]["clusterIP"] == "None", "the headless service has an address")
    service = objects[f"Service/{name}"]["spec"]
    check(service["ports"] == [{"name": "http", "port": 6001, "targetPort": "http", "protocol": "TCP"}], "the service")
    annotations = spec["template"]["metadata"]["annotations"]
    check(
        annotations
        == {"prometheus.io/scrape": "true", "prometheus.io/port": "9090", "prometheus.io/path": "/metrics"},
        f"annotations {annotations}",
    )


def choices() -> None:
    digest = "sha256:" + "0a" * 32
    objects = render(
        values={
            "secrets": {"existingSecret": "mine"},
            "image": {"repository": "registry.example/orama", "digest": digest},
            "drainTimeoutSeconds": 120,
            "drainDelaySeconds": 20,
            "baseDomain": "fn.example",
            "trustedProxies": ["10.244.0.0/16", "fd00::1"],
            "settings": {"max_running": 2000000, "http_threads": 4, "max_queue_wait": "1s"},
            "extraEnv": [{"name": "TZ", "value": "UTC"}],
            "metrics": {"scrape": False},
            "serviceAccount": {"create": False},
            "persistence": {"storageClass": "fast", "size": "50Gi"},
            "service": {"type": "NodePort", "port": 80},
            "nodeSelector": {"disk": "ssd"},
            "tolerations": [{"key": "k", "operator": "Exists"}],
            "affinity": {"nodeAffinity": {}},
            "podLabels": {"team": "x", "app.kubernetes.io/name": "other"},
            "imagePullSecrets": [{"name": "pull"}],
            "priorityClassName": "high",
        },
        release="orama",
    )
    # The release name already contains "orama". No Secret and no ServiceAccount are created.
    made = ["ConfigMap/orama-bootstrap", "Pod/orama-test", "Role/orama", "RoleBinding/orama"]
    made += ["Service/orama", "Service/orama-headless", "StatefulSet/orama"]
    check(sorted(objects) == made, f"{sorted(objects)}")
    spec = objects["StatefulSet/orama"]["spec"]
    pod = spec["template"]["spec"]
    check(pod["volumes"][0]["secret"]["secretName"] == "mine", "the existing secret is not used")
    check(container(objects, "orama")["image"] == f"registry.example/orama@{digest}", "the digest does not override the tag")
    check(pod["terminationGracePeriodSeconds"] == 3750, "the grace period does not follow the drain")
    check(pod["serviceAccountName"] == "default", "the service account")
    variables = env(objects, "orama")
    check(variables["ORAMA_MAX_RUNNING"] == "2000000", f"a large number is {variables['ORAMA_MAX_RUNNING']}")
    check(variables["ORAMA_HTTP_THREADS"] == "4" and variables["ORAMA_MAX_QUEUE_WAIT"] == "1s", "settings")
    check(variables["ORAMA_BASE_DOMAIN"] == "fn.example" and variables["TZ"] == "UTC", "variables")
    check(variables["ORAMA_TRUSTED_PROXIES"] == "10.244.0.0/16,fd00::1", "the trusted proxies")
    check(variables["ORAMA_DRAIN_TIMEOUT"] == "120s", "the drain timeout")
    check(not spec["template"]["metadata"].get("annotations"), "scrape annotations exist although disabled")
    claim = spec["volumeClaimTemplates"][0]["spec"]
    check(claim["storageClassName"] == "fast" and claim["resources"]["requests"]["storage"] == "50Gi", "the claim")
    check(objects["Service/orama"]["spec"]["ports"][0]["port"] == 80, "the service's port")
    check(pod["nodeSelector"] == {"disk": "ssd"} and pod["priorityClassName"] == "high", "scheduling")
    check(render("replicas=0")["StatefulSet/test-orama"]["spec"]["replicas"] == 0, "cannot be scaled to 0")


def strings_stay_strings() -> None:
    """Values that YAML would parse as numbers or booleans without quotes."""
    objects = render(
        values={
            "nameOverride": "1e3",
            "fullnameOverride": "0123",
            "secrets": {"existingSecret": "42"},
            "serviceAccount": {"name": "true"},
            "priorityClassName": "off",
            "persistence": {"storageClass": "1.10"},
            "image": {"tag": "1.10"},
            "log": "off",
            "extraEnv": [{"name": "ZIP", "value": "01234"}, {"name": "COUNTRY", "value": "NO"}],
            "nodeSelector": {"gpu": "false"},
            "podLabels": {"build": "007"},
        },
        release="007",
    )
    spec = objects["StatefulSet/0123"]["spec"]
    pod = spec["template"]["spec"]
    labels = spec["template"]["metadata"]["labels"]
    check(objects["ServiceAccount/true"]["metadata"]["name"] == "true", "a name is not a string")
    check(labels["app.kubernetes.io/name"] == "1e3" and labels["app.kubernetes.io/instance"] == "007", f"{labels}")
    check(labels["build"] == "007" and pod["nodeSelector"] == {"gpu": "false"}, "labels are not strings")
    check(pod["volumes"][0]["secret"]["secretName"] == "42", "the secret's name is not a string")
    check(pod["serviceAccountName"] == "true" and pod["priorityClassName"] == "off", "names in the pod are not strings")
    check(spec["volumeClaimTemplates"][0]["spec"]["storageClassName"] == "1.10", "the storage class is not a string")
    check(container(objects, "0123")["image"] == "orama:1.10", "the image's tag was read as a number")
    variables = env(objects, "0123")
    check((variables["ZIP"], variables["COUNTRY"], variables["ORAMA_LOG"]) == ("01234", "NO", "off"), "variables")


def three_nodes() -> None:
    objects = render("replicas=3")
    name = "test-orama"
    headless = objects[f"Service/{name}-headless"]["spec"]
    spec = objects[f"StatefulSet/{name}"]["spec"]
    pod = spec["template"]["spec"]
    labels = spec["template"]["metadata"]["labels"]
    variables = env(objects, name)
    check(spec["replicas"] == 3, "not three replicas")
    check(spec["podManagementPolicy"] == "Parallel", "ordered startup would deadlock the bootstrap")
    check(headless["publishNotReadyAddresses"] is True, "nodes cannot find each other before they are ready")
    mesh = [p for p in headless["ports"] if p["name"] == "mesh"]
    check(mesh == [{"name": "mesh", "port": 4001, "targetPort": "mesh", "protocol": "TCP"}], "the mesh's port")
    check(variables["ORAMA_JOIN"] == f"dns:{name}-headless.apps.svc.cluster.local:4001", variables["ORAMA_JOIN"])
    told = variables["ORAMA_MESH_ADVERTISE"]
    check(told == f"/dns/$(ORAMA_NODE_NAME).{name}-headless.apps.svc.cluster.local/tcp/4001", told)
    sourced = [v for v in pod["containers"][0]["env"] if "fieldRef" in v.get("valueFrom", {})]
    fields = {v["name"]: v["valueFrom"]["fieldRef"]["fieldPath"] for v in sourced}
    check(fields["ORAMA_ZONE"] == "metadata.labels['topology.kubernetes.io/zone']", "a node does not know its zone")
    check(fields["ORAMA_MACHINE"] == "spec.nodeName", "a node does not know its machine")
    order = list(variables)
    check(order.index("ORAMA_NODE_NAME") < order.index("ORAMA_MESH_ADVERTISE"), "the pod's name is not known yet")
    check(variables["ORAMA_BOOTSTRAP_EXPECT"] == "3", "the first start does not wait for all")
    check(variables["ORAMA_MESH_LISTEN"] == "/ip4/0.0.0.0/tcp/4001,/ip6/::/tcp/4001", "where the mesh listens")
    check((variables["ORAMA_HTTP_ADDR"], variables["ORAMA_METRICS_ADDR"]) == (":6001", ":9090"), "listens on only one IP family")
    check(variables["ORAMA_DATA_GROUPS"] == "4" and variables["ORAMA_REPLACE_AFTER"] == "5m", "the cluster's settings")
    budget = objects[f"PodDisruptionBudget/{name}"]["spec"]
    check(budget["maxUnavailable"] == 1, "more than one node may be drained at once")
    check(budget["selector"]["matchLabels"].items() <= labels.items(), "the budget does not select the pods")
    apart = pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"][0]["podAffinityTerm"]
    check(apart["topologyKey"] == "kubernetes.io/hostname", "pods are not spread over machines")
    check(apart["labelSelector"]["matchLabels"].items() <= labels.items(), "the affinity does not select the pods")

    # Scaling must not change the pod template, because that would restart the pods.
    fixed = [render(f"replicas={n}", "cluster.bootstrapExpect=3") for n in (3, 5)]
    templates = [o[f"StatefulSet/{name}"]["spec"]["template"] for o in fixed]
    check(templates[0] == templates[1], "scaling restarts the pods")
    check(env(fixed[1], name)["ORAMA_BOOTSTRAP_EXPECT"] == "3", "cluster.bootstrapExpect is ignored")
    other = render("replicas=5", "cluster.domain=k8s.example", "podDisruptionBudget.enabled=false")
    check(env(other, name)["ORAMA_JOIN"].endswith(".svc.k8s.example:4001"), "the cluster's domain")
    check(env(other, name)["ORAMA_BOOTSTRAP_EXPECT"] == "5", "five are expected")
    check(f"PodDisruptionBudget/{name}" not in other, "the budget cannot be turned off")

    alone = render("cluster.enabled=false")
    check(not [v for v in env(alone, name) if v in ("ORAMA_JOIN", "ORAMA_CLUSTER_SECRET_FILE")], "mesh settings exist although disabled")
    check(len(container(alone, name)["ports"]) == 2, "the mesh port exists although disabled")
    check("affinity" not in alone[f"StatefulSet/{name}"]["spec"]["template"]["spec"], "one node has an affinity")
    check(env(render("replicas=0"), name)["ORAMA_BOOTSTRAP_EXPECT"] == "1", "a stopped cluster")


def workers() -> None:
    name = "test-orama"
    check(not [o for o in render() if o.startswith(("Deployment", "Horizontal"))], "workers exist although disabled")
    objects = render("workers.enabled=true", "replicas=3", "workers.resources.requests.cpu=2")
    spec = objects[f"Deployment/{name}-workers"]["spec"]
    pod, labels = spec["template"]["spec"], spec["template"]["metadata"]["labels"]
    members = objects[f"StatefulSet/{name}"]["spec"]["template"]["metadata"]["labels"]
    one = pod["containers"][0]
    variables = {v["name"]: v.get("value") for v in one["env"]}
    check(one["args"] == ["node", "run", "--worker"], f"args {one['args']}")
    check(pod["automountServiceAccountToken"] is False, "a worker has a service account token")
    check(pod["terminationGracePeriodSeconds"] == 55, "a worker's grace period includes time to move data")
    check(variables["ORAMA_JOIN"] == env(objects, name)["ORAMA_JOIN"], "workers join another address than members")
    check("ORAMA_MESH_ADVERTISE" not in variables, "a worker advertises a DNS name that it does not have")
    check("ORAMA_CONSOLE_ADDR" not in env(objects, name), "the console is on by default")
    console = render("workers.enabled=true", "console.enabled=true")
    check(env(console, name)["ORAMA_CONSOLE_ADDR"] == "127.0.0.1:6100", "the console's address")
    check("ORAMA_CONSOLE_ADDR" not in str(console[f"Deployment/{name}-workers"]), "a worker serves the console")
    check("replicas" not in spec, "helm and the autoscaler set the number of workers")
    check(one["resources"] == {"requests": {"cpu": 2}}, f"{one['resources']}")
    check(next(v for v in pod["volumes"] if v["name"] == "data")["emptyDir"] == {}, "a worker has a volume")
    check(objects[f"Service/{name}"]["spec"]["selector"].items() <= labels.items(), "no client reaches a worker")
    own = spec["selector"]["matchLabels"].items()
    check(own <= labels.items() and not own <= members.items(), "the workers' selector")
    budget = objects[f"PodDisruptionBudget/{name}"]["spec"]["selector"]["matchExpressions"]
    check(budget[0]["operator"] == "NotIn" and labels[budget[0]["key"]] in budget[0]["values"], "workers in the budget")

    scaler = objects[f"HorizontalPodAutoscaler/{name}-workers"]["spec"]
    check(scaler["scaleTargetRef"]["name"] == f"{name}-workers", "another target")
    sources = [metric["containerResource"] for metric in scaler["metrics"]]
    measured = {(source["container"], source["name"]): source["target"]["averageUtilization"] for source in sources}
    check(measured == {(one["name"], "cpu"): 70}, f"{measured}")
    waiting = render("workers.enabled=true", "workers.autoscaling.waitingCalls=5")
    pods = waiting[f"HorizontalPodAutoscaler/{name}-workers"]["spec"]["metrics"][-1]["pods"]
    check((pods["metric"]["name"], pods["target"]["averageValue"]) == ("orama_invocations_queued", "5"), f"{pods}")
    sets = ["cpuPercent=0", "saturationPercent=70", "extraMetrics[0].type=External"]
    custom = render("workers.enabled=true", *(f"workers.autoscaling.{item}" for item in sets))
    saturation, extra = custom[f"HorizontalPodAutoscaler/{name}-workers"]["spec"]["metrics"]
    check(saturation["pods"]["target"]["averageValue"] == "700m" and extra == {"type": "External"}, f"{saturation}")
    external = render("workers.enabled=true", "workers.autoscaling.enabled=false", "workers.replicas=null")
    check("replicas" not in external[f"Deployment/{name}-workers"]["spec"], "helm resets another autoscaler's workers")
    fixed = render("workers.enabled=true", "workers.autoscaling.enabled=false", "workers.replicas=4")
    check(fixed[f"Deployment/{name}-workers"]["spec"]["replicas"] == 4, "the number of workers")
    check(f"HorizontalPodAutoscaler/{name}-workers" not in fixed, "the autoscaler cannot be turned off")
    refused("workers.enabled=true", "workers.autoscaling.cpuPercent=0", saying="has no metric")
    refused("workers.enabled=true", "cluster.enabled=false", saying="workers.enabled needs cluster.enabled")


def workers_only() -> None:
    name = "test-orama"
    base = ("replicas=3", "workers.enabled=true", "workers.autoscaling.enabled=false")
    only = (*base, "service.workersOnly=true")
    backup = ("backup.enabled=true", "backup.bucket=s3://b/p", "backup.existingSecret=keys")
    shared, objects = render(*base), render(*only, *backup)
    kinds = {"member": f"StatefulSet/{name}", "worker": f"Deployment/{name}-workers"}

    def selected(objects: dict[str, dict], service: str) -> set[str]:
        selector = objects[f"Service/{service}"]["spec"]["selector"].items()
        labels = {kind: objects[of]["spec"]["template"]["metadata"]["labels"] for kind, of in kinds.items()}
        return {kind for kind in kinds if selector <= labels[kind].items()}

    check(selected(shared, name) == selected(objects, f"{name}-headless") == set(kinds), "a Service has lost nodes")
    check(selected(objects, name) == {"worker"}, "clients reach the members")
    check(selected(objects, f"{name}-members") == {"member"}, "the members' Service")
    check(all(objects[of] == shared[of] for of in kinds.values()), "switching restarts the pods")
    job = objects[f"CronJob/{name}-backup"]["spec"]["jobTemplate"]["spec"]["template"]
    for pod in [job["spec"], objects[f"Pod/{name}-test"]["spec"]]:
        check(pod["containers"][0]["env"][0]["value"] == f"http://{name}-members:6001", "a job depends on workers")
    budget = objects[f"PodDisruptionBudget/{name}-workers"]["spec"]
    check((budget["minAvailable"], budget["selector"]["matchExpressions"][0]["operator"]) == ("50%", "In"), f"{budget}")
    check(not {f"Service/{name}-members", f"PodDisruptionBudget/{name}-workers"} & set(shared), "more objects")

    render(*only, "workers.replicas=null")
    render("workers.enabled=true", "service.workersOnly=true", "workers.autoscaling.minReplicas=2")
    refused("service.workersOnly=true", saying="needs workers.enabled")
    refused("workers.enabled=true", "service.workersOnly=true", saying="workers.autoscaling.minReplicas is 1")
    for count in (0, 1):
        refused(*only, f"workers.replicas={count}", saying=f"workers.replicas is {count}")
    selectors = [o[f"Service/{name}"]["spec"]["selector"] for o in (shared, objects)]
    with cluster_with({}, service_selector=selectors[0]) as cluster:
        refused(*only, saying="no worker is ready", cluster=cluster)
    with cluster_with({}, service_selector=selectors[0], ready_workers=1) as cluster:
        render(*only, cluster=cluster)
    # An upgrade that repairs the workers.
    with cluster_with({}, service_selector=selectors[1]) as cluster:
        render(*only, cluster=cluster)


def worker_requests() -> None:
    """Workers with their own resources get the members' CPU request only if an autoscaler may need it."""
    memory = {"requests": {"memory": "1Gi"}, "limits": {"memory": "2Gi"}}
    with_cpu = {**memory, "requests": {"cpu": 4, "memory": "1Gi"}}

    def rendered(workers: dict, members_cpu: int | None = 4) -> dict:
        values = {
            "resources": {"requests": {"cpu": members_cpu}},
            "workers": {"enabled": True, "resources": memory, **workers},
        }
        pod = render(values=values)["Deployment/test-orama-workers"]["spec"]["template"]["spec"]
        return pod["containers"][0]["resources"]

    def only(**metrics) -> dict:
        return {"autoscaling": {"cpuPercent": 0, **metrics}}

    def resource(name: str, target: dict, container: str | None = None) -> dict:
        source = {"name": name, "target": target}
        if container:
            metric = {"type": "ContainerResource", "containerResource": {**source, "container": container}}
        else:
            metric = {"type": "Resource", "resource": source}
        return only(extraMetrics=[{"type": "External"}, metric])

    utilization = {"type": "Utilization", "averageUtilization": 60}
    off = {"autoscaling": {"enabled": False}}
    for workers, expected in [
        ({}, with_cpu),
        ({**off, "replicas": 6}, memory),
        ({**off, "replicas": 0}, memory),
        ({**off, "replicas": None}, with_cpu),
        (only(memoryPercent=80, waitingCalls=5, saturationPercent=70), memory),
        (resource("cpu", utilization), with_cpu),
        (resource("cpu", utilization, container="orama"), with_cpu),
        (resource("cpu", utilization, container="sidecar"), memory),
        (resource("cpu", {"type": "AverageValue", "averageValue": "500m"}), memory),
        (resource("memory", utilization), memory),
    ]:
        resources = rendered(workers)
        check(resources == expected, f"workers with {workers} have {resources}")
    for own in [{"limits": {"cpu": "200m"}}, {"requests": {"cpu": 0}}]:
        resources = rendered({**off, "replicas": None, "resources": own})
        check(resources == own, f"the workers' {own} became {resources}")
    check(rendered({}, members_cpu=None)["requests"]["cpu"] == "500m", "the autoscaler has no CPU request")


def ordinary_values() -> None:
    def worker(*sets: str) -> dict:
        return render("workers.enabled=true", *sets)["Deployment/test-orama-workers"]["spec"]["template"]["spec"]

    check(worker("affinity.of=members")["affinity"] == {"of": "members"}, "workers do not inherit the affinity")
    check(worker("affinity.a=1", "workers.affinity.b=2")["affinity"] == {"b": 2}, "workers keep the members' affinity")
    objects = render("enabled=true", "service.type=LoadBalancer", "service.externalTrafficPolicy=Local")
    check(objects["Service/test-orama"]["spec"]["externalTrafficPolicy"] == "Local", "the traffic policy")
    test = objects["Pod/test-orama-test"]["spec"]
    for step in test["initContainers"] + test["containers"]:
        named = [set(step["resources"][kind]) for kind in ("requests", "limits")]
        check(named == [{"cpu", "memory"}] * 2, "a ResourceQuota would forbid the test")


def open_telemetry() -> None:
    check(not [v for v in env(render(), "test-orama") if v.startswith("OTEL_")], "telemetry is on by default")
    sets = ["endpoint=http://c:4318", "existingSecret=otlp", "logs=false", "sampleRatio=0.01"]
    objects = render("workers.enabled=true", *(f"openTelemetry.{item}" for item in sets))
    for name in ["StatefulSet/test-orama", "Deployment/test-orama-workers"]:
        variables = objects[name]["spec"]["template"]["spec"]["containers"][0]["env"]
        found = {v["name"]: v.get("value") or v["valueFrom"] for v in variables if v["name"].startswith("OTEL_")}
        expected = {
            "OTEL_EXPORTER_OTLP_ENDPOINT": "http://c:4318",
            "OTEL_EXPORTER_OTLP_HEADERS": {"secretKeyRef": {"name": "otlp", "key": "headers"}},
            "OTEL_TRACES_EXPORTER": "otlp",
            "OTEL_LOGS_EXPORTER": "none",
            "OTEL_TRACES_SAMPLER": "traceidratio",
            "OTEL_TRACES_SAMPLER_ARG": "0.01",
        }
        check(found == expected, f"{name}: {found}")
    refused("openTelemetry.endpoint=c:4317", saying="endpoint")
    refused("openTelemetry.sampleRatio=1.5", saying="sampleRatio")


def egress_proxy() -> None:
    sets = ["url=http://proxy:3128", "existingSecret=proxy", "noProxy={svc,10.0.0.0/8}"]
    objects = render("workers.enabled=true", *(f"egressProxy.{item}" for item in sets))
    for name in ["StatefulSet/test-orama", "Deployment/test-orama-workers"]:
        variables = objects[name]["spec"]["template"]["spec"]["containers"][0]["env"]
        found = {v["name"]: v.get("value") or v["valueFrom"] for v in variables if "PROXY" in v["name"]}
        expected = {
            "ORAMA_EGRESS_PROXY": "http://proxy:3128",
            "ORAMA_EGRESS_PROXY_AUTH": {"secretKeyRef": {"name": "proxy", "key": "auth"}},
            "ORAMA_EGRESS_NO_PROXY": "svc,10.0.0.0/8",
        }
        check(found == expected, f"{name}: {found}")
    refused("egressProxy.url=http://node:secret@proxy:3128", saying="url")


def extras() -> None:
    """Optional objects, and settings that depend on the Kubernetes cluster."""
    name = "test-orama"
    switches = ("metrics.podMonitor", "metrics.rules", "metrics.dashboards", "networkPolicy")
    objects = render(
        *(f"{switch}.enabled=true" for switch in switches),
        values={
            "metrics": {"rules": {"labels": {"release": "prometheus"}, "docsUrl": "https://docs.example/"}},
            "service": {"ipFamilyPolicy": "PreferDualStack"},
            "extraVolumes": [{"name": "more", "emptyDir": {}}],
            "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
            "extraContainers": [{"name": "beside", "image": "other"}],
        },
    )
    rule = objects[f"PrometheusRule/{name}"]
    alerts = [alert for group in rule["spec"]["groups"] for alert in group["rules"]]
    for alert in alerts:
        groupings = re.findall(r"\b(?:sum|max|min|count)(?: by \(([^)]*)\) )?\(", alert["expr"])
        check(all("cluster_id" in by or "instance" in by for by in groupings), f"mixes clusters: {alert['expr']}")
    check(len(alerts) > 20 and "$value" in json.dumps(alerts), "the alerts are not those of the file")
    links = [alert["annotations"]["runbook_url"] for alert in alerts if "alert" in alert]
    check(all(re.match(r"https://docs\.example/(operations|guides|reference)/", link) for link in links), f"{links}")
    labelled = render("metrics.rules.enabled=true", values={"metrics": {"rules": {"alertLabels": {"team": "007, {x}"}}}})
    for item in (it for group in labelled[f"PrometheusRule/{name}"]["spec"]["groups"] for it in group["rules"]):
        expected = "007, {x}" if "alert" in item else None
        check(item.get("labels", {}).get("team") == expected, f"the labels of {item}")
    for label in ("severity", "tenant"):
        refused("metrics.rules.enabled=true", f"metrics.rules.alertLabels.{label}=x", saying=f"cannot set {label}")
    (scraped,) = objects[f"PodMonitor/{name}"]["spec"]["podMetricsEndpoints"]
    check(scraped["honorLabels"], "the pod's namespace replaces the tenant's")
    check(rule["metadata"]["labels"]["release"] == "prometheus", "the operator's label")
    boards = [o for o in objects.values() if o["kind"] == "ConfigMap" and "expect" not in o["data"]]
    files = {file for board in boards for file in board["data"]}
    check(files == {f"orama-{path.name}" for path in Path("deploy/grafana").glob("*.json")}, f"dashboards {files}")
    check(all(json.loads(text)["panels"] for board in boards for text in board["data"].values()), "no dashboard")
    check(boards[0]["metadata"]["labels"]["grafana_dashboard"] == "1", "Grafana does not find them")
    ingress = {rule["ports"][0]["port"]: rule.get("from") for rule in objects[f"NetworkPolicy/{name}"]["spec"]["ingress"]}
    check(set(ingress) == {"http", "metrics", "mesh"} and ingress["http"] is None, f"{ingress}")
    pod = objects[f"StatefulSet/{name}"]["spec"]["template"]
    (only,) = ingress["mesh"]
    check(only["podSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items(), "nodes do not reach each other")
    check([c["name"] for c in pod["spec"]["containers"]] == ["orama", "beside"], "the extra container")
    check({"more", "keys"} <= {v["name"] for v in pod["spec"]["volumes"]}, "the extra volume")
    check(pod["spec"]["containers"][0]["volumeMounts"][-1]["mountPath"] == "/more", "the extra volume is not mounted")
    (zones,) = pod["spec"]["topologySpreadConstraints"]
    check(zones["topologyKey"] == "topology.kubernetes.io/zone", "pods are not spread over zones")
    families = {objects[f"Service/{s}"]["spec"].get("ipFamilyPolicy") for s in (name, f"{name}-headless")}
    check(families == {"PreferDualStack"}, f"{families}")


def ingress_and_route() -> None:
    name = "test-orama"
    values = {
        "baseDomain": "fn.example",
        "service": {"port": 80},
        "ingress": {"enabled": True, "hosts": ["api.example"], "tls": [{"secretName": "tls"}]},
        "httpRoute": {"enabled": True, "hosts": ["api.example"], "parentRefs": [{"name": "gateway"}]},
    }
    objects = render(values=values)
    (port,) = objects[f"Service/{name}"]["spec"]["ports"]
    rules, route = objects[f"Ingress/{name}"]["spec"]["rules"], objects[f"HTTPRoute/{name}"]["spec"]
    check([rule["host"] for rule in rules] == route["hostnames"] == ["api.example", "*.fn.example"], "the hosts")
    backend = rules[1]["http"]["paths"][0]["backend"]["service"]
    check(backend == {"name": name, "port": {"name": port["name"]}}, f"{backend}")
    # Argo CD reports every default that the API server fills in.
    service = {"group": "", "kind": "Service", "name": name, "port": port["port"], "weight": 1}
    check(route["rules"][0]["backendRefs"] == [service], f"{route}")
    check(route["rules"][0]["matches"] == [{"path": {"type": "PathPrefix", "value": "/"}}], f"{route}")
    gateway = {"group": "gateway.networking.k8s.io", "kind": "Gateway", "name": "gateway"}
    check(route["parentRefs"] == [gateway], f"{route}")
    mesh = [{"group": "", "kind": "Service", "name": "mesh", "port": 80}]
    own = render(values={"httpRoute": {"enabled": True, "parentRefs": mesh}})[f"HTTPRoute/{name}"]["spec"]
    check(own["parentRefs"] == mesh, f"{own}")
    check(port["appProtocol"] == "kubernetes.io/ws", "a Gateway may reject WebSockets")
    check(route["rules"][0]["timeouts"] == {"request": "0s"}, "the Gateway's own timeout applies")

    gke = render("gke.enabled=true", "service.annotations.mine=kept", values=values)
    check("timeouts" not in gke[f"HTTPRoute/{name}"]["spec"]["rules"][0], "GKE rejects the route")
    annotations = gke[f"Service/{name}"]["metadata"]["annotations"]
    backend = gke[f"BackendConfig/{json.loads(annotations['cloud.google.com/backend-config'])['default']}"]["spec"]
    health, policy = gke[f"HealthCheckPolicy/{name}"]["spec"], gke[f"GCPBackendPolicy/{name}"]["spec"]
    paths = backend["healthCheck"]["requestPath"], health["default"]["config"]["httpHealthCheck"]["requestPath"]
    check(set(paths) == {"/v1/health"} and annotations["mine"] == "kept", f"{paths} {annotations}")
    check(backend["timeoutSec"] == policy["default"]["timeoutSec"] == 3600, "GKE ends requests after 30 s")
    check(health["targetRef"] == policy["targetRef"] == {"group": "", "kind": "Service", "name": name}, f"{health}")
    times = env(gke, name)["ORAMA_KEEP_ALIVE_TIMEOUT"], env(gke, name)["ORAMA_DRAIN_DELAY"]
    check(times == ("620s", "40s"), f"{times}")
    refused("ingress.enabled=true", saying="ingress.hosts")
    refused("httpRoute.enabled=true", saying="parentRefs")


def blocked_admin_api() -> None:
    name = "test-orama"
    sets = ["ingress.enabled=true", "ingress.hosts={a.example}", "ingress.blockAdminApi=true", "networkPolicy.enabled=true"]
    objects = render(*sets, "httpRoute.enabled=true", "httpRoute.parentRefs[0].name=g", "httpRoute.blockAdminApi=true")
    _, public = objects[f"Service/{name}"]["spec"]["ports"]
    (path,) = objects[f"Ingress/{name}"]["spec"]["rules"][0]["http"]["paths"]
    check(path["backend"]["service"]["port"]["name"] == public["name"], "the Ingress serves the admin API")
    (backend,) = objects[f"HTTPRoute/{name}"]["spec"]["rules"][0]["backendRefs"]
    check(backend["port"] == public["port"], "the HTTPRoute serves the admin API")
    ports = {port["name"]: port["containerPort"] for port in container(objects, name)["ports"]}
    check(env(objects, name)["ORAMA_PUBLIC_ADDR"] == f":{ports[public['targetPort']]}", "nothing listens on the port")
    allowed = objects[f"NetworkPolicy/{name}"]["spec"]["ingress"][0]["ports"]
    check({"port": public["targetPort"]} in allowed, "the network policy closes the port")
    check(objects[f"Pod/{name}-test"] == render()[f"Pod/{name}-test"], "the test has lost the admin API")
    check(container(objects, name) == container(render("service.publicPort=6002"), name), "the second step restarts pods")
    refused(*sets, "tls.existingSecret=tls", "tls.apiUrl=https://a.example", saying="need the admin API")


def tls() -> None:
    name, secret = "test-orama", "tls.existingSecret=cert"
    check("ORAMA_TLS_CERT" not in env(render(), name), "TLS is on by default")
    backup = ("backup.enabled=true", "backup.bucket=s3://b/p", "backup.existingSecret=keys")
    objects = render(secret, "workers.enabled=true", *backup)

    def mounted(pod: dict, variable: str) -> dict:
        """The Secret at the path in a variable."""
        main = pod["containers"][0]
        path = next(v["value"] for v in main["env"] if v["name"] == variable)
        volume = next(m["name"] for m in main["volumeMounts"] if path.startswith(m["mountPath"]))
        return next(v["secret"] for v in pod["volumes"] if v["name"] == volume)

    for nodes in [f"StatefulSet/{name}", f"Deployment/{name}-workers"]:
        check(mounted(objects[nodes]["spec"]["template"]["spec"], "ORAMA_TLS_KEY")["secretName"] == "cert", nodes)
    job = objects[f"CronJob/{name}-backup"]["spec"]["jobTemplate"]["spec"]["template"]
    for pod in [job["spec"], objects[f"Pod/{name}-test"]["spec"]]:
        check([item["key"] for item in mounted(pod, "SSL_CERT_DIR")["items"]] == ["ca.crt"], "a command gets the key")
        check("http://" not in json.dumps(pod), "a command uses plain HTTP")
    test = render(secret, "tls.apiUrl=https://api.example")[f"Pod/{name}-test"]["spec"]["containers"][0]
    check((test["args"], test["env"][0]["value"]) == (["cluster", "check"], "https://api.example"), f"{test}")
    refused(secret, "gke.enabled=true", saying="cannot be combined")


def commands() -> None:
    """The pods that run the CLI: the Helm test, backups and the restore."""
    name = "test-orama"

    def steps(objects: dict[str, dict], pod: dict) -> list[str]:
        selector = objects[f"Service/{name}"]["spec"]["selector"]
        check(not selector.items() <= pod["metadata"]["labels"].items(), "clients are sent to a command's pod")
        return [" ".join(one["args"]) for one in pod["spec"]["initContainers"] + pod["spec"]["containers"]]

    objects = render()
    each = f"http://{{name}}.{name}-headless.apps.svc.cluster.local:6001"
    found = steps(objects, objects[f"Pod/{name}-test"])
    check(found == ["cluster status --wait", f"cluster check --through {each}"], f"{found}")

    bucket = ("backup.bucket=s3://b/p", "backup.existingSecret=keys")
    objects = render(*bucket, "backup.enabled=true", "metrics.rules.enabled=true", "backup.alertAfterHours=2")
    job = objects[f"CronJob/{name}-backup"]["spec"]
    found = steps(objects, job["jobTemplate"]["spec"]["template"])
    check(found == ["backup s3://b/p --keep 14"], f"{found}")
    daily = render(*bucket, "backup.enabled=true", "backup.keepDaily=7")[f"CronJob/{name}-backup"]["spec"]
    found = steps(objects, daily["jobTemplate"]["spec"]["template"])
    check(found == ["backup s3://b/p --keep 14 --keep-daily 7"], f"{found}")
    check(job["concurrencyPolicy"] == "Forbid", "backup jobs may overlap")
    groups = objects[f"PrometheusRule/{name}"]["spec"]["groups"]
    alerts = {rule.get("alert"): rule for group in groups for rule in group["rules"]}
    check(alerts["OramaBackupOld"]["expr"].endswith("> 2 * 3600"), "the alert's age is not that of the values")
    check(alerts["OramaBackupMissing"]["for"] == "2h", "no alert fires when no backup ever succeeds")

    objects = render("backup.existingClaim=disk", bucket[1], "restore.enabled=true", "restore.from=x")
    job = objects[f"Job/{name}-restore"]
    found = steps(objects, job["spec"]["template"])
    check(found == ["cluster status --wait=30m", "restore /backup/orama --from x"], f"{found}")
    check(job["metadata"]["annotations"]["helm.sh/hook"] == "post-install", "an upgrade restores")
    check(job["spec"]["template"]["spec"]["volumes"][1]["persistentVolumeClaim"]["claimName"] == "disk", "the volume")
    check(job["metadata"]["annotations"]["argocd.argoproj.io/hook-delete-policy"] == "HookFailed", "each sync restores")
    check("serviceAccountName" not in job["spec"]["template"]["spec"], "not the namespace's ServiceAccount")

    more = {
        "serviceAccount": {"create": True, "annotations": {"role": "backup"}},
        "podAnnotations": {"sidecar": "false"},
        "podLabels": {"identity": "true"},
        "extraEnv": [{"name": "AWS_CA_BUNDLE", "value": "/ca/ca.crt"}],
        "extraVolumes": [{"name": "ca", "configMap": {"name": "ca"}}],
        "extraVolumeMounts": [{"name": "ca", "mountPath": "/ca"}],
    }
    for kind, job in [("CronJob", "backup"), ("Job", "restore")]:
        objects = render(*bucket, f"{job}.enabled=true", values={"backup": more})
        spec = objects[f"{kind}/{name}-{job}"]["spec"]
        spec = spec["jobTemplate"]["spec"] if kind == "CronJob" else spec
        rule = spec["podFailurePolicy"]["rules"][0]
        check((rule["action"], rule["onExitCodes"]["values"]) == ("FailJob", [9]), f"a partial {job} is repeated")
        template = spec["template"]
        metadata, pod = template["metadata"], template["spec"]
        account = objects[f"ServiceAccount/{pod['serviceAccountName']}"]["metadata"]
        check(account["annotations"] == {"role": "backup"}, f"{job}: {account}")
        check(metadata["annotations"] == more["podAnnotations"] and metadata["labels"]["identity"] == "true", job)
        check(more["extraVolumes"][0] in pod["volumes"], f"{job}: the extra volume")
        for one in pod["initContainers"] + pod["containers"]:
            check(more["extraEnv"][0] in one["env"] and more["extraVolumeMounts"][0] in one["volumeMounts"], f"{one}")
    objects = render(*bucket, "restore.enabled=true", "backup.serviceAccount.name=mine")
    account = objects[f"Job/{name}-restore"]["spec"]["template"]["spec"]["serviceAccountName"]
    check(account == "mine" and "ServiceAccount/mine" not in objects, "an existing ServiceAccount")

    def token_sources(pod: dict) -> set[tuple[str, str]]:
        variables = [v for one in pod["initContainers"] + pod["containers"] for v in one["env"]]
        sources = [v["valueFrom"]["secretKeyRef"] for v in variables if v["name"] == "ORAMA_ADMIN_TOKEN"]
        return {(source["name"], source["key"]) for source in sources}

    admin = {(f"{name}-keys", "admin-token")}
    for secret, expected in [("", admin), ("nightly", {("nightly", "ORAMA_ADMIN_TOKEN")})]:
        objects = render(*bucket, "backup.enabled=true", f"backup.tokenSecret={secret}")
        pod = objects[f"CronJob/{name}-backup"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
        check(token_sources(pod) == expected, f"the backup's token: {token_sources(pod)}")
        check(token_sources(objects[f"Pod/{name}-test"]["spec"]) == admin, "the Helm test's token")
    objects = render(*bucket, "restore.enabled=true", "restore.newKeys=true", "backup.tokenSecret=nightly")
    template = objects[f"Job/{name}-restore"]["spec"]["template"]
    check(token_sources(template["spec"]) == admin, "a restore uses an operator that the new cluster lacks")
    check(steps(objects, template)[-1] == "restore s3://b/p --new-keys", "a drill keeps the original keys")

    refused("backup.enabled=true", bucket[1], saying="exactly one location")
    refused("backup.enabled=true", *bucket, "backup.existingClaim=disk", saying="exactly one location")
    refused("restore.enabled=true", bucket[0], saying="ORAMA_BACKUP_KEY")
    refused("restore.enabled=true", "backup.enabled=true", *bucket, saying="Restore first")


def refusals() -> None:
    refused("image.repository=registry.example/orama:1", saying="Put the tag in image.tag")
    render("image.repository=registry.example:5000/orama", "settings.cache_memory=2GiB", "resources=null")
    for size in ("persistence.size", "resources.limits.memory", "workers.resources.requests.memory"):
        refused(f"{size}=2GB", saying=f'{size} is "2GB": use a Kubernetes quantity')
    refused("settings.database_max_bytes=2GB", saying="such as 2GiB")
    refused("replicas=3", "cluster.enabled=false", saying="replicas: 3 needs cluster.enabled")
    refused("cluster.replaceAfter=soon", saying="replaceAfter")
    refused("cluster.secret=x", saying="secret")
    refused("settings.join=x", saying="join")
    refused("replicas=-1", saying="replicas")
    refused("replica=1", saying="replica")
    refused("image.digest=latest", saying="digest")
    refused("settings.master_key=x", saying="master_key")
    refused("settings.MaxRunning=5", saying="max_running")
    refused("settings.max_runing=5", saying="max_running")
    refused("drainTimeoutSeconds=0", saying="drainTimeoutSeconds")
    refused("drainDelaySeconds=-1", saying="drainDelaySeconds")
    refused("persistence.accessModes={ReadWriteMany}", saying="accessModes")
    refused("secrets.masterKey=x", saying="masterKey")
    # helm parses these as numbers before a template sees them: 01234 becomes 668.
    refused("image.tag=110", saying="tag")
    refused("extraEnv[0].name=ZIP", "extraEnv[0].value=1234", saying="value")


def keys_are_kept() -> None:
    text = lambda value: base64.b64encode(value.encode()).decode()
    there = {"master-key": text("old:AAAA"), "admin-token": text("the-token-of-the-first-install")}
    there["cluster-secret"] = text("the-secret-of-the-first-install")
    with cluster_with(there) as cluster:
        check("Secret/test-orama-keys" not in render(cluster=cluster), "a revision holds the keys")
    for name in ("keys", "metrics"):
        annotations = render()[f"Secret/test-orama-{name}"]["metadata"]["annotations"]
        check("helm.sh/hook" in annotations and "helm.sh/hook-delete-policy" in annotations, f"{name}: {annotations}")
    with cluster_with(there, ready={0: True}, pods_chart="orama-0.3.23") as cluster:
        kept = render(cluster=cluster)["Secret/test-orama-keys"]
    check(kept["data"] == there, f"the upgrade from 0.3 replaces the keys: {kept}")
    check("helm.sh/hook" not in kept["metadata"]["annotations"], "Helm 3 cannot roll the upgrade from 0.3 back")
    with cluster_with({"master-key": there["master-key"]}) as cluster:
        data = render(cluster=cluster)["Secret/test-orama-keys"]["data"]
    check(data["master-key"] == there["master-key"] and data["admin-token"], "an upgrade replaces the master key")


def the_pod_monitor_has_the_metrics_token() -> None:
    for sets, name in [((), "test-orama-metrics"), (("secrets.existingSecret=a", "metrics.existingSecret=b"), "b")]:
        objects = render("metrics.podMonitor.enabled=true", *sets)
        (endpoint,) = objects["PodMonitor/test-orama"]["spec"]["podMetricsEndpoints"]
        source = {"name": name, "key": "token"}
        check(endpoint["authorization"] == {"credentials": source}, f"{endpoint}")
        variable = {"name": "ORAMA_METRICS_TOKEN", "valueFrom": {"secretKeyRef": source}}
        check(variable in container(objects, "test-orama")["env"], "the nodes lack the metrics token")


def fixed(objects: dict[str, dict]) -> dict:
    """The immutable fields of the StatefulSet."""
    free = {
        "replicas",
        "ordinals",
        "template",
        "updateStrategy",
        "persistentVolumeClaimRetentionPolicy",
        "minReadySeconds",
    }
    return {field: value for field, value in objects["StatefulSet/test-orama"]["spec"].items() if field not in free}


def upgrades() -> None:
    labels = {"app.kubernetes.io/name": "orama", "app.kubernetes.io/instance": "test"}
    claim = {
        # Earlier releases left these two to the API server.
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "data", "labels": labels},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}},
    }
    # The values that earlier releases installed. Changing any of them breaks `helm upgrade`.
    released = {
        "serviceName": "test-orama-headless",
        "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": labels},
        "volumeClaimTemplates": [claim],
    }
    check(fixed(render()) == released, f"the API server would reject an upgrade: {fixed(render())}")
    changed = render("replicas=3", "image.tag=next", "settings.http_threads=3", "cluster.dataGroups=8", "service.port=80")
    check(fixed(changed) == released, "the API server would reject changed settings")

    with cluster_with({}, claims=[claim]) as cluster:
        render("persistence.size=10240Mi", cluster=cluster)
        says = "kubectl -n apps delete statefulset test-orama --cascade=orphan"
        refused("persistence.size=20Gi", saying=says, cluster=cluster)
    # After the StatefulSet is deleted, the upgrade recreates it with the new size.
    with cluster_with({}) as cluster:
        claims = fixed(render("persistence.size=20Gi", cluster=cluster))["volumeClaimTemplates"]
    check(claims[0]["spec"]["resources"]["requests"]["storage"] == "20Gi", "new pods get the old size")


def scaling() -> None:
    """Scaling up restarts no pod. Scaling down moves the data, unless the members are stopped."""
    # Without `lookup`, as under Argo CD.
    templates = [render(f"replicas={n}")["StatefulSet/test-orama"]["spec"]["template"] for n in (1, 5)]
    check(templates[0] == templates[1], "scaling restarts the pods")

    says = "Start all of them (replicas=5)"
    with cluster_with({}, claims=[], replicas=5) as cluster:
        for allowed in ("replicas=1", "replicas=4", "replicas=9"):
            render(allowed, cluster=cluster)
        stopped = render("replicas=0", cluster=cluster)["StatefulSet/test-orama"]["metadata"]["annotations"]
    # Stopped members still hold their data.
    with cluster_with({}, claims=[], replicas=0, annotations=stopped) as cluster:
        refused("replicas=3", saying=says, cluster=cluster)
        render("replicas=3", "cluster.shrinkAtOnce=true", cluster=cluster)
        again = render("replicas=0", cluster=cluster)["StatefulSet/test-orama"]["metadata"]["annotations"]
        started = render("replicas=4", cluster=cluster)["StatefulSet/test-orama"]["metadata"]
    check(again == stopped and "orama/stopped-nodes" not in started["annotations"], f"{again} {started}")
    told = render("replicas=0", "cluster.stoppedMembers=5")["StatefulSet/test-orama"]["metadata"]["annotations"]
    check(told == stopped, f"without `lookup`, the stopped members are recorded as {told}")


def degraded() -> None:
    """A rolling update must not stop a member while another one is down."""
    installed = render("replicas=3")["StatefulSet/test-orama"]["metadata"]["annotations"]

    def with_pods(ready: dict[int, bool]):
        return cluster_with({}, claims=[], replicas=3, annotations=installed, ready=ready)

    change = ("replicas=3", "log=debug")
    with with_pods({0: False, 1: True, 2: True}) as cluster:
        refused(*change, saying="test-orama-0 is not ready", cluster=cluster)
        render(*change, "cluster.upgradeWhileDegraded=true", cluster=cluster)
        render("replicas=4", cluster=cluster)
    with with_pods({0: True, 2: True}) as cluster:
        refused(*change, saying="test-orama-1 is not ready", cluster=cluster)
    # A healthy cluster, an upgrade that is stuck at its first pod, and a cluster that never started.
    for ready in [(True, True, True), (True, True, False), (False, False, False)]:
        with with_pods(dict(enumerate(ready))) as cluster:
            render(*change, cluster=cluster)
            text = notes("--is-upgrade", "--set=replicas=3", *asking(cluster))
            check(("delete pod test-orama-0 test-orama-1 test-orama-2" in text) != any(ready), f"{ready}: {text}")
    check("is not published" in notes() and "delete pod" not in notes(), "the notes of an installation")
    check("WARNING" not in notes("--set=image.repository=registry.example/orama"), "a warning about the user's image")

    objects = render("replicas=3", "admissionPolicy.enabled=true")
    pod = objects["StatefulSet/test-orama"]["spec"]["template"]
    check(pod == render("replicas=3")["StatefulSet/test-orama"]["spec"]["template"], "the policies restart the pods")
    for name in ("test-orama.apps.stopped", "test-orama.apps.rollout"):
        binding = objects[f"ValidatingAdmissionPolicyBinding/{name}"]["spec"]
        policy = objects[f"ValidatingAdmissionPolicy/{binding['policyName']}"]["spec"]
        namespaces = policy["matchConstraints"]["namespaceSelector"]["matchLabels"]
        check(namespaces == {"kubernetes.io/metadata.name": "apps"}, f"{name} applies to other namespaces")
    members = objects["PodDisruptionBudget/test-orama"]["spec"]["selector"]
    check(binding["paramRef"]["selector"] == policy["matchConstraints"]["objectSelector"] == members, "other pods")


def page() -> None:
    """The commands and values in docs/operations/kubernetes.md match the chart's manifests."""
    text = Path("docs/operations/kubernetes.md").read_text()
    blocks = {kind: re.findall(rf"```{kind}[^\n]*\n(.*?)```", text, re.S) for kind in ("bash", "yaml")}
    commands = "".join(blocks["bash"]).replace("\\\n", "")
    values = to_objects("kind: Values\n" + re.search(r"<<'END'\n(.*?)END\n", commands, re.S)[1])[0]
    del values["kind"]
    objects = render(values=values, release="orama", namespace="orama")
    installs = re.findall(r"^helm upgrade .*", commands, re.M)
    check(len(installs) == 2, f"{installs}")
    known = run("upgrade", "--help").stdout
    for line in installs:
        check(all(flag in known for flag in re.findall(r"--[a-z-]+", line)), f"a flag that helm lacks: {line}")
        check(line.startswith("helm upgrade --install orama charts/orama --namespace orama "), line)

    spec = objects["StatefulSet/orama"]["spec"]
    claims = [f"pvc data-orama-{n}" for n in range(spec["replicas"])]
    check(claims[0] == f"pvc {spec['volumeClaimTemplates'][0]['metadata']['name']}-orama-0", "names of claims")
    there = {f"{o['kind'].lower()}/{o['metadata']['name']}" for o in objects.values()}
    there |= {name.replace("/", " ") for name in there} | set(claims)
    named = re.findall(r"\b(?:statefulset|service|secret|pvc)[ /](?!generic)[a-z][a-z0-9-]+", commands)
    check(len(named) > 5 and set(named) <= there, f"not there: {set(named) - there} of {named}")
    keys = set(re.findall(r"\.data\.([a-z-]+)", commands)), set(re.findall(r"--from-literal=([a-z-]+)=", commands))
    check(keys[0] < keys[1] == set(objects["Secret/orama-keys"]["data"]), f"keys {keys}")
    check("service/orama 6001:6001" in commands and container(objects, "orama"), "the port")
    check(objects["Service/orama"]["spec"]["ports"][0]["port"] == 6001, "the service's port")
    labels = spec["template"]["metadata"]["labels"]
    label, value = re.search(r"-l (\S+)=(\S+)", commands).groups()
    check(spec["volumeClaimTemplates"][0]["metadata"]["labels"][label] == value, "the claims' label")

    made = ["ValidatingAdmissionPolicy/orama.orama.rollout", "HorizontalPodAutoscaler/orama-workers"]
    made += ["Service/orama-members", "PodMonitor/orama"]
    made += ["Ingress/orama", "HealthCheckPolicy/orama", "CronJob/orama-backup", "ServiceAccount/orama-backup"]
    examples = {}
    for block, name in zip(blocks["yaml"], [*made, "Job/orama-restore"], strict=True):
        (more,) = to_objects("kind: Values\n" + block)
        del more["kind"]
        examples[name] = render(values=more, release="orama", namespace="orama").get(name)
        check(examples[name] is not None, f"no {name} as on the page")
    monitor = examples["PodMonitor/orama"]
    check(monitor["spec"]["selector"]["matchLabels"].items() <= labels.items(), "the monitor selects no pod")
    ports = {p["name"] for p in container(objects, "orama")["ports"]}
    check({e["port"] for e in monitor["spec"]["podMetricsEndpoints"]} <= ports, "the monitor's port")


def long_name() -> None:
    objects = render(release="r" * 53)
    longest = max(len(o["metadata"]["name"]) for o in objects.values())
    # A pod's controller-revision label adds 11 characters to the StatefulSet's name; the limit is 63.
    check(longest <= 63 and len(next(n for n in objects if n.startswith("StatefulSet/"))) - 12 <= 52, "names too long")


def release() -> None:
    version = re.search(r'^version = "(.+)"', Path("Cargo.toml").read_text(), re.MULTILINE).group(1)
    # Machines do not pull a tag that they already have, so each release needs a new tag.
    for name, of in [
        (f"{CHART}/Chart.yaml", r'ersion: "?(\d[\d.]+)'),
        ("deploy/compose.yaml", r"image: orama:(\S+)"),
        ("docs/operations/kubernetes.md", r'(?:orama:|tag: ")(\d[\d.]*\d)'),
    ]:
        found = set(re.findall(of, Path(name).read_text()))
        check(found == {version}, f"{name} says {found}, but Cargo.toml has {version}")


defaults()
choices()
strings_stay_strings()
three_nodes()
workers()
workers_only()
worker_requests()
ordinary_values()
open_telemetry()
egress_proxy()
extras()
ingress_and_route()
commands()
blocked_admin_api()
tls()
refusals()
keys_are_kept()
the_pod_monitor_has_the_metrics_token()
upgrades()
scaling()
degraded()
page()
long_name()
release()
print(f"chart: {CHECKS} checks passed with {run('version', '--short').stdout.strip()}")
