/**
 * Fuzzes the LMDB state store with corrupted files. It must either open as one of the committed states and accept another commit,
 * or refuse to open. LMDB trusts its pages, so corruption that reaches it can crash the process, which an ordinary test
 * could not report.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FatalError } from "../../../src/base/errors.ts";
import { LmdbStateStore } from "../../../src/store/state/lmdb-state-store.ts";
import type { StateStoreChange } from "../../../src/store/state/state-store.ts";
import { damaged } from "../damage.ts";
import { must, type Target } from "../target.ts";

const FILES = ["data.mdb", "summed"] as const;

interface Original {
  readonly files: ReadonlyMap<string, Buffer>;
  /** The state after each commit, as text. */
  readonly states: ReadonlySet<string>;
}

/** The store's directory, and the subdirectory that holds its files. */
const home = mkdtempSync(join(tmpdir(), "jangada-fuzz-"));
const inside = join(home, "state");

function entriesOf(store: LmdbStateStore): string {
  return [...store.load()].map(textOf).join(" ");
}

function textOf({ key, value }: { readonly key: string; readonly value: Uint8Array }): string {
  return `${key}=${Buffer.from(value).toString("base64")}`;
}

/** Returns a state as text, after applying these puts. */
function after(state: string, puts: readonly Put[]): string {
  const entries = new Map(state.split(" ").map((text) => [text.slice(0, text.indexOf("=")), text]));
  for (const each of puts) entries.set(each.key, textOf(each));
  return [...entries.keys()]
    .sort()
    .map((key) => entries.get(key))
    .join(" ");
}

type Put = StateStoreChange & { readonly value: Uint8Array };

function put(key: number, bytes: number, fill: number): Put {
  return { key: `t/${String(key).padStart(4, "0")}`, value: Buffer.alloc(bytes, fill) };
}

/** The commits that build the database. Together they create every kind of LMDB page: leaf, branch, overflow and free. */
const COMMITS: readonly (readonly StateStoreChange[])[] = [
  Array.from({ length: 60 }, (_, i) => put(i, 90 + (i % 7), i)),
  [put(3, 9_000, 1), ...Array.from({ length: 20 }, (_, i) => put(2 * i, 120, 100 + i))],
  [{ key: "t/0005", value: null }, put(61, 10, 7), put(3, 20, 2)],
];

async function written(): Promise<Original> {
  rmSync(inside, { recursive: true, force: true });
  const store = new LmdbStateStore({ dir: home });
  await store.open();
  const states = new Set<string>();
  for (const changes of COMMITS) {
    await store.commit(changes);
    states.add(entriesOf(store));
  }
  await store.close();
  const files = new Map(FILES.map((name) => [name as string, readFileSync(join(inside, name))]));
  return { files, states };
}

/** The changes to commit after the corruption. They make LMDB reuse free pages, which exercises its free lists. */
const MORE: readonly Put[] = [
  put(2, 9_000, 9),
  ...Array.from({ length: 30 }, (_, i) => put(100 + i, 200, 10)),
];

let original: Promise<Original> | null = null;
const originalOnce = (): Promise<Original> => {
  original ??= written();
  return original;
};

function lay(files: ReadonlyMap<string, Buffer>): void {
  rmSync(inside, { recursive: true, force: true });
  mkdirSync(inside);
  for (const [name, bytes] of files) writeFileSync(join(inside, name), bytes);
}

/** Opens the store, returns its state, and commits these changes. Returns `null` if it reports corruption. */
async function read(changes: readonly StateStoreChange[] = []): Promise<string | null> {
  const store = new LmdbStateStore({ dir: home });
  try {
    await store.open();
    const state = entriesOf(store);
    if (changes.length > 0) await store.commit(changes);
    return state;
  } catch (error) {
    // A file that has lost its first eight bytes looks like one from a 32-bit system.
    if (error instanceof FatalError && ["store_corrupt", "store_version"].includes(error.code)) return null;
    throw error;
  } finally {
    await store.close();
  }
}

export const target: Target = {
  name: "state-store",
  inputBytesMax: 72,
  seeds: async () => {
    await originalOnce();
    return Array.from({ length: 48 }, (_, i) => Buffer.from([0, i, i * 29, i * 5, i * 3, i * 11]));
  },
  run: async (input) => {
    const { files, states } = await originalOnce();
    const spoilt = damaged(files, input);
    lay(spoilt.files);
    // Only some inputs get a second commit and a reopen, because those are slow.
    const isWritten = input.length % 4 === 0;
    const found = await read(isWritten ? MORE : []);
    // The marker file "summed" tells the store to expect a checksum. If the input deleted that file, damage may go unnoticed.
    if (found === null || !spoilt.files.has("summed")) return;
    must(states.has(found), "the state is none that was committed");
    if (isWritten) must((await read()) === after(found, MORE), "what was committed on it is not there");
  },
  close: () => rmSync(home, { recursive: true, force: true }),
};
