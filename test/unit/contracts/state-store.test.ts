/** Runs the shared state store tests against the in-memory store and the LMDB store. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach } from "vitest";
import { LmdbStateStore } from "../../../src/store/state/lmdb-state-store.ts";
import type { StateStore } from "../../../src/store/state/state-store.ts";
import { type MemoryStateImage, MemoryStateStore } from "../../support/memory-state-store.ts";
import { describeStateStore } from "./state-store.contract.ts";

const cleanups: (() => Promise<unknown>)[] = [];

afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

const opened = async (store: StateStore): Promise<StateStore> => {
  await store.open();
  cleanups.push(() => store.close());
  return store;
};

describeStateStore("the in-memory store", async () => {
  const image: MemoryStateImage = { entries: new Map() };
  return { reopen: () => opened(new MemoryStateStore(image)) };
});

describeStateStore("LMDB", async () => {
  const dir = await mkdtemp(join(tmpdir(), "jangada-state-"));
  cleanups.push(() => rm(dir, { recursive: true, force: true }));
  return { reopen: () => opened(new LmdbStateStore({ dir })) };
});
