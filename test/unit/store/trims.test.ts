/** Tests the stored format of the trims file, which records what retention has removed. */
import { crc32 } from "node:zlib";
import { expect, test } from "vitest";
import { decodeTrims, encodeTrims, type Trims } from "../../../src/store/messages/format/trims.ts";
import { readGolden } from "../golden/read-golden.ts";

const PATH = "messages/trims";
const TRIMS: Trims = {
  floors: Float64Array.of(1, 20, 7, 300),
  droppedThrough: 3,
  dropped: [
    [5, 6],
    [9, 9],
  ],
};

/** Encodes `TRIMS` with another number at offset `at`, and a matching checksum. */
function with32(at: number, value: number): Buffer {
  const bytes = encodeTrims(TRIMS);
  bytes.writeUInt32LE(value, at);
  bytes.writeUInt32LE(crc32(bytes.subarray(12)), 8);
  return bytes;
}

const lost = [{ topicId: 1, after: 30, through: 40, messages: 2 }];

const golden = (version: number): Buffer => readGolden("trims.txt").get(`v${version}`)!;

test("the file that records removed messages is decoded from version 1", () => {
  expect(decodeTrims(golden(1), PATH)).toEqual(TRIMS);
});

test.each<[number, Trims]>([
  [2, TRIMS],
  [3, { ...TRIMS, lost }],
  [4, { ...TRIMS, lost, backlogFloors: [[7, 250]] }],
])(
  "the file that records removed messages, in version %i, is encoded and decoded as in the golden file",
  (version, trims) => {
    expect(encodeTrims(trims)).toEqual(golden(version));
    expect(decodeTrims(golden(version), PATH)).toEqual(trims);
  },
);

test.each([
  ["it is empty", Buffer.alloc(0)],
  ["it has unrelated content", Buffer.alloc(64, 7)],
  ["one bit is flipped", Buffer.from(encodeTrims(TRIMS).map((byte, at) => (at === 40 ? byte ^ 1 : byte)))],
  ["its end is missing", encodeTrims(TRIMS).subarray(0, -8)],
  ["its topic count is too high, despite a valid checksum", with32(12, 0xffff_ffff)],
  ["its topic count is too low", with32(12, 1)],
  ["its count of dropped segments is too high", with32(16, 0x7fff_ffff)],
])("the file that records removed messages fails to load with store_corrupt if %s", (_what, bytes) => {
  expect(() => decodeTrims(bytes, PATH)).toThrow(expect.objectContaining({ code: "store_corrupt" }));
});
