/** Tests that a flipped bit in node.json is reported as damage, and never read as a newer release or another node. */
import { expect, it } from "vitest";
import {
  encodeIdentity,
  type NodeIdentity,
  parseIdentity,
} from "../../../src/replica/directory/node-identity.ts";

const IDENTITY: NodeIdentity = {
  version: 2,
  nodeId: "1",
  tag: "00ff00ff00ff00ff",
  incarnation: 1_700_000_000_000,
  ticket: { clusterId: "c", members: [{ id: "1", peer: "127.0.0.1:7001", role: "learner" }] },
  hasRun: true,
  place: "42-1700000000000000000",
  isCopy: true,
  hasFileIds: true,
};

function reading(text: string): unknown {
  try {
    return parseIdentity("node.json", text);
  } catch (error) {
    return error instanceof Error && "code" in error ? error.code : error;
  }
}

it("node.json with any bit flipped is reported as corrupt or reads unchanged", () => {
  const original = Buffer.from(encodeIdentity(IDENTITY));
  const told = new Set<string>();
  for (let bit = 0; bit < 8 * original.length; bit += 1) {
    const bytes = Buffer.from(original);
    bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    told.add(JSON.stringify(reading(bytes.toString("utf8"))));
  }
  expect([...told].sort()).toEqual(['"store_corrupt"', JSON.stringify(IDENTITY)]);
});

it("node.json from a release that wrote no checksum is read without one", () => {
  expect(reading(JSON.stringify(IDENTITY))).toEqual(IDENTITY);
  expect(reading(JSON.stringify({ ...IDENTITY, version: 3 }))).toBe("data_version");
});

it("node.json in a newer format is reported as data_version only if its checksum is valid", () => {
  const newer = encodeIdentity({ ...IDENTITY, version: 3 });
  expect(reading(newer)).toBe("data_version");
  expect(reading(newer.replace('"nodeId":"1"', '"nodeId":"2"'))).toBe("store_corrupt");
});
