/** Tests that on macOS a durable write waits for the drive's flush, and fails if the flush fails. Only the platform's name is faked. */
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { nodeDisk } from "../../../common/node-disk.ts";
import { LmdbStateStore } from "../../../src/store/state/lmdb-state-store.ts";

const { platform } = process;
const runOn = (value: string): unknown => Object.defineProperty(process, "platform", { value });
let dir = "";

beforeEach(() => {
  dir = fs.mkdtempSync(join(tmpdir(), "jangada-flush-"));
});
afterEach(() => {
  runOn(platform);
  vi.restoreAllMocks();
  fs.rmSync(dir, { recursive: true });
});

it.each([
  ["darwin", "update-durable", "flushing x"],
  ["darwin", "update", 1],
  ["linux", "update-durable", 1],
] as const)("when disk flushes fail, a write on %s in mode %s results in %j", async (name, mode, outcome) => {
  const path = join(dir, "log");
  fs.writeFileSync(path, "");
  runOn(name);
  vi.spyOn(fs, "fdatasync").mockImplementation((_fd, done) =>
    done(new Error(`flushing ${fs.readFileSync(path)}`)),
  );
  const file = await nodeDisk.open(path, mode);
  expect(await file.write([Buffer.from("x")], 0).catch((error: Error) => error.message)).toBe(outcome);
  await file.close();
});

it("the state store commits on macOS, where it relies on an undocumented lmdb call", async () => {
  const store = new LmdbStateStore({ dir });
  await store.open();
  runOn("darwin");
  await store.commit([{ key: "a", value: Buffer.from("b") }]);
  expect([...store.load()]).toMatchObject([{ key: "a", value: Buffer.from("b") }]);
  await store.close();
});
