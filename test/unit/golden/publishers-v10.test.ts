/** Tests the stored formats of a message's publisher, from cluster version 10, which every later build must read. */

import { expect, it } from "vitest";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { decodeFeedPage, encodeFeedPage } from "../../../src/replica/feed/protocol.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { encodeEnvelope } from "../commands/arbitrary-command.ts";
import { show, topicOf } from "../contracts/message-store.stream.ts";
import { PackedStore } from "../store/packed-store.ts";
import { inCurrentFormat } from "./compare.ts";
import { ANA, ENVELOPES, MESSAGES, stateWithPublishers } from "./publishers-v10.ts";
import { readGolden } from "./read-golden.ts";

const golden = readGolden("publishers-v10.txt");

/** Returns the samples whose names start with `prefix`, without it. */
function samplesOf(prefix: string): [string, Buffer][] {
  return [...golden].flatMap(([name, bytes]) =>
    name.startsWith(prefix) ? [[name.slice(prefix.length), bytes]] : [],
  );
}

it.each(Object.entries(ENVELOPES))("the log entry %s of format 10 is read and written", (name, envelope) => {
  const bytes = golden.get(`entry:${name}`)!;
  expect(bytes[0]).toBe(10);
  expect(decodeEnvelope(bytes)).toEqual(envelope);
  expect(Buffer.from(encodeEnvelope(envelope))).toEqual(inCurrentFormat(bytes));
});

it("the records of a retained message and a closed connection are read and written", () => {
  const records = samplesOf("state:").map(([key, value]) => ({ key, value }));
  expect(Machine.load(records).retainedOf("t", 0)?.publisher).toEqual(ANA);
  const written = stateWithPublishers()
    .records()
    .filter(({ key, value }) => /^[lr]\//.test(key) && value[0] === 10);
  expect(written.map(({ key }) => key)).toEqual(["l/1/1", "r/00000001"]);
  for (const { key, value } of written) expect(Buffer.from(value)).toEqual(golden.get(`state:${key}`));
});

it("a page of the feed is read and written", () => {
  const page = golden.get("feed:page")!;
  expect(decodeFeedPage(page, topicOf).map(show)).toEqual(MESSAGES.map(show));
  expect(Buffer.from(encodeFeedPage(MESSAGES))).toEqual(page);
});

it("an uncompressed segment is written", async () => {
  const home = await PackedStore.filled(MESSAGES);
  const name = "000000000001.seg";
  expect(Buffer.from(home.disk.content(`/d/messages/${name}`))).toEqual(golden.get(`plain:${name}`));
});

// The writing of compressed segments is not compared, because zlib versions differ.
it.each([
  ["plain", 1, 0],
  ["compressed", 6, 5],
])("a %s segment is read", async (kind, segment, compressedSegments) => {
  const home = new PackedStore();
  await home.disk.makeDirectory("/d/messages");
  const files = samplesOf(`${kind}:`);
  for (const [name, bytes] of files) home.disk.replace(`/d/messages/${name}`, bytes);
  home.mark = { segment, bytes: files.at(-1)![1].length, position: MESSAGES.length };
  await (await home.start()).expectToHave(MESSAGES);
  expect(home.packed()).toHaveLength(compressedSegments);
});
