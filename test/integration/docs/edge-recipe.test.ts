/** Checks docs/recipes/kubernetes-edges.yaml without Kubernetes. It must fit the members' manifest, and its settings must start an edge. */
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { freePort } from "../../../load/lib/support.ts";
import { loadConfig } from "../../../src/config/config.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { parseAll } from "../../support/yaml.ts";
import { readText } from "../../tidy/source.ts";
import { PROGRAM } from "../cli/support.ts";

const objectsOf = (file: string) => parseAll(readText(`docs/recipes/${file}`));

const [service, budget, scaler, deployment] = objectsOf("kubernetes-edges.yaml");
const members = objectsOf("kubernetes.yaml").find(({ kind }) => kind === "StatefulSet");
const { metadata, spec: pod } = deployment.spec.template;
const [container] = pod.containers;
const variables: Record<string, string> = Object.fromEntries(
  container.env.map(({ name, value }: Record<string, string>) => [name, value]),
);
/** Kubernetes injects variables like these into every pod, for each Service. */
const OF_SERVICE = {
  JANGADA_EDGES_PORT: "tcp://10.0.0.9:1883",
  JANGADA_EDGES_PORT_8080_TCP_ADDR: "10.0.0.9",
  JANGADA_EDGES_SERVICE_PORT_MQTT: "1883",
};

it("the selectors of the Kubernetes edge recipe match the edges and not the members", () => {
  for (const labels of [
    service.spec.selector,
    budget.spec.selector.matchLabels,
    deployment.spec.selector.matchLabels,
  ])
    expect(labels).toEqual(metadata.labels);
  expect(metadata.labels.app).not.toBe(members.spec.template.metadata.labels.app);
  const { apiVersion, kind } = deployment;
  expect(scaler.spec.scaleTargetRef).toEqual({ apiVersion, kind, name: deployment.metadata.name });
});

it("the edges list every member, use the members' image, and mount only the cluster secret", () => {
  const { serviceName, replicas, template } = members.spec;
  const urls = Array.from({ length: replicas }, (_, at) => `http://jangada-${at}.${serviceName}:8080`);
  const config = loadConfig({ argv: [], environment: variables, readFile: () => "" });
  expect(config).toMatchObject({
    edgeOf: urls,
    clusterSecretFile: `${container.volumeMounts[0].mountPath}/secret`,
  });
  expect(container.image).toBe(template.spec.containers[0].image);
  expect(pod.volumes).toEqual([template.spec.volumes[0]]);
});

it("an edge configured by the Kubernetes recipe passes its liveness probe at once, and its readiness probe once a member is up", async () => {
  const directory = testDirectory("edge-recipe");
  const [clusterSecretFile, dataDir] = [join(directory, "secret"), join(directory, "data")];
  writeFileSync(clusterSecretFile, "0123456789abcdef".repeat(4), { mode: 0o440 });
  const [memberPort, edgePort] = [await freePort(), await freePort()];
  const flags = ["--http-port", String(edgePort), "--mqtt-port", "0"];
  const edge = await Child.start(process.execPath, [PROGRAM, "serve", ...flags], {
    env: {
      ...variables,
      ...OF_SERVICE,
      JANGADA_DATA_DIR: dataDir,
      JANGADA_EDGE_OF: `http://127.0.0.1:${memberPort}`,
      JANGADA_CLUSTER_SECRET_FILE: clusterSecretFile,
    },
  });
  onTestFinished(async () => void (await edge.stop("SIGKILL")));
  const probe = (name: string): Promise<number | null> =>
    fetch(`http://127.0.0.1:${edgePort}${container[name].httpGet.path}`).then(
      ({ status }) => status,
      () => null,
    );
  await expect.poll(() => probe("livenessProbe")).toBe(200);
  expect(await probe("readinessProbe")).toBe(503);

  const member = await autoClose(startTestNode({ httpPort: memberPort, clusterSecretFile }));
  await expect.poll(() => probe("readinessProbe")).toBe(200);
  await fetch(`http://127.0.0.1:${edgePort}/topics/a/messages`, { method: "POST", body: "by an edge" });
  expect(await (await fetch(`${member.url}/topics/a/messages`)).text()).toContain("by an edge");
  expect(await edge.stop("SIGTERM")).toBe(0);
  expect(existsSync(dataDir)).toBe(false);
});
