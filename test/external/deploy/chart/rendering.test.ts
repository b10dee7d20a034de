/** Tests how Helm lints and renders the chart, without a cluster. releases.test.ts installs the chart. */
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, it, onTestFinished } from "vitest";
import { repositoryRoot } from "../../../../load/lib/paths.ts";
import { removeDirectory, temporaryDirectory } from "../../../../load/lib/support.ts";
import { diskBounds } from "../../../../src/base/limits/limits.ts";
import { loadConfig } from "../../../../src/config/config.ts";
import { SETTINGS } from "../../../../src/config/settings.ts";
import { encodeIdentity, newIdentity } from "../../../../src/replica/directory/node-identity.ts";
import { parse, parseAll } from "../../../support/yaml.ts";
import { readText } from "../../../tidy/source.ts";
import type { Pod } from "./objects.ts";

interface Rendered {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly data: Readonly<Record<string, string>>;
  readonly spec: { readonly template: Pod; readonly replicas?: number };
}

const CHART = "packaging/chart";
const { version } = JSON.parse(readText("package.json"));
const EVERYTHING = {
  tls: { existingSecret: "certificate", clientCaSecret: "devices" },
  service: { type: "LoadBalancer", nodePorts: { mqtt: 31883 }, loadBalancerSourceRanges: ["10.0.0.0/8"] },
  edges: { enabled: true, autoscaling: { enabled: true } },
  settings: {
    workers: 2,
    "max-topics": 1_000_000,
    "auto-create": false,
    "deny-subscribe": ["#", '$(A)/$$: "b"'],
  },
  antiAffinity: "preferred",
  backup: { enabled: true, existingClaim: "backups", timeZone: "UTC" },
  podMonitor: { enabled: true, interval: "30s", labels: { release: "prometheus" } },
  extraEnv: [{ name: "TZ", value: "UTC" }],
};
/** The node settings that users cannot set, because the chart sets them itself or relies on their defaults. */
const NOT_OFFERED =
  `node-id single-node data-dir host mqtt-port http-port allow-anonymous tls-cert tls-key tls-client-ca auto-replace max-cluster-version
  mqtts-port https-port initial-cluster join learner edge-of peer-host peer-port peer-advertise cluster-secret-file
  additional-cluster-secret-file memory published-host`.split(/\s+/);

const directory = temporaryDirectory("rendering");
afterAll(() => removeDirectory(directory));

function helm(command: string, values: object, kubeVersion = "1.30.0", chart = CHART): string {
  const file = join(directory, "values.json");
  writeFileSync(file, JSON.stringify({ image: { repository: "registry.example:5000/jangada" }, ...values }));
  const args = [...command.split(" "), chart, "--values", file, "--kube-version", kubeVersion];
  const env = { ...process.env, KUBECONFIG: join(directory, "no-cluster") };
  return execFileSync("helm", args, { env, cwd: repositoryRoot(), encoding: "utf8", stdio: "pipe" });
}

function render(values: object = {}): readonly Rendered[] {
  return parseAll(helm("template jangada --namespace iot", values));
}

const find = (objects: readonly Rendered[], kind: string): Rendered =>
  objects.find((one) => one.kind === kind)!;

function environmentOf({ spec }: Rendered): Record<string, string> {
  const variables = (spec.template.spec.containers[0].env ?? []).map(({ name, value = "" }) => [
    name,
    value.replaceAll("$$", "$"),
  ]);
  return { JANGADA_DATA_DIR: "/data", JANGADA_HOST: "0.0.0.0", ...Object.fromEntries(variables) };
}

/** Returns the configuration that a member's pod would start with. `idOnVolume` is the node id already on its volume. */
function configOf(objects: readonly Rendered[], ordinal: number, idOnVolume?: string) {
  const root = temporaryDirectory("pod");
  onTestFinished(() => removeDirectory(root));
  mkdirSync(join(root, "run/pods"), { recursive: true });
  for (const name of ["data", "tmp"]) mkdirSync(join(root, name));
  for (const [key, value] of Object.entries(find(objects, "ConfigMap").data))
    writeFileSync(join(root, "run/pods", key), value);
  if (idOnVolume !== undefined)
    writeFileSync(join(root, "data/node.json"), encodeIdentity(newIdentity(idOnVolume)));
  const set = find(objects, "StatefulSet");
  const [shell = "", flag = "", script = ""] = set.spec.template.spec.containers[0].command ?? [];
  const printing = script
    .replace(/\/(run|data|tmp)\//g, ".$&")
    .replace("node /app/dist/jangada.js serve --help", "echo --auto-replace --max-cluster-version")
    .replace("exec node /app/dist/jangada.js serve", "echo");
  const environment = { ...environmentOf(set), POD_NAME: `jangada-${ordinal}` };
  const env = { ...environment, PATH: process.env["PATH"] };
  const argv = execFileSync(shell, [flag, printing], { cwd: root, env, encoding: "utf8" }).trim().split(" ");
  const readFile = (path: string): Buffer => readFileSync(join(root, path));
  const config = loadConfig({ argv, environment, readFile });
  expect(loadConfig({ argv: [], environment, readFile }), "what a command in the pod sees").toEqual(config);
  return config;
}

it("the Helm chart and the images in the Kubernetes recipes have the same version as the npm package", () => {
  expect(parse(readText(`${CHART}/Chart.yaml`))).toMatchObject({
    name: "jangada",
    version,
    appVersion: version,
  });
  expect(find(render(), "StatefulSet").spec.template.spec.containers[0].image).toBe(
    `registry.example:5000/jangada:${version}`,
  );
  for (const recipe of ["kubernetes", "kubernetes-edges"])
    expect(readText(`docs/recipes/${recipe}.yaml`)).toContain(`image: jangada:${version}\n`);
});

it.each([
  ["1.34.9", false],
  ["1.35.0", true],
  ["1.35.3-eks-1234", true],
  ["1.35.4-gke.100", false],
])(
  "on Kubernetes %s, whether the install notes warn that a broken pod is not replaced: %s",
  (kubeVersion, warns) => {
    // Helm prints NOTES.txt only during an install, which needs a cluster. So the test renders it as an ordinary template.
    const chart = join(directory, kubeVersion);
    cpSync(CHART, chart, { recursive: true });
    const notes = readText(`${CHART}/templates/NOTES.txt`);
    writeFileSync(join(chart, "templates/notes.yaml"), `text: {{ tpl ${JSON.stringify(notes)} . | toJson }}`);
    const rendered = helm("template jangada --show-only templates/notes.yaml", {}, kubeVersion, chart);
    expect(parse(rendered).text.includes("replaces no pod while one is not ready")).toBe(warns);
  },
);

it.each([{}, { members: 1, admin: { enabled: false } }, EVERYTHING])(
  "the chart passes helm lint (case %#)",
  (values) => {
    expect(helm("lint --strict", values)).toContain("0 chart(s) failed");
  },
);

it("values.schema.json lists every node setting, except those that the chart sets itself", () => {
  const offered = Object.keys(
    JSON.parse(readText(`${CHART}/values.schema.json`)).properties.settings.properties,
  );
  expect([...offered, ...NOT_OFFERED].sort()).toEqual(
    Object.values(SETTINGS)
      .map(({ name }) => name)
      .sort(),
  );
});

describe("a member", () => {
  it("starts a new cluster with the others, with authentication on", () => {
    const objects = render();
    const initialCluster = [0, 1, 2].map((pod) => ({
      id: `${pod + 1}`,
      peer: `jangada-${pod}.jangada-nodes:7000`,
    }));
    for (const [ordinal, { id }] of initialCluster.entries())
      expect(configOf(objects, ordinal)).toMatchObject({
        nodeId: id,
        initialCluster,
        joinUrl: null,
        allowAnonymous: false,
      });
  });

  it("that is alone has a peer port, so that others can join it later", () => {
    expect(configOf(render({ members: 1 }), 0)).toMatchObject({
      nodeId: "1",
      initialCluster: [],
      peerPort: 7000,
    });
  });

  it("that took a new id after replacing itself is configured with its original id, unless autoReplace is off", () => {
    expect(configOf(render(), 1, "2002")).toMatchObject({ nodeId: "2", joinUrl: null, autoReplace: true });
    expect(configOf(render({ members: 1 }), 0, "1001")).toMatchObject({ nodeId: "1001", autoReplace: false });
    const joinAs = { "pod-1": 4 };
    expect(configOf(render({ joinAs }), 1, "1004")).toMatchObject({ nodeId: "4" });
    expect(configOf(render({ joinAs, autoReplace: false }), 1, "1004")).toMatchObject({
      nodeId: "1004",
      autoReplace: false,
    });
  });

  it("uses the /tmp mount and the settings file from the chart's values instead of the defaults", () => {
    const objects = render({
      extraEnv: [{ name: "JANGADA_CONFIG", value: "/own.yaml" }],
      extraVolumeMounts: [{ name: "own", mountPath: "/tmp" }],
    });
    const [{ env = [], volumeMounts }] = find(objects, "StatefulSet").spec.template.spec.containers;
    expect(env.filter(({ name }) => name === "JANGADA_CONFIG")).toMatchObject([{ value: "/own.yaml" }]);
    expect(volumeMounts.filter(({ mountPath }) => mountPath === "/tmp")).toMatchObject([{ name: "own" }]);
  });

  it("can keep plain MQTT open beside TLS, on a dual-stack Service", () => {
    const service = { ipFamilyPolicy: "PreferDualStack" };
    const objects = render({ tls: EVERYTHING.tls, service, settings: { "allow-plain-mqtt": true } });
    expect(configOf(objects, 0)).toMatchObject({ allowPlainMqtt: true });
    expect(find(objects, "Service").spec).toMatchObject({
      ...service,
      ports: [8443, 8883, 1883].map((port) => ({ port })),
    });
  });

  it("joins with the node id given in joinAs, and keeps that id after joinAs is removed", () => {
    const [before, after] = [render(), render({ joinAs: { "pod-1": 4 } })];
    const joined = {
      nodeId: "4",
      initialCluster: [],
      joinUrl: expect.stringContaining("http://jangada.iot.svc:8080"),
    };
    expect(configOf(after, 1)).toMatchObject(joined);
    expect(configOf(before, 1, "4")).toMatchObject(joined);
    expect(find(after, "StatefulSet")).toEqual(find(before, "StatefulSet"));
  });
});

it("the chart passes the node settings and TLS on to both members and edges", () => {
  const objects = render(EVERYTHING);
  const edges = find(objects, "Deployment");
  const edge = loadConfig({ argv: [], environment: environmentOf(edges), readFile: () => "" });
  const shared = {
    topicsMax: 1_000_000,
    autoCreate: false,
    denySubscribe: EVERYTHING.settings["deny-subscribe"],
  };
  expect(configOf(objects, 0)).toMatchObject({ ...shared, workers: 2, joinUrl: null });
  expect(edge).toMatchObject({ ...shared, workers: 0 });
  const third = "https://jangada-2.jangada-nodes.iot.svc:8443";
  expect(edge).toHaveProperty("edgeOf.2", expect.stringContaining(third));
  expect(edges.spec.replicas).toBeUndefined();
  expect(JSON.stringify(edges)).not.toContain("jangada-admin");
});

it("the chart renders the same objects each time if the user supplies the Secrets", () => {
  const values = { clusterSecret: { existingSecret: "ours" }, admin: { existingSecret: "ours" } };
  expect(render(values)).toEqual(render(values));
});

it("the chart creates no Role, Job or ServiceAccount when the upgrade check is off", () => {
  expect(render({ upgradeCheck: false }).filter(({ kind }) => /Role|Job|Account/.test(kind))).toEqual([]);
});

it("the manual's claim for backups fits the default history and backlogs, and one more backup than is kept", () => {
  const { persistence, backup } = parse(readText(`${CHART}/values.yaml`));
  const bytesOf = (size = ""): number => Number(/^(\d+)Gi$/.exec(size)?.[1]) * 2 ** 30;
  const claimBytes = bytesOf(/storage: (\w+)/.exec(readText("docs/operations/kubernetes.md"))?.[1]);
  const backupBytes = 1.5 * (bytesOf(persistence.size) / 5);
  expect(claimBytes - (backup.keep + 1) * backupBytes).toBeGreaterThan(diskBounds(claimBytes).tight);
});

it("the chart omits user and group ids that are set to null, as OpenShift requires", () => {
  const objects = render({ podSecurityContext: { runAsUser: null, runAsGroup: null, fsGroup: null } });
  const keys = Object.keys(find(objects, "StatefulSet").spec.template.spec.securityContext);
  expect(keys).toEqual(["fsGroupChangePolicy", "runAsNonRoot", "seccompProfile"]);
});

it.each([
  [{ image: {} }, "set image.repository"],
  [{ image: { repository: "jangada:1.0.0" } }, "repository"],
  [{ backup: { enabled: true } }, "set backup.existingClaim"],
  [{ backup: { keep: 0 } }, "keep"],
  [{ maxClusterVersion: 7 }, "maxClusterVersion"],
  [
    { tls: EVERYTHING.tls, service: { type: "NodePort" }, settings: { "allow-plain-mqtt": true } },
    "set allowUnencrypted",
  ],
  [{ replicaCount: 3 }, "replicaCount"],
  [{ members: 2 }, "members"],
  [{ persistence: { size: "20" } }, "size"],
  [{ settings: { "retention-ages": "7d" } }, "retention-ages"],
  [{ settings: { "allow-anonymous": true } }, "allow-anonymous"],
  [{ joinAs: { "pod-1": 3 } }, "pod-1 and pod-2 would both be node 3"],
  [{ service: { type: "LoadBalancer" } }, "set tls.existingSecret"],
  [{ edges: { enabled: true, service: { type: "NodePort" } } }, "set tls.existingSecret"],
  [{ tls: { clientCaSecret: "devices" } }, "set tls.existingSecret"],
  [{ edges: { ...EVERYTHING.edges, replicas: 20 } }, "raise edges.autoscaling.maxReplicas"],
])("refuses %j", (values, words) => {
  expect(() => render(values)).toThrow(words);
});
