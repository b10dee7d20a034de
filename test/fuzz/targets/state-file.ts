/**
 * Fuzzes a snapshot's state file (state.bin) and its records. Only `snapshot_corrupt`, `store_corrupt` and `store_version` may be
 * thrown. A state that loads must support hashing, further commands and queries.
 */

import { ClusterError } from "../../../cluster/base/errors.ts";
import { EMPTY_CONF_STATE } from "../../../cluster/base/types.ts";
import type { SnapshotSource } from "../../../cluster/log/snapshot-store.ts";
import { FatalError } from "../../../src/base/errors.ts";
import { readStateFile, STATE_FILE } from "../../../src/replica/applying/state-file.ts";
import { Machine, type StateRecord } from "../../../src/state-machine/machine.ts";
import { sessionCounts, sharedCounts } from "../../support/counts.ts";
import { ACCESS_WORDS, closedRecords, REVOCATION, recordsIn } from "../closed-machine.ts";
import { goldenCases } from "../golden.ts";
import { presentMachine } from "../present-machine.ts";
import { must, type Target } from "../target.ts";
import { WORK_COMMANDS, WORK_WORDS, workingMachine } from "../working-machine.ts";

const CODES: ReadonlySet<string> = new Set(["snapshot_corrupt", "store_corrupt", "store_version"]);
const GOLDEN = ["state-v1.txt", "state-v2.txt", "state-v2-shares.txt", "state-v3.txt", "state-v4-listed.txt"];
/** The number of bytes per read. It is small, so that records are split across reads. */
const PIECE_BYTES = 97;

function sourceOf(bytes: Buffer, pieceBytes: number): SnapshotSource {
  return {
    meta: { index: 1, term: 1, confState: EMPTY_CONF_STATE },
    files: [{ name: STATE_FILE, bytes: bytes.length, crc: 0 }],
    read: async (_name, offset, length) => bytes.subarray(offset, offset + Math.min(length, pieceBytes)),
    linkTo: async () => false,
    verify: async () => undefined,
  };
}

async function recordsOf(bytes: Buffer, pieceBytes: number): Promise<StateRecord[] | string> {
  const records: StateRecord[] = [];
  try {
    for await (const some of readStateFile(sourceOf(bytes, pieceBytes))) records.push(...some);
    return records;
  } catch (error) {
    return refusal(error);
  }
}

function refusal(error: unknown): string {
  if ((error instanceof FatalError || error instanceof ClusterError) && CODES.has(error.code))
    return error.code;
  throw error;
}

function loaded(records: readonly StateRecord[]): Machine | null {
  try {
    return Machine.load(records);
  } catch (error) {
    refusal(error);
    return null;
  }
}

function use(machine: Machine): void {
  const { appliedIndex } = machine;
  const before = machine.stateHash();
  must(machine.stateHash() === before, "a hash changes by being asked for");
  if (appliedIndex >= Number.MAX_SAFE_INTEGER - 2) return;
  const { incarnation, sequence } = machine.origins.lastOf("fuzz");
  const timeMs = machine.timeMs;
  machine.apply(
    { origin: "fuzz", incarnation, sequence: sequence + 1, timeMs, commands: [{ kind: "tick" }, REVOCATION] },
    appliedIndex + 1,
  );
  // Advance the time, so that leases expire and delayed publishes fall due before these commands.
  if (machine.consumers.size + machine.delays.messages > 0) {
    const later = { origin: "fuzz", incarnation, sequence: sequence + 2, timeMs: machine.nextDueMs() };
    machine.apply({ ...later, commands: WORK_COMMANDS }, appliedIndex + 2);
  }
  machine.topics.page("", null, 10);
  machine.sessions.page(0, 10);
  sessionCounts(machine);
  sharedCounts(machine);
  machine.takeChanges();
}

function fileOf(records: readonly [string, Buffer][]): Buffer {
  const parts = records.map(([key, value]) => {
    const header = Buffer.alloc(8);
    header.writeUInt32LE(Buffer.byteLength(key), 0);
    header.writeUInt32LE(value.length, 4);
    return Buffer.concat([header, Buffer.from(key), value]);
  });
  return Buffer.concat(parts);
}

export const target: Target = {
  name: "state-file",
  inputBytesMax: 4_096,
  seeds: () =>
    [
      ...GOLDEN.map(goldenCases),
      closedRecords(),
      ...[workingMachine(), presentMachine()].map(recordsIn),
    ].flatMap((cases) => {
      const meta = cases.filter(([key]) => key === "m");
      return [fileOf(cases), ...cases.map((one) => fileOf([...meta, one]))];
    }),
  dictionary: [
    ...ACCESS_WORDS,
    ...WORK_WORDS,
    "c/00000001",
    "d/00000001",
    "a/s/ann",
    "a/i/idp",
    "t/00000001",
    "r/00000001",
    "i/00000001",
    "u/b4/00000002",
    "s/00000001",
    "p/00000001",
    "g/00000001",
    "o/1",
    "n/1",
    "m",
  ],
  run: async (input) => {
    const records = await recordsOf(input, Number.POSITIVE_INFINITY);
    const inPieces = await recordsOf(input, PIECE_BYTES);
    const isSame = typeof records === "string" ? records === inPieces : records.length === inPieces.length;
    must(isSame, "read in other pieces, the file holds other records");
    if (typeof records === "string") return;
    const machine = loaded(records);
    if (machine !== null) use(machine);
  },
};
