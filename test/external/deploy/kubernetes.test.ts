/**
 * Runs the commands of the Kubernetes recipe in a new namespace of `kubectl`'s current cluster. That cluster needs three machines
 * with two free CPUs each, a default storage class, and the image that docs/recipes/kubernetes.yaml names.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { run } from "../../../load/campaigns/compose/engine.ts";
import { removeDirectory, temporaryDirectory, waitUntil } from "../../../load/lib/support.ts";
import { commandsOf } from "../../integration/docs/doc-commands.ts";
import { readText } from "../../tidy/source.ts";
import { askForAll, isServing, uniqueName, watching } from "./engine.ts";

const NAMESPACE = uniqueName();
const COMMAND_MS_MAX = 600_000;
const READY_MS_MAX = 300_000;
const PODS = ["jangada-0", "jangada-1", "jangada-2"];

const directory = temporaryDirectory("kubernetes");
/** A copy of the kubeconfig, so that the user's current namespace stays unchanged. */
const KUBECONFIG = join(directory, "config");

const type = (command: string): Promise<string> => run("sh", ["-c", command], { KUBECONFIG }, COMMAND_MS_MAX);
const kubectl = (...args: readonly string[]): Promise<string> =>
  run("kubectl", args, { KUBECONFIG }, COMMAND_MS_MAX);

const MESSAGES = "/topics/a/messages";

/** Sends a request from inside a pod, to its own node or to a Service. */
function ask(pod: string, path: string, host = "127.0.0.1", options?: RequestInit): Promise<string> {
  return kubectl("exec", pod, "--", "node", "--eval", askForAll(`http://${host}:8080${path}`, options));
}

const publish = (pod: string, body: string, host?: string): Promise<string> =>
  ask(pod, MESSAGES, host, { method: "POST", body });

/** Waits until the last rollout has finished and every node is ready. */
async function settled(): Promise<void> {
  await kubectl("rollout", "status", "statefulset/jangada", "--timeout=5m");
  for (const pod of PODS) {
    expect(await waitUntil(() => isServing(ask(pod, "/readyz")), READY_MS_MAX), pod).toBe(true);
  }
}

beforeAll(async () => {
  writeFileSync(
    KUBECONFIG,
    await run("kubectl", ["config", "view", "--raw", "--flatten"], {}, COMMAND_MS_MAX),
  );
  await kubectl("create", "namespace", NAMESPACE);
  await kubectl("config", "set-context", "--current", `--namespace=${NAMESPACE}`);
});

afterAll(async () => {
  await kubectl("delete", "namespace", NAMESPACE).catch(() => undefined);
  removeDirectory(directory);
});

describe("the cluster of the recipe", () => {
  it("starts with the manual's commands, with each node on its own machine", async () => {
    const commands = commandsOf(readText("docs/operations/kubernetes.md"), "Without Helm");
    expect(commands).toHaveLength(2);
    for (const command of commands) await type(command);
    await settled();
    expect(await publish("jangada-0", "refused", "jangada")).toMatch(/^401/);
    for (const grant of ["read,write a", "read '$SYS/#'"])
      await type(`kubectl exec jangada-0 -- jangada grant @everyone ${grant}`);
    const machines = await kubectl("get", "pods", "--output", "jsonpath={.items[*].spec.nodeName}");
    expect(new Set(machines.split(" ")).size).toBe(PODS.length);
    const [status = "", ...others] = watching("kubectl");
    expect(others).toEqual([]);
    expect(await type(status)).toContain("leader");
  });

  it("accepts a publish through the Service, and stores it on every node", async () => {
    expect(await publish("jangada-0", "kept", "jangada")).toMatch(/^201/);
    for (const pod of PODS) expect(await ask(pod, MESSAGES)).toContain("kept");
  });

  it("keeps serving while a pod is deleted, and the pod returns with the same node id", async () => {
    await kubectl("delete", "pod", "jangada-0", "--force", "--grace-period=0");
    expect(await publish("jangada-1", "meanwhile")).toMatch(/^201/);
    await settled();
    expect(await ask("jangada-0", MESSAGES)).toMatch(/kept[\s\S]*meanwhile/);
    expect(await ask("jangada-0", "/cluster")).toContain('"nodeId":"1"');
  });

  it("keeps its messages through a rolling restart", async () => {
    await kubectl("rollout", "restart", "statefulset/jangada");
    await settled();
    for (const pod of PODS) expect(await ask(pod, MESSAGES)).toContain("meanwhile");
  });

  it("serves through edges that the autoscaler starts, and recovers when they are killed", async () => {
    const commands = commandsOf(readText("docs/operations/kubernetes.md"), "Autoscaling edges");
    expect(commands).toHaveLength(2);
    for (const command of commands) await type(command);
    const ready = ["--for=jsonpath={.status.readyReplicas}=3", "--timeout=5m", "deployment/jangada-edges"];
    await kubectl("wait", ...ready);
    expect(await publish("jangada-0", "by an edge", "jangada-edges")).toMatch(/^201/);
    await kubectl("delete", "pods", "--selector=app=jangada-edge", "--force", "--grace-period=0");
    const isBack = (): Promise<boolean> => isServing(ask("jangada-0", "/readyz", "jangada-edges"));
    expect(await waitUntil(isBack, READY_MS_MAX)).toBe(true);
    expect(await ask("jangada-0", MESSAGES, "jangada-edges")).toMatch(/kept[\s\S]*by an edge/);
    await kubectl("delete", "--filename=docs/recipes/kubernetes-edges.yaml");
  });

  it("gives a pod that lost its disk a new node id, which it keeps when all pods are killed", async () => {
    for (const command of commandsOf(readText("docs/operations/kubernetes.md"), "A disk is lost"))
      await type(command);
    await settled();
    await kubectl("delete", "pods", "--selector=app=jangada", "--force", "--grace-period=0");
    await settled();
    expect(await ask("jangada-1", "/cluster")).toContain('"nodeId":"4"');
    expect(await ask("jangada-1", MESSAGES)).toMatch(/kept[\s\S]*meanwhile/);
  });
});
