/** Tests how real nodes repair damaged files, and runs the commands of docs/storage/damage.md. */

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "mqtt";
import { beforeEach, expect, it, onTestFinished } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import { freePort } from "../../../load/lib/support.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import type { ServeConfig } from "../../../src/config/config.ts";
import type { DamageReport } from "../../../src/services/overview/health/damage.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";
import { run as runProcess } from "../cli/support.ts";
import { clientAt } from "../edges/stage.ts";

/** Padding that makes three messages fill a file. It cannot be compressed, so a test can find a message's text on disk. */
const NOISE = noise(20_000);
let padding: string;
beforeEach(() => {
  padding = NOISE;
});
const SIZES = { logSegmentBytes: 64 * 1024, messageSegmentBytes: 64 * 1024 };
const ALL = Array.from({ length: 8 }, (_, at) => `<message ${at + 1}>`);
const OLDEST = "groups/0/messages/000000000001.seg";

class Stage {
  readonly root = mkdtempSync(join(tmpdir(), "jangada-repair-"));
  readonly nodes = new Map<string, TestNode>();
  #config: Partial<ServeConfig> = {};

  /** Starts the members, publishes the messages and restarts, so that the messages are only on disk. */
  static async filled(...ids: string[]): Promise<Stage> {
    const stage = new Stage();
    onTestFinished(async () => {
      await stage.stop(...stage.nodes.keys());
      rmSync(stage.root, { recursive: true, force: true });
    });
    const initialCluster = [];
    for (const id of ids) initialCluster.push({ id, peer: `127.0.0.1:${await freePort()}` });
    if (ids.length > 1) stage.#config = { initialCluster };
    await stage.start(...ids);
    for (const [at, text] of ALL.entries()) {
      const init = { method: "POST", body: text + padding, headers: { "Idempotency-Key": `k${at}` } };
      await eventually(() => stage.ask("1", "topics/t/messages", init));
    }
    for (const id of ids) await stage.serves(id, ALL);
    await stage.stop(...ids);
    await stage.start(...ids);
    return stage;
  }

  async add(name: string, config: Partial<ServeConfig>): Promise<void> {
    this.nodes.set(name, await startTestNode({ ...SIZES, dataDir: join(this.root, name), ...config }));
  }

  start(...ids: string[]): Promise<unknown> {
    return Promise.all(ids.map((nodeId) => this.add(nodeId, { ...this.#config, nodeId })));
  }

  stop(...ids: string[]): Promise<unknown> {
    return Promise.all(ids.map((id) => this.nodes.get(id)?.stop()));
  }

  url(id: string): string {
    return this.nodes.get(id)!.url;
  }

  async ask<Answer>(id: string, path: string, init?: RequestInit): Promise<Answer> {
    const answer = await fetch(`${this.url(id)}/${path}`, init);
    if (!answer.ok) throw new Error(`${answer.status} ${await answer.text()}`);
    return (await answer.json()) as Answer;
  }

  async metrics(id: string): Promise<string> {
    return (await fetch(`${this.url(id)}/metrics`)).text();
  }

  async leader(): Promise<string> {
    return (await eventually(() => this.ask<{ leaderId: string }>("1", "cluster"))).leaderId;
  }

  async history(id: string): Promise<string[]> {
    type Page = { messages: { payload: string }[]; next: string | null; gap?: object | null };
    const seen: string[] = [];
    for (let query: string | null = ""; query !== null;) {
      const page: Page = await this.ask(id, `topics/t/messages${query}`);
      seen.push(
        ...(page.gap ? ["gap"] : []),
        ...page.messages.map(({ payload }) => payload.replace(padding, "")),
      );
      query = page.next && `?after=${page.next}`;
    }
    return seen;
  }

  serves(id: string, messages: readonly string[]): Promise<void> {
    return eventually(async () => expect(await this.history(id)).toEqual(messages), 100);
  }

  reports(id: string, ...states: string[]): Promise<void> {
    return eventually(async () => {
      const { files, checking } = await this.ask<DamageReport>(id, "damage");
      expect([checking, ...files.map(({ state }) => state)]).toEqual([false, ...states]);
    }, 100);
  }

  files(id: string, folder: string): string[] {
    const entries = readdirSync(join(this.root, id, "groups/0", folder), {
      recursive: true,
      withFileTypes: true,
    });
    return entries
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => join(parentPath, name))
      .sort();
  }

  /** Flips a bit in place, as a disk would, so that a snapshot's hard link to the file is damaged too. */
  async flip(id: string, text: string, folder = "messages"): Promise<void> {
    // Older snapshots are removed in the background, so wait until only the current one is left.
    if (folder === "snapshots")
      await expect.poll(() => readdirSync(join(this.root, id, "groups/0", folder))).toHaveLength(1);
    const path = this.files(id, folder).find((name) => readFileSync(name).includes(text))!;
    const file = await open(path, "r+");
    await file.write(Buffer.from([text.charCodeAt(0) ^ 1]), 0, 1, readFileSync(path).indexOf(text));
    await file.close();
  }

  async jangada(id: string, line: string): Promise<{ code: number | null; text: string }> {
    const { code, stdout, stderr } = await run([...line.split(" "), "--url", this.url(id)]);
    return { code, text: stdout + stderr };
  }

  /** Returns the `bad` lines that `doctor` prints about a node's data directory. */
  async faults(id: string): Promise<string[]> {
    const ports = ["--http-port=0", "--mqtt-port=0"];
    const { stdout } = await run(["doctor", "--check-data", "--data-dir", join(this.root, id), ...ports]);
    const lines = stdout.toString().split("\n");
    expect(stdout.toString()).toMatch(/no damage in|has read all its files|is damaged/);
    return lines.filter((line) => line.startsWith("bad") && line.includes("groups/0"));
  }

  async expectBackup(id: string, messages: readonly string[]): Promise<void> {
    const file = join(this.root, "backup");
    expect(await this.jangada(id, `backup ${file}`)).toMatchObject({ code: 0 });
    expect(await run(["restore", file, "--data-dir", join(this.root, "restored")])).toMatchObject({
      code: 0,
    });
    await this.add("restored", {});
    expect(await this.history("restored")).toEqual(messages);
  }
}

it("a leader finds and repairs a flipped bit in its oldest message file, and then serves intact data to new members", async () => {
  // Make the background check for damage run more often, because its first run may finish before the bit is flipped.
  const usual = { ...limits.scrub };
  Object.assign(limits.scrub, { restMsMax: 1_000 });
  onTestFinished(() => void Object.assign(limits.scrub, usual));
  const stage = await Stage.filled("1", "2", "3");
  const leader = await stage.leader();
  await stage.flip(leader, ALL[1]!);
  // No client reads meanwhile, so the node has to find the damage by itself.
  await eventually(
    () => expect(readFileSync(join(stage.root, leader, OLDEST)).includes(ALL[1]!)).toBe(true),
    100,
  );
  await eventually(async () => expect(await stage.leader()).not.toBe(leader), 100);
  await stage.serves(leader, ALL);
  await stage.reports(leader);
  expect(await stage.metrics(leader)).toContain('jangada_damaged_files_replaced_total{outcome="repaired"} 1');
  await stage.expectBackup(leader, ALL);
  // Transfer the leadership back, so that the new member gets the repaired member's snapshot.
  await eventually(
    async () => expect(await stage.jangada(leader, `cluster transfer ${leader}`)).toMatchObject({ code: 0 }),
    100,
  );
  await stage.add("4", { nodeId: "4", joinUrl: stage.url(leader), peerPort: await freePort() });
  await stage.serves("4", ALL);

  // The leader's snapshot shares this file through a hard link, so the data sent to the next new member is damaged too.
  await stage.flip(leader, ALL[2]!);
  await stage.add("5", { nodeId: "5", joinUrl: stage.url(leader), peerPort: await freePort() });
  for (const id of ["5", leader]) await stage.serves(id, ALL);
});

it("a member repairs a damaged compressed file, and its backups and new members then get intact data", async () => {
  padding = ".".repeat(20_000);
  const stage = await Stage.filled("1", "2", "3");
  for (const id of ["1", "2", "3"])
    await expect.poll(() => stage.metrics(id)).toMatch(/^jangada_store_packed_bytes [1-9]/m);
  await stage.stop("1");
  const path = stage
    .files("1", "messages")
    .find((name) => name.endsWith(".seg") && readFileSync(name)[8] === 2)!;
  const bytes = readFileSync(path);
  bytes[bytes.length - 5]! ^= 1;
  writeFileSync(path, bytes);
  expect(await stage.faults("1")).toContainEqual(expect.stringContaining(path));
  await stage.start("1");
  await stage.serves("1", ALL);
  await stage.reports("1");
  expect(await stage.metrics("1")).toContain('jangada_damaged_files_replaced_total{outcome="repaired"} 1');
  await stage.expectBackup("1", ALL);
  await stage.add("4", { nodeId: "4", joinUrl: stage.url("1"), peerPort: await freePort() });
  await stage.serves("4", ALL);
});

it("when two members have lost the same message, they wait for the third member and repair their files from it", async () => {
  const stage = await Stage.filled("1", "2", "3");
  await stage.stop("1", "2", "3");
  await stage.flip("1", ALL[6]!);
  await stage.flip("2", ALL[7]!);
  for (const id of ["1", "2"]) await stage.flip(id, ALL[1]!);
  const damaged = readFileSync(join(stage.root, "1", OLDEST));
  await stage.start("1", "2");
  for (const id of ["1", "2"]) {
    await eventually(() => expect(stage.history(id)).rejects.toThrow(/503.*damaged/), 100);
    await stage.reports(id, "unanswered");
  }
  expect((await stage.jangada("1", "damage give-up --yes")).text).toMatch(/give_up_refused.*may have a copy/);
  expect(readFileSync(join(stage.root, "1", OLDEST)).equals(damaged)).toBe(true);
  await stage.start("3");
  for (const id of ["1", "2"]) await stage.serves(id, ALL);
});

it("a single node reports its damaged messages, and `jangada damage give-up` discards only those messages", async () => {
  const stage = await Stage.filled("1");
  await stage.flip("1", ALL[1]!);
  await expect(stage.history("1")).rejects.toThrow(/503.*jangada damage ls/);
  await stage.reports("1", "no-copy");
  expect(await stage.ask("1", "readyz")).toMatchObject({ damagedFiles: 1 });
  expect(await stage.metrics("1")).toContain("jangada_damaged_files 1");
  expect((await stage.ask<{ problems: object[] }>("1", "overview")).problems).toContainEqual(
    expect.objectContaining({ kind: "damaged", severity: "critical", subject: OLDEST, topics: ["t"] }),
  );
  expect(await stage.jangada("1", "doctor")).toMatchObject({
    code: 1,
    text: expect.stringContaining("bad damaged: The file "),
  });
  expect(await stage.faults("1")).toEqual([expect.stringContaining(OLDEST)]);
  await expect(stage.ask("1", "backup", { method: "POST" })).rejects.toThrow(/503.*damaged/);
  expect((await stage.jangada("1", "damage ls")).text).toMatch(/\n {2}t: 1 from (\S+) to \1\n/);
  expect(await stage.jangada("1", "damage give-up")).toMatchObject({ code: 1 });
  await stage.reports("1", "no-copy");

  expect(await stage.jangada("1", "damage give-up --yes")).toMatchObject({ code: 0 });
  const left = ALL.with(1, "gap");
  expect(await stage.history("1")).toEqual(left);
  await stage.add("edge", { edgeOf: [stage.url("1")] });
  for (const id of ["1", "edge"]) {
    let text = "";
    for await (const chunk of (await fetch(`${stage.url(id)}/topics/t/stream?last=100`)).body!) {
      text += Buffer.from(chunk);
      if (text.includes(ALL[7]!)) break;
    }
    expect(text.match(/<message \d>|(?<=event: )gap/g)).toEqual(left);
  }
  await stage.stop("edge");
  await stage.expectBackup("1", left);
  expect(await stage.faults("1")).toEqual([]);
});

it("a persistent session, a shared subscription and a consumer skip damaged messages that were discarded", async () => {
  const stage = await Stage.filled("1");
  const filters = ["u", "$share/g/u"];
  const kept = (clientId: string) => ({ clientId, clean: false, protocolVersion: 4 as const });
  for (const filter of filters) {
    const client = await clientAt(stage.nodes.get("1")!, kept(filter));
    await client.subscribeAsync(filter, { qos: 1 });
    await client.endAsync();
  }
  expect(await stage.jangada("1", "consumer add jobs u")).toMatchObject({ code: 0 });
  const jobs = ALL.map((text) => text.replace("message", "job"));
  for (const job of jobs) await stage.ask("1", "topics/u/messages", { method: "POST", body: job + padding });
  await stage.stop("1");
  await stage.flip("1", jobs[2]!);
  await stage.start("1");
  await stage.ask("1", "damage/check", { method: "POST" });
  await stage.reports("1", "no-copy");
  expect(await stage.jangada("1", "damage give-up --yes")).toMatchObject({ code: 0 });

  const left = jobs.toSpliced(2, 1);
  for (const filter of filters) {
    const got: string[] = [];
    const client = connect(`mqtt://${stage.nodes.get("1")!.node.mqtt}`, kept(filter));
    onTestFinished(() => client.endAsync(true));
    client.on("message", (_topic, payload) => got.push(String(payload).replace(padding, "")));
    await expect.poll(() => got).toEqual(left);
  }
  const { stdout } = await runProcess(["sub", "--consumer", "jobs", "--count", "7", "--url", stage.url("1")]);
  expect(stdout.toString().match(/<job \d>/g)).toEqual(left);
  await expect.poll(async () => JSON.stringify(await stage.ask("1", "consumers/jobs"))).toContain('"lost":1');
});

it("a single node replaces its damaged log and snapshot, and doctor reports damage in each kind of file", async () => {
  const stage = await Stage.filled("1");
  for (const [text, folder] of [
    [ALL[7]!, "log"],
    ['{"segment"', "snapshots"],
    ["contents", "snapshots"],
  ] as const) {
    await stage.flip("1", text, folder);
    await stage.ask("1", "damage/check", { method: "POST" });
    await stage.reports("1");
  }
  rmSync(stage.files("1", "log").findLast((path) => path.endsWith(".seg"))!);
  await stage.ask("1", "damage/check", { method: "POST" });
  await stage.reports("1");
  await stage.stop("1");
  expect(await stage.faults("1")).toEqual([]);

  const kinds = [/log.*seg$/, /data\.mdb$/, /messages.*idx$/, /messages.*seg$/, /state\.bin$/];
  const paths = kinds.map((kind) => stage.files("1", "").find((path) => kind.test(path))!);
  const sound = paths.map((path) => readFileSync(path));
  for (const [at, path] of paths.entries()) writeFileSync(path, sound[at]!.subarray(0, 50));
  expect(await stage.faults("1")).toEqual(
    [...paths.slice(0, -1), "snapshots"].map((path) => expect.stringContaining(path)),
  );
  for (const [at, path] of paths.entries()) writeFileSync(path, sound[at]!);
  await stage.flip("1", "contents", "snapshots");
  await stage.start("1");
  expect(await stage.history("1")).toEqual(ALL);
  await stage.reports("1");
  await stage.stop("1");
  expect(await stage.faults("1")).toEqual([]);
});

it("a member that lags catches up although the leader's log is damaged", async () => {
  const stage = await Stage.filled("1", "2", "3");
  await stage.stop("3");
  const init = { method: "POST", body: "<missed>", headers: { "Idempotency-Key": "missed" } };
  await eventually(() => stage.ask("1", "topics/t/messages", init));
  // A restart empties the cache of log entries, so they must be read from disk.
  await stage.stop("1", "2");
  await stage.start("1", "2");
  for (const id of ["1", "2"]) await stage.flip(id, init.body, "log");
  await stage.start("3");
  for (const id of ["1", "2", "3"]) await stage.serves(id, [...ALL, init.body]);
});
