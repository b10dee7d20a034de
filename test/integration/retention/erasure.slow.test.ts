/** Tests that a deleted topic's payloads are wiped from every file and every new backup, and that other data is unchanged. */

import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inflateRawSync } from "node:zlib";
import { expect, it, onTestFinished } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";

const SECRET = "iban-of-ann";
const SIZES = { logSegmentBytes: 64 * 1024, messageSegmentBytes: 64 * 1024, snapshotLogBytes: 128 * 1024 };
const ROUNDS = 12;
const BATCH = 50;

/** Searches a file's raw bytes for the secret payload. For a compressed file, it tries to decompress from every offset. */
function formOf(bytes: Buffer, mayBePacked: boolean): string | null {
  if (bytes.includes(SECRET)) return "plain";
  Error.stackTraceLimit = 0;
  onTestFinished(() => void Object.assign(Error, { stackTraceLimit: 10 }));
  for (let at = 0; mayBePacked && at < bytes.length; at += 1) {
    // Skip offsets that cannot begin a final deflate block. Its first three bits are 5 (dynamic codes) or 3 (fixed codes).
    if (![5, 3].includes(bytes[at]! & 7)) continue;
    try {
      if (inflateRawSync(bytes.subarray(at), { chunkSize: 256 }).includes(SECRET)) return "packed";
    } catch {}
  }
  return null;
}

class Stage {
  readonly root = mkdtempSync(join(tmpdir(), "jangada-erasure-"));
  readonly nodes = new Map<string, TestNode>();
  readonly initialCluster: { id: string; peer: string }[] = [];

  static async of(...ids: string[]): Promise<Stage> {
    const stage = new Stage();
    onTestFinished(async () => {
      await stage.stop(...stage.nodes.keys());
      rmSync(stage.root, { recursive: true, force: true });
    });
    for (const id of ids) stage.initialCluster.push({ id, peer: `127.0.0.1:${await freePort()}` });
    await stage.start(...ids);
    return stage;
  }

  start(...ids: string[]) {
    const cluster = this.initialCluster.length > 1 && { initialCluster: this.initialCluster };
    const start = async (nodeId: string) =>
      this.nodes.set(
        nodeId,
        await startTestNode({ ...SIZES, ...cluster, nodeId, dataDir: join(this.root, nodeId) }),
      );
    return Promise.all(ids.map(start));
  }

  stop(...ids: string[]) {
    return Promise.all(ids.map((id) => this.nodes.get(id)?.stop()));
  }

  async ask(route: string, body?: unknown, id = "1") {
    const [method = "", path] = route.split(" ");
    const json = typeof body === "object" && {
      headers: { "content-type": "application/json" },
      body: JSON.stringify(body),
    };
    const answer = await fetch(`${this.nodes.get(id)!.url}${path}`, {
      method,
      body: body as string,
      ...json,
    });
    const text = await answer.text();
    if (!answer.ok) throw new Error(`${answer.status} ${text}`);
    return text && JSON.parse(text);
  }

  async cli(...args: string[]) {
    return String((await run([...args, "--url", this.nodes.get("1")!.url])).stdout);
  }

  async publishRounds(names: string[], rounds = ROUNDS) {
    for (let round = 0; round < rounds; round += 1)
      for (const name of names) {
        const text = (at: number) => `${name === "ann" ? SECRET : name} ${at} ${"reading ".repeat(20)}`;
        const records = Array.from({ length: BATCH }, (_, at) => ({ payload: text(round * BATCH + at) }));
        const body = records.map((record) => JSON.stringify(record)).join("\n");
        const init = { method: "POST", body, headers: { "content-type": "application/x-ndjson" } };
        const answer = await fetch(`${this.nodes.get("1")!.url}/topic/records?topic=customer/${name}`, init);
        expect(answer.ok, await answer.text()).toBe(true);
      }
  }

  /** Puts the secret into compressed and plain segments, the log, a snapshot, the state and a dead letter. */
  async fill() {
    await eventually(() => this.ask("PUT /consumers/bill", { filters: ["customer/#"], from: "latest" }));
    await this.ask("POST /topic/messages?topic=customer/ann&retain=true", `${SECRET} retained`);
    await this.ask("POST /topic/messages?topic=customer/bob", "bob's order");
    const { messages } = await this.ask("POST /consumers/bill/pull?max=2");
    await this.ask("POST /consumers/bill/ack", {
      dead: messages.map(({ receipt, payload }: Record<string, string>) => ({
        receipt,
        reason: `bad: ${payload}`,
      })),
    });
    await expect.poll(() => this.payloads("$dead/bill")).toHaveLength(2);
    await this.ask("PATCH /consumers/bill", { paused: true });
    await this.publishRounds(["ann", ...Array.from({ length: 9 }, (_, at) => `c${at}`)], 2);
    await this.publishRounds(["c0", "ann"]);
  }

  async payloads(topic: string, id = "1"): Promise<string[]> {
    const { messages } = await this.ask(`GET /topic/messages?topic=${topic}&limit=1000`, undefined, id);
    return messages.map(({ payload }: { payload: string }) => payload);
  }

  /** Lists the kinds of file in which a node has the secret, and whether compressed, such as "messages packed" or "log plain". */
  places(id: string): string[] {
    const directory = join(this.root, id);
    const places = (readdirSync(directory, { recursive: true }) as string[]).flatMap((name) => {
      const path = join(directory, name);
      if (name === "reserve" || !statSync(path, { throwIfNoEntry: false })?.isFile()) return [];
      const bytes = readFileSync(path);
      const form = formOf(bytes, /messages|snapshot/.test(name) && name.endsWith(".seg") && bytes[8] === 2);
      return form === null ? [] : [`${name.split("/")[2] ?? name} ${form}`];
    });
    return [...new Set(places)].sort();
  }

  async backup(id: string): Promise<string | null> {
    const answer = await fetch(`${this.nodes.get(id)!.url}/backup`, { method: "POST" });
    expect(answer.status).toBe(200);
    return formOf(Buffer.from(await answer.arrayBuffer()), true);
  }
}

const EVERYWHERE = ["log plain", "messages packed", "messages plain", "state plain"];

it.for([
  { by: "the log", roundsMeanwhile: 0 },
  { by: "a snapshot", roundsMeanwhile: ROUNDS },
])(
  "a deleted topic's payloads are wiped from the files of all three nodes, even one that was down and catches up from $by",
  async ({ roundsMeanwhile }) => {
    const stage = await Stage.of("1", "2", "3");
    await stage.fill();
    await expect
      .poll(() => stage.places("3"), { interval: 2_000, timeout: 60_000 })
      .toEqual(expect.arrayContaining(EVERYWHERE));
    await stage.stop("3");
    const kept = await eventually(() => stage.payloads("customer/c0"));
    await eventually(() => stage.ask("DELETE /topic?topic=customer/ann"));
    expect(await stage.payloads("$dead/bill")).toEqual(["", "bob's order"]);
    await stage.publishRounds(["later"], roundsMeanwhile);
    if (roundsMeanwhile > 0) {
      const { through } = await stage.ask("POST /erasure");
      await expect
        .poll(() => stage.ask(`POST /erasure?through=${through}`), { interval: 200, timeout: 60_000 })
        .toMatchObject({ done: false, members: [{ pending: null }, { pending: null }], unanswered: ["3"] });
    }
    const erasing = stage.cli("topics", "erase");
    await stage.start("3");
    expect(await erasing).toMatch(/node 3: erased\n(.*\n)*all members have erased the deleted topics\n$/);

    for (const id of ["1", "2", "3"]) expect([id, ...stage.places(id)]).toEqual([id]);
    expect(await stage.backup("3")).toBeNull();
    for (const isRestarted of [false, true]) {
      if (isRestarted) await stage.stop("1", "2", "3").then(() => stage.start("1", "2", "3"));
      for (const id of ["1", "2", "3"]) {
        expect(await eventually(() => stage.payloads("customer/c0", id))).toEqual(kept);
        expect(await stage.payloads("$dead/bill", id)).toEqual(["", "bob's order"]);
        expect(await stage.ask("GET /topic?topic=$dead/bill", undefined, id)).toMatchObject({ bytes: 11 });
      }
    }
  },
);

it("wiping a deleted topic's dead letters after a restart spares those of a new topic with the same name", async () => {
  const stage = await Stage.of("1");
  await stage.fill();
  await stage.ask("DELETE /topic?topic=customer/ann");
  await stage.stop("1");
  await stage.start("1");
  expect(await stage.backup("1")).not.toBeNull();
  await stage.ask("DELETE /topics?prefix=customer/c");
  await stage.ask("PATCH /consumers/bill", { paused: false });
  await stage.ask("POST /topic/messages?topic=customer/ann", "another Ann");
  const { messages } = await stage.ask("POST /consumers/bill/pull?wait=5");
  await stage.ask("POST /consumers/bill/ack", { dead: [{ receipt: messages[0].receipt }] });
  await expect.poll(() => stage.payloads("$dead/bill")).toEqual(["", "bob's order", "another Ann"]);
  await stage.ask("POST /topic/messages?topic=scrap", "x");

  expect(await stage.cli("topics", "delete", "scrap", "--erase")).toContain("node 1: erased\n");
  expect([stage.places("1"), await stage.backup("1")]).toEqual([[], null]);
  await expect(stage.ask("POST /consumers/bill/redrive")).rejects.toThrow("its payload was erased");
  const again = await stage.ask("POST /consumers/bill/pull?max=10&wait=5");
  expect(again.messages.map(({ payload }: { payload: string }) => payload)).toEqual([
    "bob's order",
    "another Ann",
  ]);
});
