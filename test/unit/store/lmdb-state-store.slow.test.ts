/** Tests the LMDB-specific parts of the state store: damaged files, file growth, and views across a close. */

import { mkdir, mkdtemp, open, readFile, rename, rm, stat, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { open as openLmdb, type RootDatabase } from "lmdb";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { LmdbStateStore } from "../../../src/store/state/lmdb-state-store.ts";
import { sample } from "../../support/effort.ts";
import { seededRandom } from "../../support/seeded-random.ts";

const PAGE_BYTES = 4_096;

let dir = "";
let data = "";
const stores: LmdbStateStore[] = [];

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "jangada-lmdb-"));
  data = join(dir, "state", "data.mdb");
});

afterEach(async () => {
  for (const store of stores.splice(0)) await store.close();
  await rm(dir, { recursive: true, force: true });
});

async function opened(): Promise<LmdbStateStore> {
  const store = new LmdbStateStore({ dir });
  await store.open();
  stores.push(store);
  return store;
}

const put = (key: string, value: string | Uint8Array) => ({ key, value: Buffer.from(value) });

async function filled(): Promise<void> {
  const store = await opened();
  await store.commit(
    Array.from({ length: 2_000 }, (_, i) => put(`key-${i}`, `a value that can be found ${i}.`)),
  );
  await store.close();
}

it("a file from a 32-bit system fails with store_version, and the error suggests a backup", async () => {
  await filled();
  await writeFile(data, (await readFile(data)).subarray(8));
  await expect(opened()).rejects.toMatchObject({
    code: "store_version",
    message: expect.stringMatching(/system of 32 bits.*jangada backup/),
  });
});

it("a file whose last pages were freed before they were written opens, and later uses those pages", async () => {
  const keys = Array.from({ length: 2_000 }, (_, i) => `k${i}`);
  const values = keys.map((key) => put(key, Buffer.alloc(100)));
  let store = await opened();
  for (let i = 0; i < 5; i += 1) await store.commit([put("a", `${i}`)]);
  await store.commit(values);
  await store.commit(keys.map((key) => ({ key, value: null })));
  await store.close();
  const bytes = await readFile(data);
  const lastPage = Math.max(...[0, PAGE_BYTES].map((meta) => Number(bytes.readBigUInt64LE(meta + 144))));
  expect(bytes.length).toBeLessThan(lastPage * PAGE_BYTES);
  store = await opened();
  expect([...store.load()].map(({ key }) => key)).toEqual(["a"]);
  for (let i = 0; i < 3; i += 1) await store.commit(values);
  await store.close();
  expect([...(await opened()).load()]).toHaveLength(2_001);
});

describe("a damaged LMDB file", () => {
  const corrupt = { code: "store_corrupt" };

  it.each([1, 100, 8_192, 100_000])(
    "of %i bytes that is not an LMDB file fails with store_corrupt, without crashing the process",
    async (bytes) => {
      await filled();
      await writeFile(data, Buffer.alloc(bytes, 7));
      await expect(opened()).rejects.toMatchObject(corrupt);
    },
  );

  it("that is truncated fails with store_corrupt", async () => {
    await filled();
    await truncate(data, (await stat(data)).size - 40_000);
    await expect(opened()).rejects.toMatchObject(corrupt);
  });

  it("with a changed value fails with store_corrupt when it is loaded or scrubbed", async () => {
    await filled();
    const at = (await readFile(data)).lastIndexOf("that can be found 1234.");
    const file = await open(data, "r+");
    await file.write("X", at);
    await file.close();
    const store = await opened();
    expect(() => [...store.load()]).toThrow(expect.objectContaining(corrupt));
    const view = store.view();
    const scrub = async (): Promise<void> => {
      for await (const chunk of view.storedEntries?.() ?? []) expect(chunk.length).toBeGreaterThan(0);
    };
    await expect(scrub().finally(view.release)).rejects.toMatchObject(corrupt);
  });

  it("with misplaced or zeroed pages fails with store_corrupt before LMDB reads them", async () => {
    await filled();
    const sound = await readFile(data);
    const pages = sound.length / PAGE_BYTES;
    let told = 0;
    for (let page = 2; page < pages; page += 1) {
      const damaged = Buffer.from(sound);
      const [at, other] = [page * PAGE_BYTES, (page + 1 < pages ? page + 1 : 2) * PAGE_BYTES];
      if (page % 2 === 0) damaged.fill(0, at, at + 512);
      else sound.copy(damaged, at, other, other + PAGE_BYTES);
      await writeFile(data, damaged);
      const code = await opened().then(
        () => null,
        (error: { readonly code?: string }) => error.code,
      );
      if (code !== null) expect(code).toBe("store_corrupt");
      told += Number(code !== null);
      await stores.pop()?.close();
    }
    // The other pages are free, so their damage is harmless.
    expect(told).toBeGreaterThan(pages / 3);
  });

  it.each([
    ["number", 0],
    ["kind", 18],
    ["flags of the free pages", 52],
    ["flags of the free pages", 53],
    ["flags of the entries", 100],
    ["flags of the entries", 101],
  ])(
    "with a flipped bit in a meta page's %s (byte %i) fails with store_corrupt before LMDB uses it",
    async (_what, at) => {
      await filled();
      const sound = await readFile(data);
      for (const page of [0, PAGE_BYTES]) {
        for (let bit = 0; bit < 8; bit += 1) {
          const damaged = Buffer.from(sound);
          damaged[page + at]! ^= 1 << bit;
          await writeFile(data, damaged);
          await expect(opened(), `bit ${bit} of page ${page}`).rejects.toMatchObject(corrupt);
        }
      }
    },
  );

  it("with a wrong transaction id in a meta page fails with store_corrupt, because LMDB would read stale data", async () => {
    await filled();
    await (await opened()).commit([put("key-1", "newer")]);
    await stores.pop()?.close();
    const sound = await readFile(data);
    const transactions = [0, PAGE_BYTES].map((page) => Number(sound.readBigUInt64LE(page + 152)));
    for (const [page, of] of transactions.entries()) {
      const damaged = Buffer.from(sound);
      damaged.writeBigUInt64LE(BigInt(of + 3), page * PAGE_BYTES + 152);
      await writeFile(data, damaged);
      await expect(opened(), `page ${page}`).rejects.toMatchObject(corrupt);
    }
  });

  it("with a flipped bit in a page header either fails with store_corrupt or reads correctly", async () => {
    await filled();
    const entries = (store: LmdbStateStore): string =>
      [...store.load()].map(({ key, value }) => `${key}=${Buffer.from(value)}`).join();
    const whole = entries(await opened());
    await stores.pop()?.close();
    const sound = await readFile(data);
    let told = 0;
    for (let page = 2; page < 6; page += 1) {
      // The header holds the page's number, transaction, kind, and the bounds of its free space.
      for (let bit = 0; bit < 24 * 8; bit += sample(5, 1)) {
        const damaged = Buffer.from(sound);
        damaged[page * PAGE_BYTES + (bit >> 3)]! ^= 1 << (bit & 7);
        await writeFile(data, damaged);
        try {
          const store = await opened();
          expect(entries(store), `bit ${bit} of page ${page}`).toBe(whole);
          await store.commit([put("key-1", "newer"), put("key-1999", "x".repeat(9_000))]);
          await stores.pop()?.close();
          expect(entries(await opened()), `bit ${bit} of page ${page}`).toContain("key-1=newer");
        } catch (error) {
          expect(error, `bit ${bit} of page ${page}`).toMatchObject(corrupt);
          told += 1;
        }
        await stores.pop()?.close();
      }
    }
    expect(told).toBeGreaterThan(sample(20, 100));
  });

  it("that is empty opens as an empty store", async () => {
    await mkdir(join(dir, "state"));
    await writeFile(data, "");
    expect([...(await opened()).load()]).toEqual([]);
  });
});

/** The offsets and lengths of the newest lists of free pages in a file. */
function freeLists(file: Buffer): readonly { readonly at: number; readonly bytes: number }[] {
  const newest = file.readBigUInt64LE(152) >= file.readBigUInt64LE(PAGE_BYTES + 152) ? 0 : PAGE_BYTES;
  const root = Number(file.readBigUInt64LE(newest + 88)) * PAGE_BYTES;
  expect(file.readUInt16LE(root + 18)).toBe(2);
  return Array.from({ length: file.readUInt16LE(root + 20) / 2 }, (_, nth) => {
    const node = root + 24 + file.readUInt16LE(root + 24 + 2 * nth);
    expect(file.readUInt16LE(node + 4)).toBe(0);
    return { at: node + 16, bytes: file.readUInt16LE(node) };
  });
}

describe("damage in a list of free pages", () => {
  it("either fails with store_corrupt or does not affect later writes", async () => {
    await filled();
    const half = await opened();
    for (let i = 0; i < 3; i += 1)
      await half.commit([put(`key-${i}`, "x".repeat(9_000)), put(`key-${i + 900}`, "y")]);
    await stores.pop()?.close();
    const sound = await readFile(data);
    const [list] = freeLists(sound).filter(({ bytes }) => bytes > 32);
    let [told, untold] = [0, 0];
    for (let bit = 0; bit < 8 * Math.min(200, list!.bytes); bit += sample(5, 1)) {
      const damaged = Buffer.from(sound);
      damaged[list!.at + (bit >> 3)]! ^= 1 << (bit & 7);
      await writeFile(data, damaged);
      const store = await opened().catch((error: unknown) => {
        expect(error, `bit ${bit}`).toMatchObject({ code: "store_corrupt" });
        told += 1;
      });
      if (store === undefined) continue;
      untold += 1;
      await store.commit(Array.from({ length: 300 }, (_, i) => put(`key-${i}`, `another ${bit}`)));
      await stores.pop()?.close();
      const entries = [...(await opened()).load()];
      expect(entries.filter(({ value }) => `${Buffer.from(value)}` === `another ${bit}`)).toHaveLength(300);
      await stores.pop()?.close();
    }
    // These bits hold the length of the key that precedes the list.
    for (let bit = -10 * 8; bit < -8 * 8; bit += 1) {
      const damaged = Buffer.from(sound);
      damaged[list!.at + (bit >> 3)]! ^= 1 << (bit & 7);
      await writeFile(data, damaged);
      await expect(opened(), `bit ${bit}`).rejects.toMatchObject({ code: "store_corrupt" });
    }
    // The undetected cases shorten the list, which only leaks free pages.
    expect(told).toBeGreaterThan(untold);
  });
});

describe("an intact file", () => {
  it("passes the check at every start, after random writes and deletions", async () => {
    const { unit } = seededRandom(1);
    const below = (count: number): number => Math.floor(unit() * count);
    const kept = new Map<string, number>();
    for (let life = 0; life < 24; life += 1) {
      const store = await opened();
      expect([...store.load()].map(({ value }) => value.length)).toHaveLength(kept.size);
      const isEmptied = life % 8 === 7;
      const changed = isEmptied ? [...kept.keys()] : Array.from({ length: 300 }, () => `k/${below(4_000)}`);
      for (const key of changed) {
        if (isEmptied || unit() < 0.3) kept.delete(key);
        else kept.set(key, below(unit() < 0.05 ? 20_000 : 300));
      }
      await store.commit(
        [...new Set(changed)].map((key) => {
          const bytes = kept.get(key);
          return { key, value: bytes === undefined ? null : Buffer.alloc(bytes, life) };
        }),
      );
      await stores.pop()?.close();
    }
    expect(kept.size).toBe(0);
  });
});

describe("entries that are changed directly in LMDB", () => {
  const corrupt = { code: "store_corrupt" };
  const SUM_KEY = Buffer.from([0xff, 0xff]);

  /** Changes the file through LMDB itself, to simulate a lost or stale page. */
  async function tamper(change: (database: RootDatabase<Uint8Array, Uint8Array>) => unknown): Promise<void> {
    const database = openLmdb<Uint8Array, Uint8Array>({
      path: join(dir, "state"),
      ...{ noSubdir: false, overlappingSync: false, encoding: "binary", keyEncoding: "binary" },
    });
    await change(database);
    await database.close();
  }

  async function expectTold(): Promise<void> {
    const store = await opened();
    expect(() => [...store.load()]).toThrow(expect.objectContaining(corrupt));
    const read = async (): Promise<void> => {
      for await (const chunk of store.view().entries()) expect(chunk.length).toBeGreaterThan(0);
    };
    await expect(read()).rejects.toMatchObject(corrupt);
  }

  it("cause store_corrupt when one is removed", async () => {
    await filled();
    await tamper((database) => database.remove(Buffer.from("key-77")));
    await expectTold();
  });

  it("cause store_corrupt when an old value with a valid checksum is put back", async () => {
    await filled();
    let old: Uint8Array | undefined;
    await tamper((database) => {
      old = database.get(Buffer.from("key-77"));
    });
    const store = await opened();
    await store.commit([put("key-77", "newer"), put("key-78", "newer"), { key: "key-79", value: null }]);
    expect([...store.load()]).toHaveLength(1_999);
    await store.close();
    await tamper((database) => database.put(Buffer.from("key-77"), old ?? Buffer.alloc(0)));
    await expectTold();
  });

  it("cause store_corrupt when the overall checksum is removed, unless the store is from an earlier release", async () => {
    await filled();
    await tamper((database) => database.remove(SUM_KEY));
    await expectTold();
    await Promise.all(stores.splice(0).map((store) => store.close()));
    await rm(join(dir, "state", "summed"));
    const store = await opened();
    expect([...store.load()]).toHaveLength(2_000);
    await store.commit([put("one", "more"), put("one", "once more"), put("two", "of them")]);
    expect([...store.load()]).toHaveLength(2_002);
    await store.close();
    await tamper((database) => database.remove(Buffer.from("key-1")));
    await expectTold();
  });

  it("are still detected after the whole content was replaced", async () => {
    await filled();
    const store = await opened();
    const fresh = async function* () {
      yield [put("a", "1"), put("b", "2")];
    };
    await store.replace(fresh());
    await store.commit([put("b", "3")]);
    await store.close();
    expect([...(await opened()).load()]).toHaveLength(2);
    await stores.pop()?.close();
    await tamper((database) => database.remove(Buffer.from("a")));
    await expectTold();
  });
});

it("the LMDB file grows automatically, even while a read transaction is open", async () => {
  const store = await opened();
  await store.commit([put("first", "1")]);
  const view = store.view();
  const value = Buffer.alloc(100_000, 1);
  for (let round = 0; round < 10; round += 1) {
    await store.commit(Array.from({ length: 40 }, (_, i) => put(`${round}-${i}`, value)));
  }
  const seen: string[] = [];
  for await (const chunk of view.entries()) seen.push(...chunk.map(({ key }) => key));
  expect(seen).toEqual(["first"]);
  view.release();
  expect([...store.load()]).toHaveLength(401);
  expect((await stat(data)).size).toBeGreaterThan(40_000_000);
});

it("freed pages are reused, so repeated replacements do not grow the file", async () => {
  const store = await opened();
  const fill = (round: number) =>
    store.commit(Array.from({ length: 100 }, (_, i) => put(`k${i}`, Buffer.alloc(5_000, round))));
  for (let round = 0; round < 5; round += 1) await fill(round);
  const { size } = await stat(data);
  for (let round = 0; round < 20; round += 1) await fill(round);
  expect((await stat(data)).size).toBeLessThan(size * 1.5);
});

it("closing the store fails a view that is being read with shutting_down", async () => {
  await filled();
  const store = await opened();
  const view = store.view();
  const read = async (): Promise<void> => {
    for await (const chunk of view.entries()) if (chunk.length > 0) await store.close();
  };
  await expect(read()).rejects.toMatchObject({ code: "shutting_down" });
  view.release();
});

it("a disk error at the start of renew() is reported as disk_failed", async () => {
  const store = await opened();
  // With a file in place of the directory, the removal of an earlier copy fails.
  await rename(join(dir, "state"), join(dir, "moved"));
  await writeFile(join(dir, "state"), "");
  await expect(store.renew(Number.POSITIVE_INFINITY, () => true)).rejects.toMatchObject({
    code: "disk_failed",
  });
});

it("the state file and its directory are accessible only to their owner", async () => {
  await filled();
  expect((await stat(data)).mode & 0o077).toBe(0);
  expect((await stat(join(dir, "state"))).mode & 0o077).toBe(0);
});

it("a concurrent commit is rejected, and so is any use of a closed store", async () => {
  const store = await opened();
  const first = store.commit([put("a", "1")]);
  await expect(store.commit([put("b", "1")])).rejects.toMatchObject({ code: "invariant" });
  await first;
  await store.close();
  await expect(store.commit([put("c", "1")])).rejects.toMatchObject({ code: "invariant" });
  expect(() => store.view()).toThrow(/not open/);
});
