/** Tests reading a compressed segment that cluster version 7 wrote. Writing is not compared, because zlib versions differ. */
import { expect, it } from "vitest";
import { Stream } from "../contracts/message-store.stream.ts";
import { PackedStore } from "../store/packed-store.ts";
import { readGolden } from "./read-golden.ts";

const stream = new Stream();
const FULL = {
  contentType: "a/ü",
  properties: Buffer.from([1, 1]),
  sessionNumber: 300,
  qos: 2,
  retain: true,
  expiresAtMs: 2e12,
} as const;
for (let i = 0; i < 41; i += 1) stream.message(1 + (i % 3), i % 5 === 0 ? FULL : {});

it.each(["with", "without"])(
  "a compressed segment of version 2 is fully readable %s its index",
  async (index) => {
    const home = new PackedStore();
    await home.disk.makeDirectory("/d/messages");
    const files = readGolden("packed-segment-v2.txt");
    for (const [name, bytes] of files)
      if (index === "with" || !name.endsWith(".idx")) home.disk.replace(`/d/messages/${name}`, bytes);
    home.mark = { segment: 2, bytes: files.get("000000000002.seg")!.length, position: 41 };
    await (await home.start()).expectToHave(stream.all);
    expect(home.packed()).toHaveLength(1);
    const sinceMs = stream.all[7]!.timestampMs;
    expect(
      await home.store.startOfHistory({
        topics: { ids: [] },
        through: 41,
        last: Infinity,
        sinceMs,
        nowMs: 0,
      }),
    ).toBe(7);
  },
);
