/** Tests two parts of the benchmarks: the check that a store is at its retention limit, and the fan-out workload with a fixed rate. */

import { readFileSync } from "node:fs";
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { fastify, Group } from "../../load/bench/contestants.ts";
import { limitFlags, watchLimit } from "../../load/bench/full-store.ts";
import { atFixedRate } from "../../load/bench/parts/http2.ts";
import { proofOf } from "../../load/bench/report.ts";
import { contest } from "../../load/bench/rounds.ts";
import { askOnce } from "../../load/lib/http-client.ts";
import { noise } from "../../load/lib/noise.ts";
import { makeCertificate, tlsFlags, trusting } from "../../load/lib/tls.ts";
import { needsLinux } from "../support/linux.ts";

function newGroup(): Group {
  const group = new Group();
  onTestFinished(() => group.stop());
  return group;
}

it("a benchmark row shows a failed check of the server's state as its verdict, even if the workload passed", async () => {
  const start = async (group: Group): Promise<void> => {
    group.prove = async () => "STORE BELOW ITS LIMIT";
  };
  const rows = await contest(
    { rounds: 1, keys: [] },
    {
      contestants: [{ key: "jangada", name: "jangada", start }],
      works: [["", async () => ({ proof: "ok" })]],
    },
  );
  expect(rows.map(proofOf)).toEqual(["STORE BELOW ITS LIMIT"]);
});

describe("on Linux", () => {
  beforeEach((context) => needsLinux(context, "/proc and all addresses of 127.0.0.0/8"));

  it("the benchmark's retention check passes only if the node's store was already full before the load", async () => {
    const node = await newGroup().serve({ flags: [...limitFlags(35), "--message-segment-bytes", "17MiB"] });
    const command = readFileSync(`/proc/${node.child.pid}/cmdline`, "utf8").split("\0");
    expect(command.slice(1, 3)).toEqual([expect.stringMatching(/jangada\.js$/), "serve"]);
    const whenEmpty = await watchLimit(node, 35);
    const payload = noise(2 ** 19);
    for (let sent = 0; sent < 80; sent++) await askOnce(node.http, "POST", "/topics/a/messages", payload);
    const whenFull = await watchLimit(node, 35);
    expect([await whenFull(), await whenEmpty()]).toEqual(["ok", "STORE BELOW ITS LIMIT"]);
  }, 120_000);

  it.each(["HTTP/2", "Fastify"])(
    "a fixed-rate fan-out through %s reports latencies, and passes its delivery check",
    async (kind) => {
      const group = newGroup();
      // Use a long topic name to cover the HTTP/2 header encoding (HPACK), where a length over 254 takes three bytes.
      const topic = `/topics/${"t".repeat(kind === "Fastify" ? 9 : 250)}`;
      const start = async () => {
        if (kind === "Fastify")
          return fastify({ pinned: false })
            .start(group)
            .then(({ http }) => ({ http, stream: http }));
        const certificate = await makeCertificate();
        const { http, https } = await group.serve({ flags: tlsFlags(certificate) });
        return { http, stream: { ...trusting(https, certificate), http2Streams: 1 } };
      };
      const { http, stream } = await start();
      const site = {
        publish: { ...http, path: `${topic}/messages` },
        stream: { ...stream, path: `${topic}/stream` },
      };
      const sample = await atFixedRate(30, 100, 50, 200)(site, group);
      expect(sample.proof).toBe("ok");
      expect(sample.p50).toBeGreaterThan(0);
      expect(sample.p999).toBeGreaterThanOrEqual(sample.p50!);
    },
    120_000,
  );
});
