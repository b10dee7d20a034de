/** Follows the steps of docs/operations/secret-rotation.md under load, with three members, a worker process and an edge. */
import { readFileSync, rmSync } from "node:fs";
import { expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/client.ts";
import { ClusterNode, type ClusterStatus } from "../../../load/lib/cluster-node.ts";
import { edgeFlags } from "../../../load/lib/server.ts";
import { delay } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { JOIN_PROOF_HEADER, joinProof } from "../../../src/services/security/join-proof.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { edgeOf, secretFile } from "../edges/stage.ts";

const OLD = "o".repeat(32);
const NEW = "n".repeat(32);
const ADMIN = { user: "admin", password: "a long enough password" };
const JSON_TYPE = { "content-type": "application/json" };
const WAIT = { timeout: 60_000 };

function urlOf({ http }: ClusterNode): string {
  return `http://${http.host}:${http.port}`;
}

function secretFlags(own: string, additional?: string): string[] {
  const more = additional === undefined ? [] : ["--additional-cluster-secret-file", secretFile(additional)];
  return ["--cluster-secret-file", secretFile(own), ...more];
}

/** Starts the nodes. Each reads `flags` whenever it starts, so the caller can change them. */
async function startNodes(flags: readonly string[]): Promise<ClusterNode[]> {
  const testbed = new LoopbackTestbed(testDirectory("rotation"), flags);
  const places = await Promise.all([1, 2, 3].map((id) => testbed.place(id)));
  const founders = places.map(({ peer }, at) => `${at + 1}=${peer.host}:${peer.port}`).join(",");
  const common = ["--initial-cluster", founders, "--auto-replace", "--log-segment-bytes", "17MiB"];
  const nodes = places.map(
    (place, at) => new ClusterNode(at + 1, place, at === 0 ? [...common, "--workers", "1"] : common),
  );
  // The nodes restart in list order. With the edge in the middle, it meets members with both older and newer secrets.
  nodes.splice(1, 0, new ClusterNode(4, await testbed.place(4), edgeFlags(places.map(({ http }) => http))));
  onTestFinished(async () => void (await Promise.all(nodes.map((node) => node.kill()))));
  await Promise.all(nodes.map((node) => node.start()));
  return nodes;
}

/** Returns whether a node accepts a join proof. The request is invalid, so that it adds no member. */
async function acceptsJoin(url: string, secret: string): Promise<boolean> {
  const headers = { ...JSON_TYPE, [JOIN_PROOF_HEADER]: joinProof(Buffer.from(secret), "{}") };
  const response = await fetch(`${url}/cluster/members`, { method: "POST", headers, body: "{}" });
  expect([400, 401], await response.text()).toContain(response.status);
  return response.status === 400;
}

async function votersAt(url: string): Promise<string[]> {
  const headers = { authorization: `Basic ${btoa(`${ADMIN.user}:${ADMIN.password}`)}` };
  const { members } = (await (await fetch(`${url}/cluster`, { headers })).json()) as ClusterStatus;
  return members.filter(({ role }) => role !== "learner").map(({ id }) => id);
}

/** Publishes consecutive numbers to a topic until it is stopped. */
class Writer {
  readonly acknowledged: string[] = [];
  readonly failures: unknown[] = [];
  readonly #client: Jangada;
  readonly #topic: string;
  readonly #running: Promise<void>;
  #isStopped = false;

  constructor(urls: readonly string[], topic: string) {
    this.#client = new Jangada(urls, ADMIN);
    this.#topic = topic;
    this.#running = this.#run();
    onTestFinished(async () => {
      await Promise.all([this.stop(), this.#client.close()]);
    });
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }

  async stored(): Promise<string[]> {
    const payloads: string[] = [];
    for await (const message of this.#client.history(this.#topic)) payloads.push(message.text());
    return payloads;
  }

  async #run(): Promise<void> {
    for (let number = 0; !this.#isStopped; number += 1) {
      await this.#client.publish(this.#topic, String(number)).then(
        () => this.acknowledged.push(String(number)),
        (error) => this.failures.push(error),
      );
      await delay(20);
    }
  }
}

it("no write fails while the cluster secret is rotated, and the old secret is refused afterwards", {
  timeout: 600_000,
}, async () => {
  const flags = secretFlags(OLD);
  const nodes = await startNodes(flags);
  const urls = nodes.map(urlOf);
  const body = JSON.stringify({ name: ADMIN.user, password: ADMIN.password, groups: ["@admins"] });
  const added = await fetch(`${urls[0]}/access/users`, { method: "POST", headers: JSON_TYPE, body });
  expect(added.status, await added.text()).toBe(201);
  const writers = urls.map((_, at) => new Writer([...urls.slice(at), ...urls.slice(0, at)], `load/${at}`));

  for (const [own, additional] of [
    [OLD, NEW],
    [NEW, OLD],
    [NEW, undefined],
  ] as const) {
    flags.splice(0, flags.length, ...secretFlags(own, additional));
    for (const node of nodes) {
      expect(await node.stop()).toBe(0);
      // One member also loses its disk, while the others use different secrets.
      const isWiped = additional === OLD && node.id === 2;
      if (isWiped) rmSync(node.place.dataDir, { recursive: true });
      await node.start();
      if (isWiped) await expect.poll(() => votersAt(urlOf(node)), WAIT).toContain("1002");
      for (const { acknowledged } of writers)
        await expect.poll(() => acknowledged.length, WAIT).toBeGreaterThan(acknowledged.length + 2);
    }
    for (const url of urls) {
      await expect.poll(() => acceptsJoin(url, NEW), WAIT).toBe(true);
      expect(await acceptsJoin(url, OLD)).toBe(additional !== undefined);
    }
  }

  for (const writer of writers) {
    await writer.stop();
    expect(writer.failures).toEqual([]);
    expect(await writer.stored()).toEqual(writer.acknowledged);
  }
  const logOf = ({ place }: ClusterNode): string => readFileSync(place.logFile, "utf8");
  for (const node of nodes) expect(logOf(node)).not.toMatch(/peer_unauthorized|another cluster secret/);

  for (const member of nodes.filter(({ isEdge }) => !isEdge)) {
    const starting = edgeOf([{ url: urlOf(member) }], { clusterSecretFile: secretFile(OLD) });
    await expect(starting).rejects.toMatchObject({ code: "edge_refused" });
  }
  // This member still accepts the new secret, so the refusal comes from the other members.
  const stale = nodes.at(-1) as ClusterNode;
  await stale.stop();
  flags.splice(0, flags.length, ...secretFlags(OLD, NEW));
  const child = await stale.spawn();
  onTestFinished(async () => void (await child.stop("SIGKILL")));
  await expect.poll(() => logOf(stale), WAIT).toContain("peer_unauthorized");
});
