"""What the chart and the manifests promise without a cluster."""

import os
import shutil
import tempfile
import unittest
from pathlib import Path

import yaml
from tools import CHART, EVERYTHING, MANIFESTS, ROOT, CommandError, by_name, helm, run

DAILY = {"daily": "@daily"}
MISTAKES = [
    ({"replica": 5}, "'replica' not allowed"),
    ({"replicas": 33}, "/replicas.*maximum"),
    ({"replicas": 0}, "/replicas.*minimum"),
    ({"tls": {"enabled": True}}, "'enabled' not allowed"),
    ({"image": {"repository": "registry.example.com:5000/portcullis:1"}}, "/image/repository"),
    ({"hosts": ["https://auth.example.com"]}, "/hosts/0"),
    ({"spread": {"zones": "always"}}, "'preferred', 'required'"),
    ({"config": {"telemetri": {"log": "debug"}}}, "telemetri"),
    ({"backup": {"schedules": {"daily": "2:10"}}}, "/backup/schedules/daily"),
    ({"fullnameOverride": "a" * 53}, "at most 52 characters"),
    ({"fullnameOverride": "1st"}, "must begin with a letter"),
    ({"replicas": 5, "initialNodes": 3}, "initialNodes is less than replicas"),
    ({"tls": {"secret": "a", "certManager": {"issuer": "b"}}}, "Choose one"),
    ({"rootKey": {"previousSecret": "a"}}, "needs the new key"),
    ({"ingress": {"className": "a"}}, "Set ingress.host"),
    ({"podLabels": {"app.kubernetes.io/name": "a"}}, "Remove it from podLabels"),
    ({"config": {"node": {"drain_ms": 1}}}, "PORTCULLIS__NODE__DRAIN_MS is set twice"),
    ({"config": {"api": {"listen": "0.0.0.0:9000"}}}, "PORTCULLIS__API__LISTEN must keep the port 7600"),
    ({"extraEnv": [{"name": "PORTCULLIS__PEER__LISTEN", "value": "[::]:9000"}]}, "must keep the port 7601"),
    ({"backup": {"keySecret": "a"}}, "Set backup.schedules"),
    ({"backup": {"schedules": DAILY, "claim": "a"}}, "Set backup.keySecret"),
    ({"backup": {"schedules": DAILY, "keySecret": "a"}}, "Set backup.claim or backup.upload"),
    ({"backup": {"schedules": DAILY, "keySecret": "a", "upload": {"args": []}}}, "Set backup.upload.image"),
    ({"backup": {"schedules": {"a" * 35: "@daily"}, "keySecret": "a", "claim": "b"}}, "Shorten the name"),
    ({"restore": {"from": "stdin"}}, "Set restore.rootKeySecret"),
    ({"restore": {"from": "daily.snap", "rootKeySecret": "a"}}, "backup.claim, which is not set"),
    ({"restore": {"from": "volume", "checkOnly": True}}, "checkOnly needs a backup"),
    ({"restore": {"from": "volume", "pod": 3}}, "less than replicas"),
]


def render(values, release="portcullis"):
    return by_name(helm("template", release, CHART, "--namespace", "auth", values=values))


def files_in(folder):
    return {path.relative_to(folder): path.read_text() for path in folder.rglob("*.yaml")}


class Chart(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_the_manifests_are_generated_from_the_chart(self):
        copy = shutil.copytree(ROOT / "deploy", self.folder / "copy")
        run(copy / "helm/generate")
        for name, text in files_in(copy).items():
            shipped = (ROOT / "deploy" / name).read_text()
            self.assertEqual(shipped, text, f"{name} is outdated: run deploy/helm/generate")

    def test_the_chart_has_the_version_of_the_program(self):
        version = run(os.environ["PORTCULLIS_BINARY"], "--version").split()[1]
        chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
        self.assertEqual([chart["version"], chart["appVersion"]], [version, version])

    def test_the_objects_fit_the_schemas_of_old_and_new_kubernetes(self):
        helm("lint", "--strict", CHART, values=EVERYTHING)
        chart = helm("template", CHART, values=EVERYTHING | {"restore": {"from": "daily.snap"}})
        file = self.folder / "objects.yaml"
        file.write_text(chart + "\n---\n" + run("kubectl", "kustomize", MANIFESTS))
        for version in ("1.28", "1.31", "1.37"):
            # An unknown kind passes with a warning.
            self.assertNotIn("WARN", run("kubernetes-validate", "--strict", "--kubernetes-version", version, file))

    def test_mistakes_are_refused_with_advice(self):
        for values, message in MISTAKES:
            with self.subTest(values), self.assertRaisesRegex(CommandError, message):
                render(values)

    def test_addresses_and_digests_get_their_own_notation(self):
        digest = "sha256:" + "ab" * 32
        objects = render(
            {
                "hosts": ["auth.example.com", "10.0.0.5"],
                "tls": {"certManager": {"issuer": "a"}},
                "image": {"tag": digest},
                "config": {"api": {"listen": "[::]:7600"}},
            }
        )
        certificate = objects["Certificate/portcullis"]["spec"]
        self.assertEqual(certificate["dnsNames"][-1], "auth.example.com")
        self.assertEqual(certificate["ipAddresses"], ["10.0.0.5"])
        pod = objects["StatefulSet/portcullis"]["spec"]["template"]["spec"]
        self.assertEqual(pod["containers"][0]["image"], f"portcullis@{digest}")

    def test_config_has_the_sections_of_the_node_configuration(self):
        schema = yaml.safe_load((CHART / "values.schema.json").read_text())
        lines = (ROOT / "deploy/portcullis.toml").read_text().splitlines()
        sections = {line.strip("[]").split(".")[0] for line in lines if line.startswith("[")}
        self.assertEqual(set(schema["properties"]["config"]["propertyNames"]["enum"]), sections)

    def test_the_rules_are_the_shipped_alerts_for_the_job_of_the_release(self):
        alerts = (ROOT / "deploy/monitoring/alerts.yaml").read_text()
        manifests = by_name(run("kubectl", "kustomize", MANIFESTS / "overlays/monitoring"))
        self.assertEqual(manifests["PrometheusRule/portcullis"]["spec"], yaml.safe_load(alerts))

        objects = render({"monitoring": {"enabled": True, "labels": {"release": "metrics"}}}, "eu")
        rules, monitor = objects["PrometheusRule/eu-portcullis"], objects["ServiceMonitor/eu-portcullis"]
        self.assertIn('up{job="eu-portcullis"}', str(rules))
        self.assertNotIn('job="portcullis"', str(rules))
        self.assertEqual(monitor["spec"]["endpoints"][0]["relabelings"][0]["replacement"], "eu-portcullis")
        service_labels = objects["Service/eu-portcullis"]["metadata"]["labels"]
        self.assertLessEqual(monitor["spec"]["selector"]["matchLabels"].items(), service_labels.items())
        self.assertEqual([item["metadata"]["labels"]["release"] for item in (rules, monitor)], ["metrics"] * 2)

    def test_only_the_nodes_reach_the_peer_port(self):
        for values in ({}, EVERYTHING):
            objects = render(values)
            nodes, policy = (objects[f"{kind}/portcullis"]["spec"] for kind in ("StatefulSet", "NetworkPolicy"))
            sources = {port["port"]: rule.get("from") for rule in policy["ingress"] for port in rule["ports"]}
            self.assertEqual(policy["podSelector"], nodes["selector"])
            self.assertEqual(sources.pop(7601), [{"podSelector": nodes["selector"]}])
            self.assertEqual(set(sources), {7600, 7602, 7603})
            if values:
                job = objects["CronJob/portcullis-backup-daily"]["spec"]["jobTemplate"]["spec"]
                self.assertIn({"podSelector": {"matchLabels": job["template"]["metadata"]["labels"]}}, sources[7600])
                self.assertIn(values["networkPolicy"]["clients"][0], sources[7603])
            else:
                self.assertIsNone(sources[7603])


if __name__ == "__main__":
    unittest.main(verbosity=2)
