/**
 * The life of a release, with the commands of docs/kubernetes.md. Helm, the API server and the controllers are real, and kubelet.ts runs the
 * pods in containers. Each test goes on from the one before. kubernetes.test.ts has the commands from "Without Helm" on.
 */
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from "vitest";
import { parse, stringify } from "yaml";
import { Clients, TOPICS } from "../../../../load/campaigns/compose/clients.js";
import { basic } from "../../../../load/lib/accounts.js";
import { repositoryRoot } from "../../../../load/lib/paths.js";
import { removeDirectory, temporaryDirectory } from "../../../../load/lib/support.js";
import { commandsOf } from "../../../integration/docs/doc-commands.js";
import { readText } from "../../../tidy/source.js";
import { askForAll, baseImage, clear, docker, uniqueName } from "../engine.js";
import { ControlPlane } from "./control-plane.js";
import { Kubelet } from "./kubelet.js";

const PAGE = readText("docs/kubernetes.md");
const NAME = uniqueName();
const IMAGE = `${NAME}:${JSON.parse(readText("package.json")).version}`;
const PATIENTLY = { timeout: 300_000, interval: 1_000 };
const [FIRST_VALUES, TLS_VALUES] = [...PAGE.matchAll(/```yaml\n([^`]*)```/g)].map(([, text]) => parse(text!));
const [UPGRADE = ""] = commandsOf(PAGE, "Upgrading and uninstalling");
const [INSTALL = "", SHOW_PASSWORD = "", ...LET_A_DEVICE_IN] = commandsOf(PAGE, "Installing");

const directory = temporaryDirectory("chart");
const api = new ControlPlane(directory);
const kubelet = new Kubelet(api, NAME, directory);
const work = join(directory, "work");
let password = "";

/** `kubectl exec` needs a real kubelet. */
async function type(command: string): Promise<string> {
  const pod = /^kubectl exec (?:-i )?(\S+) --/.exec(command)?.[1];
  if (pod !== undefined) await expect.poll(() => kubelet.containers.has(pod), PATIENTLY).toBe(true);
  const line = command
    .replace(/^kubectl exec (-i )?(\S+) --/, `docker exec $1${kubelet.containers.get(pod ?? "")}`)
    .replace(/^npx jangada/, "node dist/jangada.js");
  return api.type(`cd '${work}' && ${line}`);
}

function writeValues(more: object = {}): void {
  writeFileSync(
    join(work, "my-values.yaml"),
    stringify({ ...FIRST_VALUES, image: { repository: NAME }, ...more }),
  );
}

const jangada = (pod: number, words: string): Promise<string> =>
  type(`kubectl exec jangada-${pod} -- jangada ${words}`);
const history = (pod: number): Promise<string> => jangada(pod, "history house/kitchen --json");
const settled = (): Promise<string> => type("kubectl rollout status statefulset/jangada --timeout=5m");
const logOf = (pod: string): Promise<string> =>
  type(`docker logs ${kubelet.containers.get(pod)} 2>&1`).catch(String);

async function members(): Promise<string[]> {
  const status: { members: { id: string }[] } = JSON.parse(await jangada(0, "cluster status --json"));
  return status.members.map(({ id }) => id).sort();
}

async function uninstall(): Promise<void> {
  await type("helm uninstall jangada --wait");
  await expect.poll(() => kubelet.containers.size, PATIENTLY).toBe(0);
}

beforeAll(async () => {
  mkdirSync(work);
  for (const name of ["packaging", "dist"]) symlinkSync(join(repositoryRoot(), name), join(work, name));
  await Promise.all([docker("build", "--tag", IMAGE, ...baseImage(), "."), api.start()]);
  await type("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted");
  await kubelet.start();
});
afterEach(() => expect(kubelet.complaints.splice(0)).toEqual([]));
afterAll(async () => {
  await kubelet.stop();
  await api.stop();
  await clear(["rmi", IMAGE]);
  removeDirectory(directory);
});

it("three members form a cluster that takes only those who log in", async () => {
  writeValues();
  await type(INSTALL);
  password = await type(SHOW_PASSWORD);
  const url = `http://${kubelet.serviceIp}:8080`;
  const status = async (path: string, request: RequestInit): Promise<number> =>
    (await fetch(url + path, request)).status;
  expect(
    await status("/access/users", { headers: { authorization: basic({ name: "admin", password }) } }),
  ).toBe(200);
  const headers = { authorization: basic({ name: "sensor", password: await type(LET_A_DEVICE_IN[0]!) }) };
  await type(LET_A_DEVICE_IN[1]!);
  const publish = { method: "POST", body: "the first reading" };
  expect(await status("/topics/house%2Fkitchen/messages", publish)).toBe(401);
  expect(await status("/topics/house%2Fkitchen/messages", { ...publish, headers })).toBe(201);
  expect(await members()).toEqual(["1", "2", "3"]);
});

it("an upgrade replaces them under load, and no acknowledged message is lost", async () => {
  await jangada(0, "grant @everyone read,write 'compose/#'");
  const clients = new Clients(`http://${kubelet.serviceIp}:8080`);
  onTestFinished(() => clients.close());
  await clients.start(`mqtt://${kubelet.serviceIp}:1883`);
  const before = [...kubelet.containers.values()];
  writeValues({ podAnnotations: { changed: "once" } });
  await type(UPGRADE);
  expect([...kubelet.containers.values()].filter((container) => !before.includes(container))).toHaveLength(3);
  const verdict = await clients.judge();
  process.stderr.write(`${Object.keys(verdict).join("\n")}\n`);
  expect(Object.values(verdict).flat()).toEqual([]);
  const { http, mqtt } = clients.acknowledged;
  expect(Math.min(http.size, mqtt.size)).toBeGreaterThan(100);
  for (const pod of [0, 1, 2])
    expect(Number(await jangada(pod, `history ${TOPICS.http} --json | wc -l`))).toBe(http.size);
  expect(await type(SHOW_PASSWORD)).toBe(password);
});

it("another number of members is refused, and so is a secret that was drawn anew", async () => {
  await expect(type(`${UPGRADE} --set members=1`)).rejects.toThrow("the claim data-jangada-1 exists");
  await expect(type(`${UPGRADE} --set members=5`)).rejects.toThrow("set joinAs.pod-3");
  const rendered =
    "helm template jangada packaging/chart -f my-values.yaml --show-only templates/secrets.yaml";
  await expect(type(`${rendered} | kubectl replace -f -`)).rejects.toThrow("immutable");
});

it("a pod whose volume was lost comes back as a new node, and the others are not restarted", async () => {
  const others = (): unknown[] => ["jangada-0", "jangada-2"].map((pod) => kubelet.containers.get(pod));
  const before = others();
  await type("kubectl delete pvc data-jangada-1 && kubectl delete pod jangada-1");
  await expect.poll(() => logOf("jangada-1"), PATIENTLY).toContain("member_wiped");
  writeValues({ podAnnotations: { changed: "once" }, joinAs: { "pod-1": 4 } });
  for (const command of commandsOf(PAGE, "A volume is lost")) await type(command);
  await settled();
  expect(await members()).toEqual(["1", "3", "4"]);
  expect(await history(1)).toContain("the first reading");
  expect(others()).toEqual(before);
});

it("a new release takes up the volumes and secrets, also without its line in joinAs", async () => {
  await uninstall();
  writeValues();
  await expect(type(`${INSTALL} --set members=1`)).rejects.toThrow("the claim data-jangada-1 exists");
  await type(INSTALL);
  expect(await type(SHOW_PASSWORD)).toBe(password);
  expect(await members()).toEqual(["1", "3", "4"]);
  expect(await history(1)).toContain("the first reading");
});

it("a backup is restored into one node with TLS, and an edge serves it", async () => {
  const [backUp = "", ...restore] = commandsOf(PAGE, "Backing up and restoring");
  await type(backUp);
  await uninstall();
  await type("kubectl delete pvc --all");
  for (const command of commandsOf(PAGE, "TLS and edges")) await type(command);
  // Nothing here would give a load balancer the address that Helm waits for.
  writeValues({
    ...TLS_VALUES,
    members: 1,
    service: { type: "NodePort" },
    edges: { ...TLS_VALUES.edges, replicas: 1 },
  });
  for (const command of restore) await type(command);
  const edge = [...kubelet.containers.keys()].find((pod) => pod.startsWith("jangada-edges"));
  const headers = { authorization: basic({ name: "admin", password }) };
  const ask = askForAll("https://jangada.default.svc:8443/topics/house%2Fkitchen/messages", { headers });
  const askFromEdge = (): Promise<string> =>
    docker("exec", kubelet.containers.get(edge!)!, "node", "--eval", ask);
  expect(await askFromEdge()).toMatch(/^200.*the first reading/);
  kubelet.serviceName = "jangada-edges";
  expect(await askFromEdge()).toMatch(/^200.*the first reading/);
  kubelet.serviceName = "jangada";
});

it("one member grows to three over TLS, and shrinks again", async () => {
  writeValues({ tls: TLS_VALUES.tls, members: 3, joinAs: { "pod-1": 2, "pod-2": 3 } });
  await type(UPGRADE);
  expect(await members()).toEqual(["1", "2", "3"]);
  expect(await history(2)).toContain("the first reading");
  for (const command of commandsOf(PAGE, "Changing the number of members")) await type(command);
  writeValues({ tls: TLS_VALUES.tls, members: 1 });
  await type(UPGRADE);
  expect(await members()).toEqual(["1"]);
  expect(await history(0)).toContain("the first reading");
});
