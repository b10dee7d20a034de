/** Tests the store's background jobs, such as compression, in a real thread and on real files. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { onMemoryCheck } from "../../../common/memory-check.ts";
import { threadProgram } from "../../../src/base/runtime/package.ts";
import type { MaintenanceRunner } from "../../../src/store/maintenance.ts";
import { MaintenanceThread } from "../../../src/store/maintenance-thread.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { EMPTY_MARK, readAll, rewriteAll, show, topicOf } from "../contracts/message-store.stream.ts";
import { fleet } from "./packed-store.ts";

const { all } = fleet(200, 160);
const sparse = fleet(5_000, 8).all;

/** Builds a filled store. `before` returns code that each background thread runs first; without it, no thread is used. */
async function filled(before?: (dir: string) => string) {
  const dir = mkdtempSync(join(tmpdir(), "jangada-test-"));
  const deaths: string[] = [];
  const program = `${before?.(dir)};${threadProgram("maintenance")}`;
  const thread = new MaintenanceThread({ program, onDied: ({ message }) => deaths.push(message) });
  const store = new SegmentStore({
    dir,
    segmentBytes: 1_200_000,
    ...(before && { runMaintenance: thread.run }),
  });
  onTestFinished(() => store.close().then(() => rmSync(dir, { recursive: true })));
  store.tolerateDamage({ onSuspect: () => undefined, repaired: async () => undefined });
  await store.open(EMPTY_MARK, topicOf);
  store.append(all);
  await store.sync();
  const pathOf = (name: string) => join(dir, "messages", name);
  const files = () =>
    readdirSync(pathOf(""))
      .sort()
      .map((name) => `${name} ${readFileSync(pathOf(name)).toString("base64")}`);
  const pack = (more = {}) => rewriteAll(store, () => undefined, { mayCompress: true, ...more });
  return { store, deaths, files, pack, first: pathOf("000000000001.seg") };
}

async function packedInLine(): Promise<string[]> {
  const { pack, files, store } = await filled();
  await pack();
  expect(store.figures.compressedBytes).toBeGreaterThan(0);
  return files();
}

/** Returns code that kills the first thread to reach its nth file system call. */
const dyingAt = (call: number) => (dir: string) =>
  `{
  const fs = require("node:fs"), mark = ${JSON.stringify(join(dir, "died"))};
  let calls = 0;
  for (const name of ["open", "read", "write", "fdatasync", "close"]) {
    const real = fs[name];
    fs[name] = (...given) => {
      real(...given);
      if (++calls === ${call} && !fs.existsSync(mark)) fs.writeFileSync(mark, ""), process.exit(1);
    };
  }
}`;

it("background compression writes the same bytes as the main thread would, even if its thread dies at any step", async () => {
  const expected = await packedInLine();
  let call = 1;
  for (let hasDied = true; hasDied; call += 1) {
    const { pack, files, deaths } = await filled(dyingAt(call));
    await pack();
    expect(files()).toEqual(expected);
    hasDied = deaths.length > 0;
  }
  expect(call).toBeGreaterThan(12);
}, 120_000);

it("starts no thread while memory is short, and writes the same bytes", async () => {
  const expected = await packedInLine();
  onMemoryCheck(() => 40 * 1024 * 1024);
  onTestFinished(() => onMemoryCheck(() => Number.POSITIVE_INFINITY));
  const { pack, files, deaths } = await filled(() => "process.exit(1)");
  await pack();
  expect([files(), deaths]).toEqual([expected, []]);
});

/** Builds a store whose first index is large enough to be written by a background job, by storing each message separately. */
async function indexed(before?: (dir: string) => string, harm?: (path: string) => void) {
  const dir = mkdtempSync(join(tmpdir(), "jangada-test-"));
  const [deaths, kinds] = [[] as Error[], [] as string[]];
  const program = `${before?.(dir)};${threadProgram("maintenance")}`;
  const thread = new MaintenanceThread({ program, onDied: (error) => deaths.push(error) });
  // If the test passes no `before`, no thread runs and each job returns null. The store then writes the index from memory.
  const chores: MaintenanceRunner = (kind, job) => {
    kinds.push(kind);
    return before ? thread.run(kind, job) : Promise.resolve(null as never);
  };
  const store = new SegmentStore({ dir, segmentBytes: 3_600_000, runMaintenance: chores });
  await store.open(EMPTY_MARK, topicOf);
  store.append(sparse.slice(0, 100));
  await store.sync();
  harm?.(join(dir, "messages", "000000000001.seg"));
  store.append(sparse.slice(100));
  await store.close();
  const names = readdirSync(join(dir, "messages")).sort();
  const index = readFileSync(join(dir, "messages", "000000000001.idx")).toString("base64");
  rmSync(dir, { recursive: true });
  expect(kinds).toEqual(["index"]);
  return { files: { names, index }, deaths };
}

it("a background thread writes the same segment index as the one in memory, even if the thread dies at any step", async () => {
  const expected = await indexed();
  let call = 1;
  for (let hasDied = true; hasDied; call += 1) {
    const { files, deaths } = await indexed(dyingAt(call));
    expect(files).toEqual(expected.files);
    hasDied = deaths.length > 0;
  }
  expect(call).toBeGreaterThan(8);
}, 120_000);

it("the index that is written for a damaged segment file is the same as for the intact file", async () => {
  const harm = (path: string) => writeFileSync(path, readFileSync(path).fill(0, 500, 600));
  expect((await indexed(() => "", harm)).files).toEqual((await indexed()).files);
});

it("compression falls back to the main thread when no thread can start", async () => {
  const { pack, files, deaths } = await filled(() => "throw new Error('no room')");
  await pack();
  expect([files(), deaths]).toEqual([await packedInLine(), Array(3).fill("no room")]);
});

it("a background job that is no longer needed is abandoned, and leaves no file behind", async () => {
  const { pack, files, store } = await filled(() => "");
  const before = files();
  await pack({ isWanted: () => false });
  expect(files()).toEqual(before);
  await pack();
  expect((await readAll(store)).messages.map(show)).toEqual(all.map(show));
});

it.each(["packing", "a scrub", "a snapshot's check"])("damage is reported when %s finds it", async (job) => {
  const { store, pack, first, deaths } = await filled(() => "");
  const bytes = readFileSync(first);
  bytes[900_000]! ^= 1;
  writeFileSync(first, bytes);
  const [file] = store.files(await store.sync());
  const paced: number[] = [];
  if (job === "packing") await pack();
  else if (job === "a scrub") await store.repairs!.scrub(async (more) => void paced.push(more));
  else await expect(store.check({ ...file!, from: 0 })).rejects.toMatchObject({ code: "not_ready" });
  await store.repairs!.examine();
  expect([store.repairs!.damaged.map(({ name }) => name), deaths]).toEqual([[file!.name], []]);
  if (job === "a scrub") expect(paced[0]).toBeGreaterThan(500_000);
});

it("a large range of compressed messages is decompressed in a background thread, even if the first thread dies", async () => {
  const dir = mkdtempSync(join(tmpdir(), "jangada-test-"));
  const mark = JSON.stringify(join(dir, "died"));
  const dying = `require("node:worker_threads").parentPort.on("message", ({ kind }) => {
    if (kind === "unpack" && !require("node:fs").existsSync(${mark})) require("node:fs").writeFileSync(${mark}, ""), process.exit(1);
  })`;
  const deaths: Error[] = [];
  const thread = new MaintenanceThread({
    program: `${dying};${threadProgram("maintenance")}`,
    onDied: (error) => deaths.push(error),
  });
  const store = new SegmentStore({
    dir,
    segmentBytes: 4_000_000,
    recentBytesMax: 1_000,
    runMaintenance: thread.run,
  });
  onTestFinished(() => store.close().then(() => rmSync(dir, { recursive: true })));
  const many = fleet(1_000, 110).all;
  await store.open(EMPTY_MARK, topicOf);
  store.append(many);
  await store.sync();
  await rewriteAll(store, () => undefined, { mayCompress: true });
  expect((await readAll(store)).messages.map(show).join()).toBe(many.map(show).join());
  expect(deaths).toHaveLength(1);
});
