/** Tests the backup file format against a stored reference backup, and checks that every kind of damage is detected. */
import { Readable } from "node:stream";
import { expect, it } from "vitest";
import { BackupReader, BackupWriter } from "../../../src/services/backup/backup-file.ts";
import { readGolden } from "../../unit/golden/read-golden.ts";

const HEADER = {
  version: 1,
  index: 7,
  nodeId: "1",
  release: "0.1.0",
  takenAt: "2026-01-01",
  eventId: "1-0-abcd",
};

async function written(names: readonly string[], header = HEADER): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  const writer = new BackupWriter(async (bytes) => void chunks.push(bytes));
  await writer.begin(header);
  for (const name of names) await writer.write(name, Buffer.from("data"));
  await writer.end();
  return Buffer.concat(chunks);
}

async function outcome(...chunks: Uint8Array[]): Promise<string> {
  const reader = new BackupReader(
    (async function* () {
      yield* chunks;
    })(),
  );
  return await reader
    .header()
    .then(() => reader.files())
    .then(
      () => "intact",
      ({ code }) => code,
    );
}

it("reading a backup file detects any flipped bit, truncation, appended byte or missing frame", async () => {
  const file = await written(["state.bin", "state.bin"]);
  expect(await outcome(...Array.from(file, (byte) => Uint8Array.of(byte)))).toBe("intact");
  const frame = file.indexOf("data") - 5;
  const outcomes = new Set([
    await outcome(file, Buffer.alloc(1)),
    await outcome(file.subarray(0, frame), file.subarray(frame + 5 + 4 + 32)),
  ]);
  for (const [at, byte] of file.entries()) {
    outcomes.add(await outcome(file.subarray(0, at)));
    for (let bit = 0; bit < 8; bit++) outcomes.add(await outcome(file.with(at, byte ^ (1 << bit))));
  }
  expect([...outcomes]).toEqual(["backup_damaged"]);
});

it.each(["../node.json", "/000000000001.seg", "..\\000000000001.seg", "000000000001.seg\n", "", "state.bin"])(
  "a backup that contains an unexpected file named %j is rejected, even with a valid checksum",
  async (name) => {
    expect(await outcome(await written(["state.bin", "000000000002.seg", name]))).toBe("backup_damaged");
  },
);

it("a backup in a newer format is reported as newer, not as damaged", async () => {
  expect(await outcome(await written(["state.bin"], { ...HEADER, version: 2 }))).toBe("data_version");
});

it("reading the reference backup and writing it again gives identical bytes", async () => {
  const golden = readGolden("backup-v1.txt").get("backup")!;
  const chunks: Uint8Array[] = [];
  const reader = new BackupReader(Readable.from([golden]));
  const writer = new BackupWriter(async (bytes) => void chunks.push(bytes));
  const { version, index, release, takenAt, nodeId, eventId } = await reader.header();
  await writer.begin({ version, index, release, takenAt, nodeId, eventId });
  await reader.files((name, bytes) => writer.write(name, bytes));
  await writer.end();
  expect(Buffer.concat(chunks).toString("hex")).toBe(golden.toString("hex"));
});
